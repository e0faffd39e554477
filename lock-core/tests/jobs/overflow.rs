//! More IDs than a job's own text can list, in paused time.

use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::moving_locks;
use lock_core::kit::fnv1a;
use lock_core::testing::{Call, Disturbance, TestStore};
use lock_core::{CarryOver, ErrorKind, Guard, LockName, LockStore, Locks, MemoryStore, RunOutcome, Start};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::fixture::SECOND;
use crate::jobs::helpers::{HOUR, start, store, succeed};
use crate::jobs::many_ids::{LISTED, import, pass};
use crate::jobs::steering::skip;

fn entry(id: impl ToString) -> String {
    format!("{:016x}", fnv1a(id.to_string().bytes()))
}

/// IDs that all belong in the first overflow record, and the records below it.
fn ids_of_one_branch() -> impl Iterator<Item = usize> {
    (0..).filter(|id: &usize| fnv1a(id.to_string().bytes()).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 58 == 0)
}

/// Adds entries to the list in a job's text, which is much faster than running their IDs.
async fn seed(store: &dyn LockStore, name: &str, entries: impl IntoIterator<Item = String>) {
    let runs = store.run_store().unwrap();
    let name = LockName::new(name).unwrap();
    let before = runs.read_runs(&name).await.unwrap();
    let mut text: Value = match &before {
        Some(stored) => serde_json::from_str(&stored.text).unwrap(),
        None => json!({"format": 1, "runs": [{
            "period": "(earlier IDs)", "attempt": 1, "holder": "0".repeat(32), "token": null, "host": "", "pid": 0,
            "outcome": "skipped", "reason": "0;;", "started_ms": 0, "duration_ms": null, "period_end_ms": null,
        }]}),
    };
    let carrier = &mut text["runs"][0];
    let listed = carrier["reason"].as_str().unwrap();
    let separator = if listed.ends_with(';') { "" } else { " " };
    carrier["reason"] = format!("{listed}{separator}{}", entries.into_iter().collect::<Vec<_>>().join(" ")).into();
    carrier["attempt"] = (carrier["attempt"].as_u64().unwrap() + 1).into();
    assert!(runs.replace_runs(&name, None, before.as_ref(), Some(&text.to_string())).await.unwrap());
}

async fn stored_names(store: &dyn LockStore) -> Vec<String> {
    let names = store.run_store().unwrap().list_runs(None, 100_000).await.unwrap();
    names.iter().map(ToString::to_string).collect()
}

async fn runs<G: Guard>(locks: &Locks<G>, name: &str, id: impl ToString) -> bool {
    let Start::Started(run) = locks.lock(name).once_for(id.to_string()).start().await.unwrap() else { return false };
    run.succeed().await.unwrap();
    true
}

/// The reads and writes of records that a new ID costs.
async fn cost_of_a_run(store: &TestStore, id: &str) -> [usize; 2] {
    let calls = || [store.calls(Call::ReadRuns), store.calls(Call::ReplaceRuns)];
    let before = calls();
    succeed(import(&store.locks(), id)).await;
    let after = calls();
    [after[0] - before[0], after[1] - before[1]]
}

#[tokio::test(start_paused = true)]
async fn full_record_overflows_into_further_ones_that_are_no_jobs() {
    let store = store();
    let locks = store.locks();
    let ids: Vec<_> = ids_of_one_branch().take(3 * LISTED).collect();
    seed(&*store, "job", ids.iter().map(entry)).await;
    succeed(import(&locks, "new")).await;

    let names = stored_names(&*store).await;
    assert_eq!(
        names[..3],
        ["job", "job (earlier IDs 45627c193a5b605c/00)", "job (earlier IDs 45627c193a5b605c/00/00)"]
    );
    for id in ids.iter().step_by(37) {
        assert_eq!(skip(import(&locks, id)).await.outcome, RunOutcome::Succeeded, "{id}");
    }
    let job = [LockName::new("job").unwrap()];
    assert_eq!(locks.jobs().await.unwrap(), job);
    assert_eq!(locks.list_all().await.unwrap().records.unwrap(), job);

    // Clearing makes room in the full record, but the IDs below it are still found.
    for id in [ids[0], ids[1900]] {
        assert!(locks.clear_run("job", &id.to_string()).await.unwrap());
        assert!(!locks.clear_run("job", &id.to_string()).await.unwrap());
        assert!(runs(&locks, "job", id).await && !runs(&locks, "job", ids[1901]).await);
    }
}

#[tokio::test(start_paused = true)]
async fn short_list_costs_no_further_call() {
    let store = store();
    let without_ids = cost_of_a_run(&store, "first").await;
    let store = self::store();
    seed(&*store, "job", (0..LISTED).map(entry)).await;
    assert_eq!(cost_of_a_run(&store, "new").await, without_ids);
    assert_eq!(stored_names(&*store).await, ["job"]);
}

#[tokio::test(start_paused = true)]
#[ignore = "full tier"]
async fn start_costs_a_few_calls_on_the_second_level() {
    let store = store();
    let locks = store.locks();
    // The first level is full at about 105,000 IDs, and the second at six million.
    for round in 0..65 {
        seed(&*store, "job", (2000 * round..2000 * (round + 1)).map(entry)).await;
        succeed(import(&locks, format!("round {round}"))).await;
    }
    assert_eq!(cost_of_a_run(&store, "new").await, [9, 3]);
    for id in (0..130_000).step_by(499) {
        assert!(!runs(&locks, "job", id).await, "{id}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_id_is_lost_whichever_write_is_disturbed() {
    let ids: Vec<_> = ids_of_one_branch().take(2650).collect();
    let late = 2 * SECOND;
    let faults = [
        Disturbance::Hang,
        Disturbance::LoseReply,
        Disturbance::Fail,
        Disturbance::FailApplied,
        Disturbance::ApplyLate(late),
        Disturbance::ApplyTwice(late),
    ];
    // The start fills one record, writes up to two below it, and then the job's text.
    for passed in 0..4 {
        for fault in faults {
            let store = store();
            let locks = store.locks();
            seed(&*store, "job", ids.iter().map(entry)).await;
            store.script(Call::ReplaceRuns, std::iter::repeat_n(Disturbance::Pass, passed).chain([fault]));
            // A start that gets no reply is dropped, as in a crash.
            drop(timeout(SECOND, import(&locks, "interrupted").start()).await);
            store.heal();
            for next in ["a", "b"] {
                for position in [0, 1647, 1648, 1649, 1650] {
                    assert!(
                        !runs(&locks, "job", ids[position]).await,
                        "{position} after {passed} writes and {fault:?}"
                    );
                }
                assert!(runs(&locks, "job", next).await);
                sleep(late).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn id_that_overflows_while_its_start_waits_is_skipped() {
    let store = store();
    let locks = store.builder().call_timeout(HOUR).ttl(2 * HOUR).build();
    seed(&*store, "job", (0..LISTED).map(entry)).await;
    store.script(Call::Request, [Disturbance::Delay(SECOND / 2)]);
    let others = async {
        sleep(SECOND / 4).await;
        seed(&*store, "job", [entry("late")].into_iter().chain((LISTED..2 * LISTED).map(entry))).await;
        succeed(import(&store.locks(), "other")).await;
    };
    let (has_run, ()) = tokio::join!(runs(&locks, "job", "late"), others);
    assert!(!has_run);
}

#[tokio::test(start_paused = true)]
async fn overflowed_failure_is_retried_until_it_has_succeeded() {
    let store = store();
    let locks = store.locks();
    seed(&*store, "job", [entry("bad") + ":2:f1"].into_iter().chain((0..LISTED).map(entry))).await;
    succeed(import(&locks, "new")).await;
    assert_eq!(skip(import(&locks, "bad").max_attempts(2)).await.outcome, RunOutcome::Failed);
    start(import(&locks, "bad").retry()).await.cancel().await.unwrap();
    let retry = start(import(&locks, "bad").retry()).await;
    assert_eq!(retry.attempt(), 3);
    retry.succeed().await.unwrap();

    assert!(locks.retire_job("job", None).await.unwrap());
    seed(&*store, "job", (LISTED..2 * LISTED).map(entry)).await;
    succeed(import(&locks, "newer")).await;
    assert_eq!(skip(import(&locks, "bad").retry()).await.outcome, RunOutcome::Succeeded);
}

#[tokio::test(start_paused = true)]
async fn long_names_with_one_start_keep_their_own_ids() {
    let old = MemoryStore::new();
    let new = MemoryStore::new();
    let names = ["a", "b"].map(|end| "é".repeat(255) + end);
    seed(&old, &names[0], (0..LISTED + 5).map(entry)).await;
    seed(&old, &names[1], (5..LISTED + 10).map(entry)).await;
    for name in &names {
        assert!(runs(&Locks::new(old.clone()), name, "new").await);
    }
    assert!(runs(&Locks::new(old.clone()), &names[1], 0).await);

    let both = moving_locks(Arc::new(old), Arc::new(new.clone())).build();
    assert!(both.carry_over(CarryOver::new().prefix(&names[0])).await.unwrap().is_complete());
    assert!(!runs(&Locks::new(new), &names[0], 0).await);
}

#[tokio::test(start_paused = true)]
async fn refused_access_fails_the_start() {
    let store = store();
    seed(&*store, "job", (0..=LISTED).map(entry)).await;
    store.script(Call::ReadRuns, [Disturbance::Pass, Disturbance::Deny]);
    let error = import(&store.locks(), "new").try_start().await.unwrap_err();
    assert!(error.kind() == ErrorKind::Denied && error.to_string().contains("further names"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn pruning_deletes_only_the_overflow_records_of_idle_jobs() {
    let store = store();
    let locks = store.locks();
    for name in ["busy", "job"] {
        seed(&*store, name, (0..LISTED + 20).map(entry)).await;
        assert!(runs(&locks, name, "new").await);
    }
    sleep(2 * HOUR).await;
    assert!(runs(&locks, "busy", "newer").await);

    // The first call is interrupted after it has deleted the job's own text.
    store.script(Call::ReplaceRuns, [Disturbance::Pass, Disturbance::Hang]);
    timeout(Duration::from_millis(100), locks.prune_runs(HOUR)).await.unwrap_err();
    assert_eq!(locks.prune_runs(HOUR).await.unwrap(), 0);
    assert!(stored_names(&*store).await.iter().all(|name| name.starts_with("busy")));
    assert!(runs(&locks, "job", 0).await && !runs(&locks, "busy", 0).await);
}

#[tokio::test(start_paused = true)]
async fn move_unites_the_ids_of_both_stores() {
    for is_carried_over in [false, true] {
        let stores = [MemoryStore::new(), MemoryStore::new()];
        // Each store has one full overflow record, one below it, and its own list.
        let ids: Vec<_> = ids_of_one_branch().take(2 * 2700).collect();
        for (store, ids) in stores.iter().zip(ids.chunks(2700)) {
            seed(store, "job", ids.iter().map(entry)).await;
            assert!(runs(&Locks::new(store.clone()), "job", format!("after {}", ids[0])).await);
        }
        let [old, new] = stores;
        let mut locks = moving_locks(Arc::new(old), Arc::new(new.clone())).build();
        if is_carried_over {
            assert!(locks.carry_over(CarryOver::new().prefix("job")).await.unwrap().is_complete());
            assert_eq!(locks.carry_over(CarryOver::new()).await.unwrap().copied, 0);
            locks = Locks::new(new);
        }
        assert!(runs(&locks, "job", "new").await);
        for position in [0, 1680, 2699, 2700, 4380, 5399] {
            assert!(!runs(&locks, "job", ids[position]).await, "{position}, carried over: {is_carried_over}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn move_keeps_what_each_store_has_run_since_the_last_copy_and_undoes_no_clearing() {
    let stores = [MemoryStore::new(), MemoryStore::new()];
    seed(&stores[0], "job", (1000..1005 + LISTED).map(entry)).await;
    let [old, new] = stores.clone().map(Locks::new);
    let [old_store, new_store] = stores;
    let both = moving_locks(Arc::new(old_store), Arc::new(new_store)).build();
    assert_eq!(pass(&both, 0..1).await, 1);
    assert!(old.clear_run("job", "1000").await.unwrap());
    assert!(both.carry_over(CarryOver::new()).await.unwrap().is_complete());
    assert!(!new.clear_run("job", "1000").await.unwrap());

    assert_eq!((pass(&old, 100..170).await, pass(&new, 200..270).await), (70, 70));
    assert!(both.carry_over(CarryOver::new()).await.unwrap().is_complete());
    for ids in [0..1, 100..170, 200..270, 1001..1020] {
        assert_eq!(pass(&new, ids.clone()).await, 0, "{ids:?}");
    }
}
