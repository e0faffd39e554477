//! More IDs than a name has records, in paused time.

use std::ops::Range;

use lock_core::testing::{Call, Disturbance, Random};
use lock_core::{CarryOver, ErrorKind, Guard, Job, Locks, MemoryDriver, Registry, RunOutcome, Start};
use serde_json::Value;
use tokio::time::{Instant, sleep};
use tracing::Level;

use crate::events::logged;
use crate::fixture::SECOND;
use crate::jobs::helpers::{HOUR, hourly, rewrite, start, store, stored, succeed};
use crate::jobs::steering::skip;

/// The number of IDs that a job lists in its own text.
pub(crate) const LISTED: usize = 1000;

pub(crate) fn import<G: Guard>(locks: &Locks<G>, id: impl ToString) -> Job<G> {
    locks.lock("job").once_for(id.to_string())
}

/// Starts each ID, and returns how many ran.
pub(crate) async fn pass<G: Guard>(locks: &Locks<G>, ids: Range<usize>) -> usize {
    let mut count = 0;
    for id in ids {
        if let Start::Started(run) = import(locks, id).start().await.unwrap() {
            run.succeed().await.unwrap();
            count += 1;
        }
    }
    count
}

/// An ID that has run, in the reference model.
struct Ran {
    id: usize,
    attempt: u32,
    outcome: RunOutcome,
}

/// Compares the product with a plain list of everything that has run, the latest last.
fn check_history(seed: u64, id_count: usize) {
    let log = logged(Level::WARN, async {
        let mut random = Random::new(seed);
        let store = store();
        let locks = store.locks();
        let mut history: Vec<Ran> = Vec::new();
        for id in 0..id_count {
            let outcome = end_at_random(import(&locks, id), 1, &mut random).await;
            history.push(Ran { id, attempt: 1, outcome });
            if random.one_in(40) {
                sleep(HOUR).await;
                succeed(hourly(&store)).await;
            }
            if !random.one_in(4) {
                continue;
            }
            let any = random.below(history.len() as u64) as usize;
            let position = random.one_of(&[0, any]);
            let Ran { id, mut attempt, outcome } = history[position];
            let seen = skip(import(&locks, id)).await;
            // A start cannot tell from a record that its run was abandoned.
            let seen_outcome = if seen.outcome == RunOutcome::Running { RunOutcome::Abandoned } else { seen.outcome };
            assert_eq!((seen.attempt, seen_outcome), (attempt, outcome), "seed {seed}, ID {id}");

            let retry = import(&locks, id).max_attempts(2);
            if random.one_in(5) {
                assert!(locks.clear_run("job", &id.to_string()).await.unwrap(), "seed {seed}, ID {id}");
                attempt = 0;
            } else if outcome == RunOutcome::Succeeded || attempt == 2 {
                assert_eq!(skip(retry).await.attempt, attempt, "seed {seed}, ID {id}");
                continue;
            }
            let outcome = end_at_random(retry, attempt + 1, &mut random).await;
            history.remove(position);
            history.push(Ran { id, attempt: attempt + 1, outcome });
        }
    });
    assert_eq!(log, "", "seed {seed}");
}

async fn end_at_random<G: Guard>(job: Job<G>, attempt: u32, random: &mut Random) -> RunOutcome {
    let Start::Started(run) = job.start().await.unwrap() else { panic!("{job:?} was skipped") };
    assert_eq!(run.attempt(), attempt, "{run:?}");
    let outcome =
        random.one_of(&[RunOutcome::Succeeded, RunOutcome::Succeeded, RunOutcome::Failed, RunOutcome::Abandoned]);
    match outcome {
        RunOutcome::Succeeded => run.succeed().await.unwrap(),
        RunOutcome::Failed => run.fail("broken").await.unwrap(),
        _ => drop(run),
    }
    outcome
}

#[test]
fn all_ids_behave_like_their_records() {
    check_history(0, LISTED + 200);
}

#[test]
#[ignore = "full tier"]
fn all_ids_behave_like_their_records_in_long_histories() {
    for seed in 1..5 {
        check_history(seed, 5 * LISTED);
    }
}

#[tokio::test(start_paused = true)]
async fn remembered_failure_keeps_its_retry_delay_and_survives_a_cancelled_retry() {
    for reply in [Disturbance::Fail, Disturbance::LoseReply] {
        let store = store();
        let locks = store.locks();
        let failed_at = Instant::now();
        // The later failures keep their records, so that the first has only its digest.
        for id in ["old", "a", "b", "c", "d"] {
            start(import(&locks, id)).await.fail("broken").await.unwrap();
        }
        pass(&locks, 0..70).await;

        store.script(Call::ReplaceRuns, [reply]);
        let retry = start(import(&locks, "old").retry_delay(HOUR)).await;
        assert!(failed_at.elapsed() >= HOUR && retry.attempt() == 2, "{retry:?} after {:?}", failed_at.elapsed());
        retry.cancel().await.unwrap();
        let seen = skip(import(&locks, "old")).await;
        assert_eq!((seen.attempt, seen.outcome), (1, RunOutcome::Failed));
        assert!(locks.runs("job").await.unwrap().iter().all(|run| run.period != "old"));
    }
}

#[tokio::test(start_paused = true)]
async fn retiring_ends_an_alert_and_only_pruning_forgets() {
    let store = store();
    let locks = store.locks();
    pass(&locks, 0..70).await;
    start(import(&locks, "bad")).await.fail("broken").await.unwrap();
    store.script(Call::ReplaceRuns, [Disturbance::FailApplied]);
    assert!(locks.retire_job("job", None).await.unwrap());
    assert!(!locks.retire_job("job", None).await.unwrap());
    assert!(locks.jobs().await.unwrap().is_empty() && locks.job_health("job", None).await.unwrap().is_empty());
    assert_eq!(pass(&locks, 0..70).await, 0);
    assert_eq!(skip(import(&locks, "bad")).await.outcome, RunOutcome::Failed);

    sleep(HOUR).await;
    assert_eq!(locks.prune_runs(2 * HOUR).await.unwrap(), 0);
    assert_eq!(locks.prune_runs(SECOND).await.unwrap(), 1);
    assert!(stored(&store).await.is_none());
}

#[tokio::test(start_paused = true)]
async fn run_keeps_its_outcome_if_its_job_is_retired_meanwhile() {
    let locks = store().locks();
    let run = start(import(&locks, "finished")).await;
    assert!(locks.retire_job("job", None).await.unwrap());
    run.succeed().await.unwrap();
    assert_eq!(skip(import(&locks, "finished").retry()).await.outcome, RunOutcome::Succeeded);

    let run = start(import(&locks, "cancelled")).await;
    assert!(locks.retire_job("job", None).await.unwrap());
    run.cancel().await.unwrap();
    succeed(import(&locks, "cancelled")).await;
}

#[tokio::test(start_paused = true)]
async fn digests_are_stored_only_for_ids_and_damage_is_an_error() {
    let store = store();
    let locks = store.locks();
    for _ in 0..70 {
        succeed(hourly(&store)).await;
        sleep(HOUR).await;
    }
    assert!(!stored(&store).await.unwrap().text.contains("skipped"));

    succeed(import(&locks, "a")).await;
    pass(&locks, 0..40).await;
    let damage = |text: &mut Value| {
        let reason = &mut text["runs"][0]["reason"];
        assert!(reason.as_str().unwrap().starts_with("0;;af63dc4c8601ec8c "), "{reason}");
        *reason = "0;;af63dc4c8601ec8c:1:é".into();
    };
    rewrite(&store, damage).await;
    assert_eq!(import(&locks, "a").start().await.unwrap_err().kind(), ErrorKind::Protocol);
}

#[tokio::test(start_paused = true)]
async fn digests_are_read_from_the_separate_list_of_skipped_runs() {
    let store = store();
    let locks = store.locks();
    pass(&locks, 0..70).await;
    // This is where version 0.1.9 stores them.
    let separate = |text: &mut Value| {
        let carrier = text["runs"].as_array_mut().unwrap().remove(0);
        assert_eq!(carrier["period"], "(earlier IDs)");
        text["skipped"] = serde_json::json!([[0, carrier]]);
    };
    rewrite(&store, separate).await;
    assert_eq!(pass(&locks, 0..71).await, 1);
    assert_eq!(pass(&locks, 0..71).await, 0);
}

#[tokio::test(start_paused = true)]
async fn move_copies_the_digests_and_undoes_no_deletion() {
    for deployment in 0..3 {
        let registry = Registry::new().with(MemoryDriver);
        let old_url = format!("memory:many-ids-{deployment}-old");
        let new_url = format!("memory:many-ids-{deployment}-new");
        let old = registry.connect(&old_url).await.unwrap();
        let both = registry.connect(&new_url).move_from(&old_url).await.unwrap();
        let new = registry.connect(&new_url).await.unwrap();
        let operator = [&old, &both, &new][deployment];
        pass(&old, 0..70).await;
        assert_eq!(pass(&both, 0..75).await, 5);
        assert_eq!(pass(operator, 70..80).await, 5);

        assert!(operator.clear_run("job", "0").await.unwrap());
        assert!(both.carry_over(CarryOver::new()).await.unwrap().is_complete());
        for locks in [&old, &new] {
            assert_eq!(pass(locks, 1..80).await, 0, "deployment {deployment}");
            assert!(!locks.clear_run("job", "0").await.unwrap(), "deployment {deployment}");
        }

        assert!(operator.retire_job("job", None).await.unwrap());
        assert_eq!(pass(&both, 0..80).await, 1, "deployment {deployment}");
    }
}

#[test]
fn run_that_cannot_find_its_record_warns() {
    let log = logged(Level::WARN, async {
        let store = store();
        let cancelled = start(import(&store.locks(), "cancelled")).await;
        store.script(Call::ReplaceRuns, [Disturbance::FailApplied]);
        cancelled.cancel().await.unwrap();

        let run = start(import(&store.locks(), "cleared")).await;
        assert!(store.locks().clear_run("job", "cleared").await.unwrap());
        run.succeed().await.unwrap();
    });
    let warnings: Vec<_> = log.lines().filter(|line| line.contains("could not find its record")).collect();
    assert!(warnings.len() == 1 && warnings[0].contains("\"cleared\""), "{log}");
}
