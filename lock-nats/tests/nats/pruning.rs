//! New names prune old ones.

use std::fs;
use std::time::Duration;

use lock_conformance::steps::{grant, name};
use lock_core::{Claim, ErrorKind, Locks};
use lock_testkit::fixture::{LONG_TTL, secs, unique_name};
use lock_testkit::{Nats, Server as _, eventually};
use serde_json::json;

use crate::fixture::{configure, connect, cycle, documented_users, init, open, registry, url_as};

/// Takes a new name in a new process, as a short command does.
async fn run_command(url: &str) {
    let locks = connect(&format!("{url}&prune_after=1s")).await;
    cycle(&locks, unique_name("young").as_str()).await;
    locks.close().await;
}

fn keys(server: &Nats) -> String {
    server.request("$JS.API.STREAM.INFO.KV_locks", r#"{"subjects_filter":">"}"#)
}

async fn cycle_times(locks: &Locks, name: &str, times: usize) {
    for _ in 0..times {
        cycle(locks, name).await;
    }
}

#[tokio::test]
async fn short_commands_get_past_job_records_and_gaps() {
    let server = Nats::start(1);
    let url = server.url("locks");
    init(&url).await;
    let locks = connect(&url).await;
    let store = open(&url).await.unwrap();
    let runs = store.run_store().unwrap();
    for _ in 0..300 {
        assert!(runs.replace_runs(&unique_name("job"), None, None, Some("{}")).await.unwrap());
    }
    // Each use leaves a gap in the sequence numbers.
    for (number, uses) in [1, 1, 50, 1, 20, 20, 1].into_iter().enumerate() {
        cycle_times(&locks, &format!("old-{number}"), uses).await;
    }
    let before = cycle(&locks, "old-0").await;

    eventually("the old names to be pruned", async || {
        run_command(&url).await;
        !keys(&server).contains("locks.old-")
    })
    .await;
    assert_eq!(keys(&server).matches("locks.job-").count(), 300);
    assert!(cycle(&locks, "old-0").await > before);
}

#[tokio::test]
async fn crash_after_pruning_revives_no_lease_and_repeats_no_token() {
    let mut server = Nats::start(1);
    let url = server.create_bucket("locks");
    let store = open(&url).await.unwrap();
    let released = Claim::new(name("released"), LONG_TTL);
    let mut tokens = vec![("released", grant(&*store, &released).await)];
    store.release(&released, Duration::ZERO).await.unwrap();
    tokens.push(("expired", grant(&*store, &Claim::new(name("expired"), secs(1))).await));
    eventually("both names to be pruned", async || {
        registry().prune(&url.parse().unwrap(), Some(Duration::ZERO)).await.unwrap();
        let keys = keys(&server);
        !keys.contains("locks.released") && !keys.contains("locks.expired")
    })
    .await;

    server.crash();
    server.recover();
    let locks = connect(&url).await;
    for (name, before) in tokens {
        let guard = locks.lock(name).try_acquire().await.unwrap().expect("a free lock");
        assert!(guard.token_if_any().unwrap() > &before, "{name}: {:?} follows {before}", guard.token_if_any());
    }
}

#[tokio::test]
async fn documented_user_prunes() {
    let mut server = Nats::start(1);
    server.create_bucket("locks");
    cycle(&connect(&server.url("locks")).await, "old").await;
    server.restart_with(&(documented_users() + "no_auth_user: viewer"));
    eventually("the old name to be pruned", async || {
        run_command(&url_as(&server, "app:a")).await;
        !keys(&server).contains("locks.old")
    })
    .await;
}

#[tokio::test]
async fn user_that_may_not_purge_stops_trying_and_keeps_its_lock() {
    let mut server = Nats::start(1);
    server.create_bucket("locks");
    server.restart_with(&documented_users().replace("STREAM.PURGE", "STREAM.UNUSED"));
    let violations = || fs::read_to_string(&server.logs()[0]).unwrap().matches("Publish Violation").count();
    let locks = connect(&(url_as(&server, "app:a") + "&prune_after=1s")).await;
    let held = locks.lock("held").acquire().await.unwrap();
    eventually("a refused purge", async || {
        cycle(&locks, unique_name("order").as_str()).await;
        violations() > 0
    })
    .await;

    for _ in 0..200 {
        cycle(&locks, unique_name("order").as_str()).await;
    }
    // That many deletions are in flight at once.
    assert!(violations() <= 16, "{} violations", violations());
    held.release().await.unwrap();
}

#[tokio::test]
async fn bucket_that_denies_purges_is_a_missing_privilege() {
    let server = Nats::start(1);
    configure(&server, "CREATE", json!({ "deny_purge": true }));
    let url = server.url("locks");
    cycle(&connect(&url).await, "old").await;
    let error = registry().prune(&url.parse().unwrap(), Some(Duration::ZERO)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Denied, "{error}");
}

#[tokio::test]
async fn prune_defaults_to_the_time_in_the_url() {
    let server = Nats::start(1);
    let url = server.create_bucket("locks");
    cycle(&connect(&url).await, "old").await;
    let prune = async |time: Duration| registry().prune(&format!("{url}&prune_after={time:?}").parse()?, None).await;
    assert_eq!(prune(Duration::ZERO).await.unwrap(), Some(0));
    assert_eq!(prune(Duration::from_millis(1)).await.unwrap_err().kind(), ErrorKind::InvalidConfig);
    eventually("the name to be pruned", async || prune(secs(1)).await.unwrap() == Some(1)).await;
}
