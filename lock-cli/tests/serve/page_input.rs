//! The page under a mouse and a keyboard.

use serde_json::json;

use crate::serve::browser::Browser;
use crate::serve::fixture::Store;

#[test]
#[ignore = "full tier"]
fn selecting_a_name_does_not_open_its_row() {
    let store = Store::sqlite();
    store.run_job("nightly-report", "true");
    let server = store.serve(&[]);
    let browser = Browser::showing(&server);
    browser.wait_for("#jobs .name", "nightly-report");
    let open_rows = || browser.evaluate("document.querySelectorAll('#jobs [open]').length");

    browser.drag_across("#jobs .name");
    assert!(browser.selection().contains("ightly-repor"), "{}", browser.selection());
    assert_eq!(open_rows(), 0);
    browser.evaluate("document.querySelector('#jobs summary').click()");
    assert_eq!(open_rows(), 1);
}

#[test]
#[ignore = "full tier"]
fn banner_does_not_cover_the_focused_row() {
    let store = Store::sqlite();
    // Failed jobs are not folded.
    for number in 0..30 {
        store.run_job(&format!("job-{number}"), "false");
    }
    let mut server = store.serve(&[]);
    let browser = Browser::showing(&server);
    browser.set_width(1200);
    browser.wait_for("#jobs", "job-29");
    server.process.kill();
    browser.wait_for("#outage", "does not answer");

    let covered = "[...document.querySelectorAll('#jobs summary')].reverse().filter(row => {
        row.focus();
        return row.getBoundingClientRect().top < document.getElementById('outage').getBoundingClientRect().bottom;
    }).map(row => row.querySelector('.name').innerText)";
    assert_eq!(browser.evaluate(covered), json!([]));
}
