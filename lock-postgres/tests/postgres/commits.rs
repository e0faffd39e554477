//! Commits that wait for a synchronous standby which does not answer.

use std::time::Duration;

use lock_core::{BreakMode, Claim, Clock, LockStore, RenewalBatch, Result, Share, Space};
use lock_testkit::{PgBouncer, PostgresServer, equal, eventually};

use crate::fixture::{LONG_TTL, as_app, grant, init, name, open, open_any, server_with_app};

const STUCK: &str = "from pg_stat_activity where wait_event = 'SyncRep'";

/// Runs `step`, and cancels up to `limit` of the commits that wait meanwhile.
async fn cancelled<T>(server: &PostgresServer, limit: usize, step: impl Future<Output = Result<T>>) -> Result<T> {
    let cancel = async {
        for _ in 0..limit {
            eventually("a waiting commit", async || {
                !server.psql(&format!("select pg_cancel_backend(pid) {STUCK}")).is_empty()
            })
            .await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        std::future::pending().await
    };
    tokio::select! {
        outcome = step => outcome,
        never = cancel => never,
    }
}

fn assert_unknown<T: std::fmt::Debug>(what: &str, outcome: Result<T>) {
    assert!(outcome.as_ref().is_err_and(|error| error.may_have_taken_effect()), "{what}: {outcome:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn cancelled_standby_wait_makes_the_outcome_unknown() {
    let server = server_with_app(&[]).await;
    let advisory = format!("{}?mode=advisory&response_timeout=1s", server.url());
    init(&advisory).await.unwrap();
    server.psql(
        "update leasehold_meta set standby_seen = now(); update leasehold_advisory_meta set standby_seen = now()",
    );
    for url in [server.url(), as_app(&server.url())] {
        let claim = |text: &str| Claim::new(name(&format!("{text} {url}")), LONG_TTL);
        let (held, broken) = (claim("held"), claim("broken"));
        let before = open(&url).await;
        for claim in [&held, &broken] {
            grant(&*before, claim).await;
        }
        let seen = before.inspect(broken.name(), Space::Locks).await.unwrap().remove(0);
        server.set("synchronous_standby_names", "absent");
        let store = open(&format!("{url}?response_timeout=1s")).await;
        let all = usize::MAX;
        let runs = store.run_store().unwrap();
        let record = runs.replace_runs(held.name(), Some(&held), None, Some("text"));
        assert_unknown("a run record", cancelled(&server, all, record).await);
        assert!(runs.read_runs(held.name()).await.is_err(), "a record that the standby lacks was read");
        assert_unknown("a grant", cancelled(&server, all, store.request(&claim("new"))).await);
        assert_unknown("a share", cancelled(&server, all, store.request(&claim("read").with_share(Share::Read))).await);
        let batch = RenewalBatch::new(&Clock::system(), [held.clone()]);
        assert_unknown("a renewal", cancelled(&server, all, store.renew(&batch)).await);
        let evict = store.break_lock(broken.name(), &seen, BreakMode::Now);
        assert_unknown("a break", cancelled(&server, all, evict).await);
        assert_unknown("a release", cancelled(&server, all, store.release(&held, LONG_TTL)).await);
        let store = open_any(&advisory).await.unwrap();
        assert_unknown(
            "an advisory lock",
            cancelled(&server, all, store.request(&Claim::new(name("7"), LONG_TTL))).await,
        );
        server.set("synchronous_standby_names", "");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn hanging_standby_confirms_no_commit() {
    let primary = server_with_app(&[]).await;
    let standby = PostgresServer::standby_of(&primary, &[]);
    primary.set("synchronous_standby_names", "*");
    for (url, cancels) in [(primary.url(), usize::MAX), (as_app(&primary.url()), 1)] {
        let claim = Claim::new(name(&url), LONG_TTL);
        grant(&*open(&url).await, &claim).await;
        let store = open(&format!("{url}?response_timeout=2s")).await;
        standby.pause();
        assert_unknown(&url, cancelled(&primary, cancels, store.request(&claim)).await);
        standby.resume();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_free_name_is_not_reported_as_held_while_commits_hang() {
    let server = server_with_app(&[]).await;
    let url = as_app(&server.url());
    let (store, claim) = (open(&url).await, Claim::new(name("job"), LONG_TTL));
    grant(&*store, &claim).await;
    store.release(&claim, Duration::ZERO).await.unwrap();
    server.psql("update leasehold_meta set standby_seen = now()");
    server.set("synchronous_standby_names", "absent");
    for process in 0..2 {
        let store = open(&format!("{url}?response_timeout=1s")).await;
        let attempt = store.request(&Claim::new(name("job"), LONG_TTL)).await;
        assert!(attempt.is_err(), "process {process}: {attempt:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn a_request_that_timed_out_ends_on_the_server() {
    let server = server_with_app(&[]).await;
    let pooler = PgBouncer::start(&server);
    server.psql("update leasehold_meta set standby_seen = now()");
    for url in [server.url(), pooler.url()] {
        server.set("synchronous_standby_names", "absent");
        let store = open(&format!("{}?response_timeout=1s", as_app(&url))).await;
        for number in 0..3 {
            store.request(&Claim::new(name(&format!("{url} {number}")), LONG_TTL)).await.unwrap_err();
        }
        store.inspect(&name("job"), Space::Locks).await.unwrap();
        eventually("the end of the waiting backends", async || {
            equal(server.psql(&format!("select count(*) {STUCK}")), "0")
        })
        .await;
        server.set("synchronous_standby_names", "");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_release_of_a_short_known_lease_skips_the_standby() {
    let server = PostgresServer::start(&[]);
    init(&server.url()).await.unwrap();
    let (before, minute) = (open(&server.url()).await, Duration::from_secs(60));
    let claims =
        [("short", minute), ("long", LONG_TTL), ("unseen", minute)].map(|(job, ttl)| Claim::new(name(job), ttl));
    for claim in &claims {
        let token = grant(&*before, claim).await.number();
        claim.set_token((claim.name().as_str() != "unseen").then_some(token));
    }
    server.set("synchronous_standby_names", "absent");
    open(&server.url()).await.release(&claims[0], Duration::ZERO).await.unwrap();
    let store = open(&format!("{}?response_timeout=1s", server.url())).await;
    for claim in &claims[1..] {
        let release = store.release(claim, Duration::ZERO);
        assert_unknown("a release", cancelled(&server, usize::MAX, release).await);
    }
}
