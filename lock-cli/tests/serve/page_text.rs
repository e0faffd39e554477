//! The page's text means what it seems to, and its commands can be pasted.

use lock_testkit::{RedisServer, WallClock, wait_until};
use serde_json::json;

use crate::serve::browser::{Browser, ENTER, TAB};
use crate::serve::fixture::{QUEUED_NAME, Store};

/// Copies the command that `selector` matches, and runs it as a shell would. Returns its output.
fn paste(browser: &Browser, store: &Store, selector: &str) -> String {
    browser.evaluate(&format!("getSelection().selectAllChildren(document.querySelector('{selector}'))"));
    let words = shlex::split(&browser.selection()).unwrap();
    assert_eq!(words[0], "leasehold");
    store.succeed(&words[1..].iter().map(String::as_str).collect::<Vec<_>>())
}

fn open_first_job(browser: &Browser) {
    browser.press(&format!("/{TAB}{ENTER}"));
}

#[test]
#[ignore = "full tier"]
fn remedy_of_a_job_that_failed_and_was_missed_can_be_pasted() {
    let name = "two  spaces, a `tick and a 'quote";
    let store = Store::sqlite();
    // A start that takes more than a second misses its run.
    wait_until("a failed run", || {
        let output = store.output(&["run", "--schedule", "* * * * * *", name, "--", "sh", "-c", "exit 3"]);
        if output.status.code() == Some(3) { Ok(()) } else { Err(output) }
    });
    let server = store.serve(&[]);
    let browser = Browser::showing(&server);
    browser.wait_for("#jobs summary", "Missed");
    browser.wait_for("#jobs summary", " runs in a row failed or were missed");
    open_first_job(&browser);
    browser.wait_for(".problem", name);

    browser.set_width(360);
    let is_one_line = "code => code.clientHeight < 2 * parseFloat(getComputedStyle(code).lineHeight)";
    assert_eq!(
        browser.evaluate(&format!("[...document.querySelectorAll('.problem code')].every({is_one_line})")),
        true
    );
    assert_eq!(browser.evaluate("document.documentElement.scrollWidth <= innerWidth"), true);
    // The second command retires the schedule.
    paste(&browser, &store, ".problem code:nth-of-type(2)");
    browser.wait_for("#jobs", "No job has run records");
}

#[test]
#[ignore = "full tier"]
fn long_queue_points_to_the_command_that_shows_it() {
    let store = Store::sqlite();
    store.acquire(QUEUED_NAME);
    let _waiters: Vec<_> = (0..7).map(|_| store.start_waiter()).collect();
    let server = store.serve(&[]);
    let browser = Browser::showing(&server);
    browser.wait_for("#locks .remark", "Waiters not shown: 2; see");
    assert_eq!(paste(&browser, &store, ".remark code").matches("the waiter").count(), 7);
    browser.set_width(360);
    assert_eq!(browser.evaluate("document.documentElement.scrollWidth <= innerWidth"), true);
}

#[test]
#[ignore = "full tier"]
fn right_to_left_fields_keep_their_order() {
    let (info, value) = ("שלום", "עולם");
    let store = Store::sqlite();
    let _leader = store.start(&["elect", "--ttl", "5m", "--info", info, "--value", value, "main", "sleep", "600"]);
    let server = store.serve(&[]);
    let browser = Browser::showing(&server);
    browser.wait_for("#locks", value);
    let left_edge = |text: &str| {
        // `find` selects the text.
        let edge =
            format!("getSelection().empty(), find('{text}'), getSelection().getRangeAt(0).getBoundingClientRect().x");
        browser.evaluate(&edge).as_f64().unwrap()
    };
    assert!(left_edge(info) < left_edge(value));
}

#[test]
#[ignore = "full tier"]
fn names_that_differ_look_different() {
    let store = Store::sqlite();
    // The command points out such names, but a program takes them as they come.
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let locks = leasehold::connect(&store.url).await.unwrap();
        for name in ["a b", "a b ", " a b", "a\u{a0}b", "a \u{200b}b"] {
            let lock = locks.lock(name).ttl(std::time::Duration::from_secs(3600)).fixed();
            let _holder = lock.acquire().await.unwrap().detach().unwrap();
        }
    });
    let server = store.serve(&[]);
    let browser = Browser::showing(&server);
    assert_eq!(
        browser.evaluate("[...document.querySelectorAll('#locks .name')].map(name => name.innerText).sort()"),
        json!([r"\u{20}a b", r"a \u{200b}b", "a b", r"a b\u{20}", r"a\u{a0}b"])
    );
}

#[test]
#[ignore = "full tier"]
fn blocked_job_points_to_its_holder() {
    let store = Store::sqlite();
    let holder = store.acquire("sync");
    let _waiter = store.start(&["run", "--schedule", "100y", "sync", "true"]);
    let server = store.serve(&[]);
    let browser = Browser::showing(&server);
    browser.wait_for("#jobs summary", "Blocked");
    open_first_job(&browser);
    browser.wait_for(".problem", "still holds the lock");
    assert!(paste(&browser, &store, ".problem code").contains(&holder));
}

#[test]
#[ignore = "full tier"]
fn redis_record_from_the_future_can_be_cleared_as_the_page_says() {
    let redis = RedisServer::start(&[]);
    let store = Store::redis(&redis);
    let clock = WallClock::new();
    clock.set(86_400);
    let mut run = store.command(&["run", "--once-for", "today", "sync", "true"]);
    clock.preload_into(&mut run);
    assert!(run.status().unwrap().success());
    let server = store.serve(&[]);
    let browser = Browser::showing(&server);
    browser.wait_for("#jobs summary", "Future");
    open_first_job(&browser);
    browser.wait_for(".problem", "began in the future");
    paste(&browser, &store, ".problem code");
    browser.wait_for("#jobs", "No job has run records");
}
