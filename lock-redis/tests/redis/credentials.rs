//! Passwords that change while locks are held.

use lock_conformance::{Rotation, survive_rotation};
use lock_core::Registry;
use lock_redis::RedisDriver;

use crate::fixture::{LONG_TTL, server};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn held_locks_survive_password_rotation() {
    let (server, first, second) = (server(), "first-password", "second-password");
    assert_eq!(
        server.cli(&["ACL", "SETUSER", "app", "on", "allkeys", "allchannels", "+@all", ">first-password"]),
        "OK"
    );
    let url = server.url();
    let rotation = Rotation { url: &url, user: Some("app"), first, second, ttl: LONG_TTL };
    survive_rotation(&Registry::new().with(RedisDriver), rotation, || {
        assert_eq!(server.cli(&["ACL", "SETUSER", "app", "resetpass", ">second-password"]), "OK");
        server.cli(&["CLIENT", "KILL", "USER", "app"]);
    })
    .await;
}
