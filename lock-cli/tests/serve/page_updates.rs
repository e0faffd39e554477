//! What a viewer is using survives the page's updates.

use lock_testkit::wait_until;
use serde_json::json;

use crate::serve::browser::{Browser, ENTER, TAB};
use crate::serve::fixture::{QUEUED_NAME, Store};

/// The holder ID of the queued name's waiter at this position.
fn waiter_id(store: &Store, position: usize) -> String {
    wait_until("a waiter", || {
        store.json(&["status", "--json", QUEUED_NAME])["waiters"][position]["holder"].as_str().map(str::to_owned)
    })
}

#[test]
#[ignore = "full tier"]
fn selection_stays_while_other_locks_pass_its_row() {
    let store = Store::sqlite();
    let holders: Vec<_> = (0..11).map(|number| store.acquire(&format!("mail/{number}"))).collect();
    store.acquire(QUEUED_NAME);
    let server = store.serve(&[]);
    let browser = Browser::showing(&server);
    browser.wait_for("#locks .more", "2 more locks");
    // This is the last row before the fold.
    browser.select(".id", &holders[9]);

    let _waiter = store.start_waiter();
    browser.wait_for("#locks tbody", QUEUED_NAME);
    assert_eq!(browser.selection(), holders[9]);
    store.succeed(&["break", "--now", "mail/0"]);
    browser.wait_for("#locks tbody + tbody", "mail/1");
    assert_eq!(browser.selection(), holders[9]);
    store.succeed(&["break", "--holder", &waiter_id(&store, 0), QUEUED_NAME]);
    browser.wait_for("#locks tbody", "mail/1");
    assert_eq!(browser.selection(), holders[9]);
    assert_eq!(browser.errors(), json!([]));
}

#[test]
#[ignore = "full tier"]
fn selection_stays_while_a_queue_advances() {
    let store = Store::sqlite();
    let holder = store.acquire(QUEUED_NAME);
    let queue = |position, info| {
        let process = store.start(&["run", "--ttl", "5m", "--info", info, QUEUED_NAME, "sleep", "600"]);
        (process, waiter_id(&store, position))
    };
    let (mut first, _) = queue(0, "the first");
    let (_second, second_id) = queue(1, "the second");
    let server = store.serve(&[]);
    let browser = Browser::showing(&server);
    let wait_for_rows = |count: usize| {
        wait_until("a handover", || {
            (browser.evaluate("document.querySelectorAll('.id').length") == count).then_some(())
        });
    };
    wait_for_rows(3);

    browser.select(".id", &second_id);
    store.succeed(&["release", QUEUED_NAME, "--holder", &holder]);
    browser.wait_for("#locks .waiter", "the second");
    wait_for_rows(2);
    assert_eq!(browser.selection(), second_id);

    browser.select("#locks .name", QUEUED_NAME);
    first.terminate();
    first.wait();
    wait_for_rows(1);
    assert_eq!(browser.selection(), QUEUED_NAME);
}

#[test]
#[ignore = "full tier"]
fn open_job_keeps_its_row_and_the_focus_when_it_recovers() {
    let store = Store::sqlite();
    for number in 0..8 {
        store.run_job(&format!("job-{number}"), "true");
    }
    store.run_job("sync", "false");
    let server = store.serve(&[]);
    let browser = Browser::showing(&server);
    browser.press(&format!("/{TAB}{ENTER}"));
    browser.wait_for("#jobs details[open]", "sync");

    store.succeed(&["run", "--once-for", "tomorrow", "sync", "true"]);
    browser.wait_for("#jobs details[open] summary", "Succeeded");
    assert_eq!(browser.evaluate("document.activeElement.querySelector('.name').textContent"), "sync");
    browser.wait_for("#jobs .more", "2 more jobs, all healthy");
}
