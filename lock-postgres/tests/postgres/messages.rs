//! Calls of different statements that share a message.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Claim, LockName, ReleaseOutcome, Result, Share, Space};
use lock_testkit::fixture::unique_name;
use lock_testkit::{PgBouncer, PostgresServer};

use crate::fixture::{Table, grant, init, name, open};
use crate::scene::{Point, Scene, assert_refused, claim, permit, renew, until_blocking};

/// Runs the test on a direct connection, and behind PgBouncer.
async fn on_both_connections(parameters: &str, test: impl AsyncFn(&Scene)) {
    test(&Scene::on(Table::new().await, parameters).await).await;
    let mut scene = Scene::new().await;
    let pooler = PgBouncer::start(&scene.table.server);
    scene.store = open(&format!("{}?table={}&prune_after=0s{parameters}", pooler.url(), scene.table.name)).await;
    test(&scene).await;
}

/// Returns a claim for a name that has a row, so that one statement grants it.
async fn for_free_row(scene: &Scene, job: &LockName) -> Claim {
    let earlier = claim(job, Share::Lock);
    grant(&*scene.rival, &earlier).await;
    scene.rival.release(&earlier, Duration::ZERO).await.unwrap();
    claim(job, Share::Lock)
}

/// The calls of three statements, in the order in which they run. There are two releases, because a single one is sent
/// alone when a check of the primary is due.
struct Calls {
    released: [Claim; 2],
    publisher: Claim,
    requester: Claim,
}

#[derive(Debug)]
struct Outcomes {
    released: [Result<ReleaseOutcome>; 2],
    published: Result<bool>,
    requested: Result<Attempt>,
}

impl Calls {
    async fn new(scene: &Scene) -> Calls {
        Calls {
            released: [scene.hold(Share::Lock).await, scene.hold(Share::Lock).await],
            publisher: scene.hold(Share::Lock).await,
            requester: for_free_row(scene, &unique_name("free")).await,
        }
    }

    /// Has the publication run this PL/pgSQL statement, at once or at its commit.
    async fn on_publication(&self, scene: &Scene, timing: &str, statement: &str) {
        let job = self.publisher.name();
        scene
            .sql(&format!(
                "create or replace function {{t}}_fault() returns trigger language plpgsql
                     as $$ begin {statement}; return null; end $$;
                 drop trigger if exists fault on {{t}};
                 create constraint trigger fault after update on {{t}} initially {timing}
                     for each row when (new.name = '{job}') execute function {{t}}_fault()"
            ))
            .await;
    }

    async fn send(&self, scene: &Scene) -> Outcomes {
        let store = &scene.store;
        let calls = async {
            tokio::join!(
                store.publisher().unwrap().publish(&self.publisher, b"value"),
                store.request(&self.requester),
                store.release(&self.released[0], Duration::ZERO),
                store.release(&self.released[1], Duration::ZERO),
            )
        };
        let (published, requested, first, second) = scene.start_together(calls).await.await;
        Outcomes { released: [first, second], published, requested }
    }

    fn names(&self) -> [&LockName; 4] {
        [&self.released[0], &self.released[1], &self.publisher, &self.requester].map(Claim::name)
    }
}

impl Outcomes {
    fn assert_released(&self) {
        assert!(matches!(self.released, [Ok(ReleaseOutcome::Held), Ok(ReleaseOutcome::Held)]), "{self:?}");
    }

    fn assert_granted(&self) {
        assert!(matches!(self.requested, Ok(Attempt::Granted(_))), "{self:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn due_batches_share_a_message_but_no_transaction() {
    on_both_connections("", async |scene| {
        scene.record_writes().await;
        // The second message finds its statements prepared.
        for _ in 0..2 {
            let calls = Calls::new(scene).await;
            let outcomes = calls.send(scene).await;
            outcomes.assert_released();
            outcomes.assert_granted();
            assert!(matches!(outcomes.published, Ok(true)), "{outcomes:?}");
            assert_eq!(scene.last_writes(&calls.names()), "1 messages, 3 transactions");
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_finds_the_lock_that_its_message_releases() {
    let scene = &Scene::new().await;
    let mut calls = Calls::new(scene).await;
    calls.requester = claim(calls.released[0].name(), Share::Lock);
    calls.send(scene).await.assert_granted();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_statement_fails_only_its_own_calls() {
    on_both_connections("", async |scene| {
        for timing in ["immediate", "deferred"] {
            let calls = Calls::new(scene).await;
            calls.on_publication(scene, timing, "raise 'refused'").await;
            let outcomes = calls.send(scene).await;
            outcomes.assert_released();
            outcomes.assert_granted();
            assert!(outcomes.published.is_err_and(|error| !error.may_have_taken_effect()), "{timing}");
            assert_eq!(scene.seen(&calls.publisher).await.value, None);
            assert_eq!(scene.rival.inspect(calls.released[0].name(), Space::Locks).await.unwrap().len(), 0);
            assert_refused(&*scene.rival, &claim(calls.requester.name(), Share::Lock)).await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn broken_connection_leaves_only_the_unanswered_calls_in_doubt() {
    on_both_connections("", async |scene| {
        let calls = Calls::new(scene).await;
        let end = "perform pg_terminate_backend(pg_backend_pid()); perform pg_sleep(60)";
        calls.on_publication(scene, "immediate", end).await;
        let outcomes = calls.send(scene).await;
        outcomes.assert_released();
        assert!(outcomes.published.is_err_and(|error| error.may_have_taken_effect()));
        assert!(outcomes.requested.is_err_and(|error| error.may_have_taken_effect()));
        grant(&*scene.store, &calls.requester).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_statement_leaves_the_later_ones_to_the_next_message() {
    on_both_connections("&response_timeout=16s", async |scene| {
        scene.record_writes().await;
        let calls = Calls::new(scene).await;
        calls.on_publication(scene, "deferred", "perform pg_sleep(4.1)").await;
        let before = scene.count_writes(calls.requester.name());
        let outcomes = calls.send(scene).await;
        outcomes.assert_released();
        outcomes.assert_granted();
        assert!(matches!(outcomes.published, Ok(true)), "{outcomes:?}");
        assert_eq!(scene.last_writes(&calls.names()[2..]), "2 messages, 2 transactions");
        assert_eq!(scene.count_writes(calls.requester.name()), before + 1, "the late request was executed twice");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shared_message_does_not_wait_for_a_locked_row() {
    // A dedicated server, because the test reads its log.
    let server = Arc::new(PostgresServer::start(&[]));
    init(&server.url()).await.unwrap();
    let scene = &Scene::on(Table { server: server.clone(), name: "public.leasehold".to_owned() }, "").await;
    let calls = Calls::new(scene).await;
    let job = calls.publisher.name();
    let publish = scene.store.publisher().unwrap().publish(&calls.publisher, b"value");
    let blocker = claim(&unique_name("blocker"), Share::Lock);
    let mut blocking = scene.store.request(&blocker);
    let pause = scene.pause(Point::RowWrite, &mut blocking).await;
    // Only now, because the pause could not create its trigger beside this transaction.
    let transaction = scene.begin(&format!("select from {{t}} where name = '{job}' for update")).await;
    let (published, requested, ()) =
        tokio::join!(biased; publish, scene.store.request(&calls.requester), pause.resume());
    assert!(published.is_err_and(|error| !error.may_have_taken_effect()));
    assert!(matches!(requested, Ok(Attempt::Granted(_))), "{requested:?}");
    transaction.rollback().await.unwrap();
    let log = server.log();
    assert!(!log.contains("lock timeout") && !log.contains("transaction in progress"), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewal_passes_a_blocked_message() {
    let scene = &Scene::new().await;
    let held = scene.hold(Share::Lock).await;
    let calls = Calls::new(scene).await;
    calls.on_publication(scene, "immediate", "set local lock_timeout = 0; perform pg_advisory_xact_lock(-2, 0)").await;
    let mut transaction = scene.begin("select pg_advisory_xact_lock(-2, 0)").await;
    let renewal = async {
        until_blocking(&mut transaction).await;
        assert!(renew(&*scene.store, &held).await.unwrap());
        transaction.rollback().await.unwrap();
    };
    let (outcomes, ()) = tokio::join!(calls.send(scene), renewal);
    outcomes.assert_released();
    outcomes.assert_granted();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn names_stay_text_in_a_shared_message() {
    on_both_connections("", async |scene| {
        for text in ["NULL", r#"a","b"#, r#"\"}\"#, "{'); commit; --$1", " größe, "] {
            let lock = claim(&name(text), Share::Lock);
            let share = claim(&name(text), permit(2));
            let calls = async { tokio::join!(scene.store.request(&lock), scene.store.request(&share)) };
            let attempts = scene.start_together(calls).await.await;
            assert!(matches!(attempts, (Ok(Attempt::Granted(_)), Ok(Attempt::Granted(_)))), "{text}: {attempts:?}");
            scene.seen(&lock).await;
            scene.seen(&share).await;
        }
    })
    .await;
}
