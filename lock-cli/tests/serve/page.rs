//! The page in a browser.

use lock_testkit::RedisServer;
use serde_json::json;

use crate::serve::browser::{Browser, ENTER, TAB};
use crate::serve::fixture::{MARKUP, QUEUED_NAME, Store, hold_many};

#[test]
#[ignore = "full tier"]
fn page_follows_a_redis_through_changes_and_an_outage() {
    let browser = Browser::start();
    let mut redis = RedisServer::start(&["--appendonly", "yes"]);
    let store = Store::redis(&redis);
    let mut server = store.serve(&[]);
    browser.open(&format!("http://127.0.0.1:{}/", server.port));
    browser.wait_for("#locks", "No lock is held");
    browser.wait_for("#store", "efficiency only");

    let holder = store.acquire("deploy");
    browser.wait_for("#locks", "deploy");
    store.succeed(&["release", "deploy", "--holder", &holder]);
    browser.wait_for("#locks", "No lock is held");

    store.acquire(QUEUED_NAME);
    let waiter = store.start_waiter();
    browser.wait_for("#locks .waiter", "the waiter");
    drop(waiter);

    store.run_job("a-backup", "true");
    store.run_job("b-report", "false");
    browser.wait_for("#jobs summary", "Failed");
    assert_eq!(browser.text("#jobs .strip").trim(), "✕");

    store.succeed(&["acquire", "--ttl", "1h", "--info", MARKUP, MARKUP]);
    browser.wait_for("#locks", MARKUP);
    assert_eq!(
        browser.evaluate("[document.querySelectorAll('main img').length, document.title]"),
        json!([0, "leasehold"])
    );

    browser.set_width(360);
    assert_eq!(browser.evaluate("document.documentElement.scrollWidth <= innerWidth"), true);

    // The filter, the focus and an open row survive an update that moves the row.
    browser.press(&format!("/-{TAB}{TAB}{ENTER}"));
    browser.wait_for("#jobs details[open]", "a-backup");
    store.run_job("c-export", "false");
    browser.wait_for("#jobs", "c-export");
    let focused = "document.activeElement.closest('details[open]').querySelector('.name').textContent";
    assert_eq!(
        browser.evaluate(&format!("[{focused}, document.querySelector('#filter').value]")),
        json!(["a-backup", "-"])
    );
    assert_eq!(browser.errors(), json!([]));

    redis.kill();
    browser.wait_for("#outage", "The store cannot be read");
    browser.wait_for("#outage", " old, from ");
    browser.wait_for("#locks", QUEUED_NAME);
    redis.start_again();
    browser.wait_for("#freshness", "Live");
    assert_eq!(browser.text("#outage"), "");

    server.process.kill();
    browser.wait_for("#outage", "leasehold serve does not answer");

    // Without any data there are no lists. This also logs in with a token.
    redis.kill();
    std::fs::write(store.path("token"), "0123456789abcdef").unwrap();
    let server = store.serve(&["--token-file", "token"]);
    browser.open(&format!("http://me:0123456789abcdef@127.0.0.1:{}/", server.port));
    browser.wait_for("#outage", "The store cannot be read");
    assert_eq!((browser.text("#outage-age").as_str(), browser.text("main").as_str()), ("There is no data yet.", ""));
}

#[test]
#[ignore = "full tier"]
fn page_finds_one_of_40_jobs_and_of_10_000_redis_locks() {
    let browser = Browser::start();
    let redis = RedisServer::start(&[]);
    let store = Store::redis(&redis);
    hold_many(&redis, &store);
    for number in 0..40 {
        store.run_job(&format!("job-{number}"), if number == 39 { "false" } else { "true" });
    }
    let server = store.serve(&["--interval", "1h", "--expect-job", "lost"]);
    browser.open(&format!("http://127.0.0.1:{}/", server.port));
    browser.wait_for("#locks .heading", "Showing 200 of 10,000");
    browser.wait_for("#jobs .missing", "lost");
    browser.wait_for("#jobs summary", "job-39");
    browser.wait_for("#jobs .more", "35 more jobs, all healthy");

    browser.press("/bulk/9998");
    browser.wait_for("#locks tbody", "bulk/9998");
    assert_eq!(browser.evaluate("location.search"), "?filter=bulk%2F9998");

    // An alert links to its job like this.
    browser.open(&format!("http://127.0.0.1:{}/?filter=job-27", server.port));
    browser.wait_for("#jobs summary", "job-27");
    assert_eq!(browser.errors(), json!([]));
}
