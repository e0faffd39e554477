//! A listing has a timeout for each request, and none for the whole.

use std::time::Duration;

use etcd_client::{Client, Txn, TxnOp};
use lock_core::{ErrorKind, LockStore as _};
use lock_testkit::{Etcd, Proxy, Server as _, bounded};

use crate::fixture::{locks, non_retrying_store, secs, shared_server};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn each_page_of_a_scan_has_its_own_timeout() {
    const JOBS: usize = 10_000;
    const KEYS_PER_TXN: usize = 100;
    let etcd = Etcd::start(1);
    let mut client = Client::connect(etcd.endpoints(), None).await.unwrap();
    for first in (0..JOBS).step_by(KEYS_PER_TXN) {
        let puts = (first..first + KEYS_PER_TXN).map(|number| TxnOp::put(format!("%runs/{number}"), "{}", None));
        client.txn(Txn::new().and_then(puts.collect::<Vec<_>>())).await.unwrap();
    }
    let store = non_retrying_store(etcd.proxy_endpoints()).await;
    // Ten pages take four seconds.
    etcd.member(0).proxy().delay(Duration::from_millis(200));
    let listing = store.list_all(secs(3)).await.unwrap();
    assert_eq!(listing.records.unwrap().len(), JOBS);
}

#[tokio::test(flavor = "multi_thread")]
async fn listing_of_a_silent_member_times_out() {
    let proxy = Proxy::to(shared_server().ports()[0]);
    let locks = locks(vec![format!("127.0.0.1:{}", proxy.port())], secs(60)).await;
    proxy.hold();
    let (held, jobs) = bounded("the timeouts", async { tokio::join!(locks.list(None, 10), locks.jobs()) }).await;
    assert_eq!(held.unwrap_err().kind(), ErrorKind::TimedOut);
    assert_eq!(jobs.unwrap_err().kind(), ErrorKind::TimedOut);
}
