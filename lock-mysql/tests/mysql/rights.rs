//! Privileges, and secrets in error messages.

use lock_core::ErrorKind;

use crate::fixture::{Table, init, try_open};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_privileges_are_denied() {
    let table = Table::new().await;
    // The fixture's user has exactly the required privileges.
    table.open().await;
    let denied = init(&table.url("").replace("table=t", "table=other")).await.err().unwrap();
    assert_eq!(denied.kind(), ErrorKind::Denied, "{denied}");
    table.server.sql(&format!("revoke select on locks.{0}_meta from {0}@'127.0.0.1'", table.name));
    let denied = try_open(&table.url("")).await.err().unwrap();
    assert_eq!(denied.kind(), ErrorKind::Denied, "{denied}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_password_is_denied_and_not_shown() {
    let table = Table::new().await;
    table.server.sql(&format!("alter user {}@'127.0.0.1' identified by 'the right one'", table.name));
    let url = table.url("").replace('@', ":hunter2@");
    let error = try_open(&url).await.err().unwrap();
    assert_eq!(error.kind(), ErrorKind::Denied, "{error}");
    let texts = format!("{error} {error:?}");
    assert!(!texts.contains("hunter2"), "{texts}");
    try_open(&table.url("").replace('@', ":the%20right%20one@")).await.unwrap();
}
