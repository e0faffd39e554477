//! `serve` starts before its store.

use lock_testkit::RedisServer;

use crate::serve::fixture::Store;

#[test]
fn refusal_after_an_outage_of_redis_is_shown_and_retried() {
    let mut redis = RedisServer::start(&[]);
    let store = Store::at(Store::redis(&redis).url.replace("redis://", "redis://app:secret@"));
    redis.kill();
    let server = store.serve(&[]);
    server.wait_for("/api/list", |response| response.body.contains("cannot connect"));
    redis.start_again();
    server.wait_for("/api/list", |response| response.body.contains("password"));
    redis.cli(&["acl", "setuser", "app", "on", ">secret", "~*", "&*", "+@all"]);
    server.wait_for_status("/healthz", 200);
}
