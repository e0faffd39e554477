//! Holders end their work in every way. Each must be told exactly which earlier one has left its work unfinished.
//!
//! `any_of` may leave a needless mark on a name that it did not return.

use std::panic::resume_unwind;

use lock_core::{Holder, Lock};

use super::request::{NAME, Primitive};
use super::stage::{STAGED, Stage, within};
use crate::failure::assert_progress_eq;
use crate::timeline::RarePath;
use crate::workloads::workload::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    name: "marks",
    weight: |scenario| usize::from(!scenario.is_large && scenario.is_ordered()),
    run: |hosts, random| Box::pin(Stage::run(hosts, random, run)),
    rare_paths: &[RESTORED],
    ..STAGED
};

const RESTORED: RarePath = RarePath::Named("a failed repair kept the earlier mark");

#[derive(Clone, Copy, PartialEq)]
enum End {
    Release,
    Drop,
    MarkAbandoned,
    /// The work has failed, so its minimum hold is waived.
    Waive,
    Panic,
}

async fn run(mut stage: Stage) {
    let mut unfinished = None;
    for _ in 0..6 {
        let end = stage.random.one_of(&[End::Release, End::Drop, End::MarkAbandoned, End::Waive, End::Panic]);
        let mut lock = stage.either().locks.lock(NAME).detect_abandonment();
        if end == End::Panic {
            unfinished = Some(panic_under(lock).await);
            continue;
        }
        if end == End::Waive {
            lock = lock.hold_at_least(stage.scenario.ttl);
        }
        let limit = stage.call_time() + stage.scenario.handover_time();
        let guard = within(limit, "acquiring a released lock", lock.acquire()).await.unwrap();
        assert_progress_eq!(
            guard.abandoned_by().and_then(|by| by.holder),
            unfinished,
            "the holder that did not finish"
        );
        match end {
            End::MarkAbandoned => {
                guard.mark_abandoned();
                unfinished = Some(guard.holder());
            }
            End::Drop => unfinished = Some(guard.holder()),
            End::Waive => {
                guard.waive_hold();
                if unfinished.is_some() {
                    stage.world.timeline.reach(RESTORED);
                }
            }
            _ => unfinished = None,
        }
        if end != End::Drop {
            guard.release().await.unwrap();
        }
    }
    stage.check_nothing_is_left(Primitive::Lock).await;
}

/// Runs work that panics, and returns its holder.
async fn panic_under(lock: Lock) -> Holder {
    // Unlike `panic!`, this does not call the hook that fails the run.
    let run = lock.run_owned(|guard| async move { resume_unwind(Box::new(guard.holder())) });
    let ended: Result<lock_core::Result<()>, _> = tokio::spawn(run).await;
    *ended.expect_err("a panic did not reach the caller").into_panic().downcast::<Holder>().unwrap()
}
