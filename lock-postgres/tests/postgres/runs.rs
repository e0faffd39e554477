//! Run records in the shares table.

use std::time::Duration;

use lock_core::{Claim, ErrorKind, LockStore as _, Space};

use crate::fixture::{LONG_TTL, Table, as_app, grant, name, open, server_with_app};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_is_neither_listed_nor_pruned_with_its_name() {
    let table = Table::new().await;
    let (store, claim) = (table.open().await, Claim::new(name("job"), Duration::from_millis(10)));
    let runs = store.run_store().unwrap();
    grant(&*store, &claim).await;
    assert!(runs.replace_runs(claim.name(), None, None, Some("text")).await.unwrap());
    while store.prune(Duration::ZERO).await.unwrap() == 0 {}
    for space in [Space::Locks, Space::Permits] {
        assert!(store.list(space, None, 10).await.unwrap().is_empty());
    }
    assert_eq!(runs.read_runs(claim.name()).await.unwrap().unwrap().text, "text");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unusable_shares_table_fails_only_run_records() {
    let server = server_with_app(&[]).await;
    for (change, kind, says) in [
        ("revoke all on leasehold_shares from app", ErrorKind::Denied, "grant select, insert, update, delete"),
        ("drop table leasehold_shares", ErrorKind::InvalidConfig, "leasehold init"),
    ] {
        server.psql(change);
        let (store, claim) = (open(&as_app(&server.url())).await, Claim::new(name(change), LONG_TTL));
        grant(&*store, &claim).await;
        let runs = store.run_store().unwrap();
        // A missing table has no records, but an unreadable one may.
        let found = if kind == ErrorKind::Denied { Err(kind) } else { Ok(false) };
        assert_eq!(runs.read_runs(claim.name()).await.map(|text| text.is_some()).map_err(|error| error.kind()), found);
        assert_eq!(runs.list_runs(None, 9).await.map(|names| !names.is_empty()).map_err(|error| error.kind()), found);
        let error = runs.replace_runs(claim.name(), Some(&claim), None, Some("text")).await.unwrap_err();
        assert!(error.kind() == kind && error.to_string().contains(says), "{error}");
    }
}
