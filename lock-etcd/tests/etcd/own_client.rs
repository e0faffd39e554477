//! A store that uses the application's etcd client.

use std::sync::Arc;

use etcd_client::Client;
use lock_core::{Clock, ErrorKind};
use lock_etcd::{EtcdConfig, EtcdStore};
use lock_testkit::Etcd;

use crate::fixture::{locks_on, secs, start_waiting};

#[tokio::test(flavor = "multi_thread")]
async fn borrowed_client_supports_locking_and_survives_a_member() {
    let mut etcd = Etcd::start(3);
    let client = Client::connect(etcd.endpoints(), None).await.unwrap();
    let open = async || {
        let store =
            EtcdStore::from_client(client.clone(), EtcdConfig::default().prefix("app/"), &Clock::system()).await;
        locks_on(&Arc::new(store.unwrap()), secs(10))
    };
    let (ours, theirs) = (open().await, open().await);
    let guard = ours.lock("job").acquire().await.unwrap();
    let waiter = start_waiting(&theirs, "job").await;
    guard.renew().await.unwrap();
    let leader = etcd.leader();
    etcd.member_mut((leader + 1) % 3).kill();
    while let Err(error) = guard.renew().await {
        assert!(error.is_retryable(), "{error:?}");
    }
    // The client may send it to the killed member, in which case it is retried in the background.
    let released = guard.release().await;
    assert!(released.as_ref().err().is_none_or(lock_core::Error::is_retryable), "{released:?}");
    waiter.await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_settings_are_refused_with_a_borrowed_client() {
    let etcd = crate::fixture::shared_server();
    let client = Client::connect(etcd.endpoints(), None).await.unwrap();
    let refused = EtcdStore::from_client(client, EtcdConfig::new(["10.0.0.1:2379"]), &Clock::system()).await;
    let refused = refused.err().unwrap();
    assert_eq!(refused.kind(), ErrorKind::InvalidConfig);
    assert!(refused.to_string().contains("endpoints cannot be set"), "{refused}");
}
