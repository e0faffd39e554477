//! The token file of `serve`.

use lock_testkit::RedisServer;

use crate::deployment::Settings;
use crate::host::{self, Host};

const FIRST: &str = "first-token-0123456789";
const SECOND: &str = "second-token-0123456789";

#[test]
fn serve_follows_its_token_file_on_redis() {
    let server = RedisServer::start(&[]);
    let host = Host::new(Settings::at(&server.url(), ""));
    host.write("token", FIRST);
    let _serve = host.start("serve.log", &["serve", "--listen", "127.0.0.1:0", "--token-file", "token"]);
    let port = host.port_in("serve.log");
    let accepted = || [FIRST, SECOND, "second"].map(|token| host::get(port, "/", token).starts_with("HTTP/1.1 200"));
    assert_eq!(accepted(), [true, false, false]);
    host.remove("token");
    assert_eq!(accepted(), [false, false, false]);
    host.write("token", "second");
    assert_eq!(accepted(), [false, false, false]);
    host.write("token", SECOND);
    assert_eq!(accepted(), [false, true, false]);
}
