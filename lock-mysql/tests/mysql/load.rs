//! Many concurrent calls.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Claim, ErrorKind, LockStore, ReleaseOutcome};
use lock_mysql::MySqlStore;
use tokio::task::JoinSet;

use crate::fixture::{LONG, Table, name, open};
use crate::rows::RowLock;

/// Requests all of these concurrently.
async fn request_all(store: &Arc<MySqlStore>, claims: &[Claim]) -> Vec<lock_core::Result<Attempt>> {
    let requests = claims.iter().map(|claim| {
        let (store, claim) = (store.clone(), claim.clone());
        tokio::spawn(async move { store.request(&claim).await })
    });
    let mut attempts = Vec::new();
    for request in requests.collect::<Vec<_>>() {
        attempts.push(request.await.unwrap());
    }
    attempts
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn one_that_fails_harms_no_other_that_goes_along() {
    let table = Table::new().await;
    let store = open(&table.url("&connections=2")).await;
    let claims: Vec<_> = (0..40).map(|number| Claim::new(name(&format!("job {number}")), LONG)).collect();
    table.server.sql(&format!(
        "create trigger {0}_refuse before update on {0} for each row
             set new.token = if(new.name = 'job 7', -1, new.token)",
        table.name
    ));
    for (number, attempt) in request_all(&store, &claims).await.into_iter().enumerate() {
        match (number, attempt) {
            (7, attempt) => assert_eq!(attempt.unwrap_err().kind(), ErrorKind::Protocol, "its error is its own"),
            (_, attempt) => assert!(matches!(attempt.unwrap(), Attempt::Granted(_)), "job {number}"),
        }
    }
    let other = RowLock::take(&table, "job 9").await;
    let mut released = JoinSet::new();
    for (number, claim) in claims.iter().cloned().enumerate() {
        let store = store.clone();
        released.spawn(async move { (number, store.release(&claim, Duration::ZERO).await) });
    }
    for (number, found) in released.join_all().await {
        match number {
            7 => assert_eq!(found.unwrap(), ReleaseOutcome::NotHeld),
            9 => assert!(found.is_err_and(|error| error.is_retryable() && !error.may_have_taken_effect())),
            _ => assert_eq!(found.unwrap(), ReleaseOutcome::Held, "job {number}"),
        }
    }
    other.release();
    assert_eq!(store.release(&claims[9], Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}
