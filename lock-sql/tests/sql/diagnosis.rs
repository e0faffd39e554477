//! The time limits of a diagnosis.

use std::time::Duration;

use lock_conformance::steps::name;
use lock_core::{Locks, Space};
use lock_testkit::{Proxy, bounded};
use tokio::task::JoinSet;

use crate::fixture::{Table, on_both_servers};
use crate::server::Server;

async fn diagnosis_may_outlast_the_call_timeout<S: Server>() {
    let table = Table::<S>::new().await;
    let proxy = Proxy::to(table.server.port());
    let store = table.open_through(&proxy, "&connect_timeout=30s&response_timeout=30s").await;
    let delay = Duration::from_millis(25);
    proxy.delay(delay);
    let findings = Locks::builder_of(store).call_timeout(4 * delay).build().diagnose().await.unwrap();
    assert!(findings.iter().any(|finding| finding.code == "realm"), "{findings:?}");
}

async fn diagnosis_of_a_silent_server_does_not_wait_for_a_backlog<S: Server>() {
    let table = Table::<S>::new().await;
    let proxy = Proxy::to(table.server.port());
    let store = table.open_through(&proxy, "&connect_timeout=2s&response_timeout=2s").await;
    proxy.hold();
    let mut backlog = JoinSet::new();
    for number in 0..500 {
        let store = store.clone();
        backlog.spawn(async move { store.inspect(&name(&format!("job {number}")), Space::Locks).await });
    }
    // The others have queued by the time that the first fails.
    backlog.join_next().await.unwrap().unwrap().unwrap_err();
    let error = bounded("the diagnosis", Locks::builder_of(store).build().diagnose()).await.unwrap_err();
    assert!(error.is_retryable(), "{error:?}");
}

on_both_servers! {
    diagnosis_may_outlast_the_call_timeout,
    #[ignore = "full tier"]
    diagnosis_of_a_silent_server_does_not_wait_for_a_backlog,
}
