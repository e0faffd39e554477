//! Grants survive a crash of a server whose commits are asynchronous by default.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Claim, LockStore, Share, Space};
use lock_testkit::fixture::{retry, unique_name};
use lock_testkit::{PgBouncer, PostgresServer, bounded};
use tokio::time::sleep;

use crate::fixture::{LONG_TTL, Table, grant, init, open, open_any};
use crate::scene::{Scene, assert_refused, claim};

/// Starts a server that keeps an asynchronous commit in memory for ten seconds.
async fn lazy_server(parameters: &str) -> PostgresServer {
    // Other processes would write the log too.
    let quiet = ["autovacuum=off", "bgwriter_delay=10s", "wal_writer_delay=10s"];
    let server = PostgresServer::start(&[&quiet[..], &["synchronous_commit=off"]].concat());
    init(&format!("{}{parameters}", server.url())).await.unwrap();
    server.psql("checkpoint");
    server
}

/// Returns a claim for a name that was just released. Such a release skips the disk, which the next grant must not.
async fn after_a_release(store: &dyn LockStore) -> Claim {
    let short = Claim::new(unique_name("job"), Duration::from_secs(60));
    short.set_token(Some(grant(store, &short).await.number()));
    store.release(&short, Duration::ZERO).await.unwrap();
    claim(short.name(), Share::Lock)
}

/// Each grant needs its own crash, because a later commit would flush it.
async fn assert_grant_survives(server: &mut PostgresServer, store: &dyn LockStore, holder: &Claim) {
    let token = grant(store, holder).await;
    server.restart();
    let other = open(&server.url()).await;
    assert_refused(&*other, &claim(holder.name(), Share::Lock)).await;
    let holders = other.inspect(holder.name(), Space::Locks).await.unwrap();
    assert_eq!(holders[0].token, Some(token), "the crash undid a grant");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grant_survives_directly_and_through_a_pooler() {
    let mut server = lazy_server("").await;
    let store = open(&server.url()).await;
    assert_grant_survives(&mut server, &*store, &after_a_release(&*store).await).await;

    let pooler = PgBouncer::start(&server);
    let store = open(&pooler.url()).await;
    assert_grant_survives(&mut server, &*store, &after_a_release(&*store).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grant_in_one_message_with_releases_survives() {
    for has_pooler in [false, true] {
        let server = Arc::new(lazy_server("").await);
        let pooler = PgBouncer::start(&server);
        let mut scene = Scene::on(Table { server, name: "public.leasehold".to_owned() }, "").await;
        if has_pooler {
            scene.store = open(&format!("{}?prune_after=0s", pooler.url())).await;
        }
        scene.record_writes().await;
        let store = &*scene.store;
        let holder = after_a_release(store).await;
        // These releases skip the disk. A single one could be sent alone, with a check of the primary.
        let [first, second] = ["first", "second"].map(|job| Claim::new(unique_name(job), Duration::from_secs(60)));
        for short in [&first, &second] {
            short.set_token(Some(grant(store, short).await.number()));
        }
        let release = |short| store.release(short, Duration::ZERO);
        let calls = async { tokio::join!(grant(store, &holder), release(&first), release(&second)) };
        let (token, first_release, second_release) = scene.start_together(calls).await.await;
        first_release.and(second_release).unwrap();

        Arc::get_mut(&mut scene.table.server).unwrap().restart();
        let holders = open(&scene.table.server.url()).await.inspect(holder.name(), Space::Locks).await.unwrap();
        assert_eq!(holders.first().and_then(|by| by.token.clone()), Some(token), "the crash undid a grant");
        assert_eq!(scene.last_writes(&[holder.name(), first.name()]), "1 messages, 2 transactions");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handover_through_a_pooler_survives() {
    let mut server = lazy_server("").await;
    let pooler = PgBouncer::start(&server);
    let store = open(&pooler.url()).await;
    let holder = claim(&unique_name("job"), Share::Lock);
    grant(&*store, &holder).await;
    let waiter = Claim::queueing(holder.name().clone(), LONG_TTL);
    let Attempt::Held(held) = store.request(&waiter).await.unwrap() else { panic!("a held lock was granted") };
    store.release(&holder, Duration::ZERO).await.unwrap();
    bounded("the waiter's turn", store.wait(&waiter, &held)).await.unwrap();
    // The grant goes into one message with the check of the primary, if that is a second old.
    sleep(Duration::from_secs(1)).await;
    assert_grant_survives(&mut server, &*store, &waiter).await;
}

#[cfg(feature = "sqlx-pool")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grant_over_an_application_pool_survives() {
    let mut server = lazy_server("").await;
    let store = crate::fixture::open_over_pool(&server.url(), "leasehold").await;
    assert_grant_survives(&mut server, &*store, &after_a_release(&*store).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn advisory_token_is_not_issued_again() {
    let parameters = "?mode=advisory&key_form=sqlx";
    let mut server = lazy_server(parameters).await;
    let url = format!("{}{parameters}", server.url());
    let store = retry(|| open_any(&url)).await;
    // Claims with one TTL share a connection, so the second grant follows a release that skipped the disk.
    let holder = claim(&unique_name("job"), Share::Lock);
    grant(&*store, &holder).await;
    store.release(&holder, Duration::ZERO).await.unwrap();
    let before = grant(&*store, &holder).await;
    server.restart();
    let after = grant(&*retry(|| open_any(&url)).await, &claim(holder.name(), Share::Lock)).await;
    assert!(after > before, "{after} after {before}");
}
