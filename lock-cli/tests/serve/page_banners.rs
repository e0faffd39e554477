//! The page names the real cause of an outage, and keeps its data.

use std::fs;
use std::process::{Command, Stdio};

use lock_testkit::{Process, RedisServer, free_port, wait_until};

use crate::serve::browser::Browser;
use crate::serve::fixture::Store;
use crate::serve::http;

#[test]
#[ignore = "full tier"]
fn filter_that_cannot_be_applied_gets_a_note() {
    let store = Store::sqlite();
    store.acquire("mail");
    store.acquire("mailbox");
    let address = format!("127.0.0.1:{}", free_port());
    let mut server = store.serve(&["--listen", &address]);
    let browser = Browser::start();
    browser.open(&format!("http://{address}/?filter=mail"));
    browser.wait_for("#locks tbody", "mail");

    server.process.kill();
    browser.press("/box");
    browser.wait_for("#filter-note", "The filter cannot be applied now. The rows below match “mail”.");
    let _server = store.serve(&["--listen", &address]);
    browser.wait_for("#locks tbody", "mailbox");
    assert_eq!(browser.text("#filter-note"), "");
}

#[test]
#[ignore = "full tier"]
fn replaced_token_is_named_as_the_cause() {
    let store = Store::sqlite();
    store.acquire("deploy");
    fs::write(store.path("token"), "0123456789abcdef").unwrap();
    let server = store.serve(&["--token-file", "token"]);
    let browser = Browser::start();
    browser.open(&format!("http://me:0123456789abcdef@127.0.0.1:{}/", server.port));
    browser.wait_for("#locks", "deploy");

    fs::write(store.path("token"), "").unwrap();
    browser.wait_for("#outage", "leasehold serve has no token");
    fs::write(store.path("token"), "0123456789abcdef").unwrap();
    browser.wait_for("#freshness", "Live");

    fs::write(store.path("token"), "another-token-0123456789").unwrap();
    browser.wait_for("#outage", "The token is no longer accepted");
    browser.wait_for("#locks", "deploy");
    browser.open(&format!("http://me:another-token-0123456789@127.0.0.1:{}/", server.port));
    browser.wait_for("#freshness", "Live");
}

#[test]
#[ignore = "full tier"]
fn data_stays_if_the_server_restarts_during_a_redis_outage() {
    let mut redis = RedisServer::start(&[]);
    let store = Store::redis(&redis);
    store.acquire("deploy");
    let address = format!("127.0.0.1:{}", free_port());
    let mut server = store.serve(&["--listen", &address]);
    let browser = Browser::showing(&server);

    redis.kill();
    server.process.kill();
    browser.wait_for("#outage", "leasehold serve does not answer");
    let mut server = store.serve(&["--listen", &address]);
    browser.wait_for("#outage", "The store cannot be read");
    assert!(browser.text("#outage-age").contains(" old, from "), "{}", browser.text("#outage"));
    assert!(browser.text("#locks").contains("deploy"));

    // The data of one store must not pass for that of another.
    server.process.kill();
    let _server = Store::at(format!("redis://127.0.0.1:{}", free_port())).serve(&["--listen", &address]);
    browser.wait_for("#outage-age", "There is no data yet.");
    assert_eq!(browser.text("main"), "");
}

#[test]
#[ignore = "full tier"]
fn page_works_under_a_path_of_a_reverse_proxy() {
    let store = Store::sqlite();
    store.acquire("deploy");
    let address = format!("127.0.0.1:{}", free_port());
    let port = free_port();
    let config = format!(
        r"defaults
  mode http
  timeout connect 30s
  timeout client 30s
  timeout server 30s
listen front
  bind 127.0.0.1:{port}
  http-request deny unless {{ path_beg /locks/ }}
  http-request replace-path /locks(/.*) \1
  http-request set-header Host locks.example
  server serve {address}
"
    );
    fs::write(store.path("haproxy.cfg"), config).unwrap();
    let mut server = store.serve(&["--listen", &address, "--allow-host", "locks.example"]);
    let mut haproxy = Command::new("/usr/sbin/haproxy");
    let _haproxy = Process::start(haproxy.arg("-f").arg(store.path("haproxy.cfg")).stdout(Stdio::null()));
    wait_until("HAProxy", || http::send(port, "GET /locks/healthz", &[], ""));
    let browser = Browser::start();
    browser.open(&format!("http://127.0.0.1:{port}/locks/"));
    browser.wait_for("#locks", "deploy");
    browser.press("/other");
    browser.wait_for("#locks", "No held lock matches");
    assert_eq!(browser.evaluate("location.pathname"), "/locks/");
    assert_eq!(browser.errors(), serde_json::json!([]));

    server.process.kill();
    browser.wait_for("#outage", "leasehold serve does not answer");
    browser.wait_for("#outage-reason", "HTTP 50");
    let _server = store.serve(&["--listen", &address]);
    browser.wait_for("#outage-reason", "--allow-host");
    assert_eq!(browser.text("#outage-title"), "The page's request is refused");
}
