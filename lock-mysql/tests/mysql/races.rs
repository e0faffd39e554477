//! A request that loses races fails instead of calling a free name held.

use lock_core::{Claim, LockStore, Share};

use crate::fixture::{LONG_TTL, Table, grant, name, session};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_whose_row_keeps_vanishing_is_not_held() {
    let table = Table::new().await;
    // As if each new row were pruned at once.
    let t = &table.name;
    table.server.sql(&format!("create trigger {t}_lose before insert on {t} for each row set new.name = 'other'"));
    let store = table.open().await;
    for share in [Share::Lock, Share::Read] {
        let error = store.request(&Claim::new(name("job"), LONG_TTL).with_share(share)).await.unwrap_err();
        assert!(error.is_retryable(), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_free_share_is_not_held_while_its_row_is_busy() {
    let table = Table::new().await;
    let (store, reader) = (table.open().await, || Claim::new(name("job"), LONG_TTL).with_share(Share::Read));
    grant(&*store, &reader()).await;
    let _slow_grant = session(&table.server, &format!("begin; select * from {} for update", table.name)).await;
    let error = store.request(&reader()).await.unwrap_err();
    assert!(error.is_retryable(), "{error}");
}
