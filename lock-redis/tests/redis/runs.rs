//! Run records, where Redis has faults that the conformance suite does not cover.

use std::time::Duration;

use lock_core::{Claim, LockStore, StoredRuns};
use lock_testkit::RedisServer;

use crate::fixture::{LONG_TTL, grant, name, open, server, swap_roles};

const KEY: &str = "lock:\u{1f}runs:job";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn record_never_expires_and_needs_a_live_holder() {
    let server = server();
    let store = open(&server.url()).await;
    let (runs, job) = (store.run_store().unwrap(), name("job"));
    let keys = server.cli(&["DBSIZE"]);
    assert_eq!(runs.read_runs(&job).await.unwrap(), None);
    assert_eq!(server.cli(&["DBSIZE"]), keys);
    let claim = Claim::new(job.clone(), LONG_TTL);
    grant(&store, &claim).await;
    assert!(runs.replace_runs(&job, Some(&claim), None, Some("")).await.unwrap());
    assert!(
        !runs.replace_runs(&job, Some(&claim), None, Some("x")).await.unwrap(),
        "an empty record should count as present"
    );
    let before = runs.read_runs(&job).await.unwrap();
    assert_eq!(before, Some(StoredRuns::new("")));
    assert_eq!(server.cli(&["PTTL", KEY]), "-1");
    store.release(&claim, Duration::from_secs(600)).await.unwrap();
    assert!(!runs.replace_runs(&job, Some(&claim), before.as_ref(), Some("late")).await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn record_needs_replica_acks_and_is_read_from_the_master() {
    let master = server();
    let replica = RedisServer::replica_of(&master, &[]);
    let (plain, waiting) = (open(&master.url()).await, open(&format!("{}?wait=1", master.url())).await);
    let (runs, job) = (waiting.run_store().unwrap(), name("job"));
    replica.pause();
    let error = runs.replace_runs(&job, None, None, Some("started")).await.unwrap_err();
    assert!(error.may_have_taken_effect() && error.to_string().contains("0 of 1 replicas"), "{error}");
    // The core reads again after such an error, and takes its own text as proof of success.
    let error = runs.read_runs(&job).await.unwrap_err();
    assert!(error.to_string().contains("0 of 1 replicas"), "{error}");
    replica.resume();
    let with_long_wait = open(&format!("{}?wait=1&wait_timeout=30s", master.url())).await;
    assert_eq!(with_long_wait.run_store().unwrap().read_runs(&job).await.unwrap(), Some(StoredRuns::new("started")));
    assert_eq!(replica.cli(&["GET", KEY]), "started");

    swap_roles(&master, &replica);
    for job in [job, name("absent")] {
        let error = plain.run_store().unwrap().read_runs(&job).await.unwrap_err();
        assert!(error.to_string().contains("replica"), "{error}");
    }
}
