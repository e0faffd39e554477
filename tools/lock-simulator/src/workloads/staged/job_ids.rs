//! A job has more IDs than its own text can list. New ones run through glitches and a move, and no old one runs again.

use lock_core::kit::fnv1a;
use lock_core::{Holder, LockName, Locks, RunStore as _, Start};
use serde_json::json;

use super::request::NAME;
use super::stage::{STAGED, Stage};
use crate::deployment::Side;
use crate::failure::{assert_progress, assert_progress_eq, assert_safe};
use crate::faults::Symptom;
use crate::workloads::workload::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    name: "job_ids",
    // The first IDs are written straight into the memory store, because running them would take too long.
    weight: |scenario| {
        let is_in_memory = scenario.real.is_none() && !scenario.store.is_cas();
        usize::from(!scenario.is_large && is_in_memory && scenario.has_run_records())
    },
    run: |hosts, random| Box::pin(Stage::run(hosts, random, run)),
    ..STAGED
};

/// The number of IDs that a job's own text lists.
const LISTED: usize = 1000;
/// The oldest IDs, which the first start moves to overflow records.
const EXCESS: usize = 3;

async fn store_earlier_ids(stage: &Stage) {
    let digests: Vec<_> = (0..LISTED + EXCESS).map(|id| format!("{:016x}", fnv1a(id.to_string().bytes()))).collect();
    let text = json!({"format": 1, "runs": [{
        "period": "(earlier IDs)", "attempt": 1, "holder": Holder::from_u128(0), "host": "", "pid": 0,
        "outcome": "skipped", "reason": format!("0;;{}", digests.join(" ")), "started_ms": 0,
    }]});
    let store = &stage.world.servers(Side::First).memory_stores()[0];
    let name = LockName::new(NAME).unwrap();
    assert!(store.replace_runs(&name, None, None, Some(&text.to_string())).await.unwrap());
}

async fn check_skipped(locks: &Locks, id: usize) {
    let start = locks.lock(NAME).once_for(id.to_string()).start().await.unwrap();
    assert_safe!(matches!(start, Start::Skipped(_)), "the finished ID {id} ran again");
}

async fn run(mut stage: Stage) {
    store_earlier_ids(&stage).await;
    for id in ["a", "b"] {
        let job = stage.caller.locks.lock(NAME).once_for(id);
        let symptoms = [Symptom::Refused, Symptom::BrokenConnections];
        let start = stage.with_glitches(&symptoms, job.start()).await.unwrap();
        assert_progress!(matches!(start, Start::Started(_)), "the new ID {id} was skipped");
        if let Start::Started(run) = start {
            // The outcome must be recorded even if the release is not confirmed.
            let _ = run.succeed().await;
        }
        for id in 0..=EXCESS {
            check_skipped(&stage.rival.locks, id).await;
        }
    }
    assert_progress_eq!(stage.rival.locks.jobs().await.unwrap().len(), 1, "the number of listed jobs");
}
