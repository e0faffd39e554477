//! A scripted case for the rule of progress, which random seeds reach too rarely.
//!
//! A process dies while it holds a semaphore's gate, on a store that expires nothing. A grant that does not pass the
//! gate leaves that holder in place, so a later call must still outwait it. That ends once a call for more than half of
//! the permits has been served, because such a call must pass the gate.

use std::sync::Arc;

use libtest_mimic::Failed;
use lock_conformance::Random;
use lock_core::LockName;
use tokio::runtime::Runtime;
use tokio::time::sleep;

use super::{Demand, Progress, Wait};
use crate::failure::{self, Failure};
use crate::scenario::{Scenario, permit_of};
use crate::timeline::Timeline;

pub(crate) fn check_that_gate_is_outwaited_once(runtime: &Runtime) -> Result<(), Failed> {
    let mut scenarios = (0..).map(|seed| Scenario::choose(None, &mut Random::new(seed)));
    let scenario = scenarios.find(|scenario| scenario.store.expires_lazily() && scenario.has_faults());
    let scenario = &Arc::new(scenario.unwrap());

    // Of four permits, two can be taken without the gate, but three cannot.
    let outwaits_gate = [(&[][..], 3), (&[2], 3), (&[2], 2)];
    for (served, count) in outwaits_gate {
        if let Some(failure) = judge_slow_call(runtime, scenario, served, count) {
            return Err(format!("a call for {count} after {served:?} broke the rule: {}", failure.message).into());
        }
    }
    let has_no_excuse = [(&[3][..], 3), (&[], 1)];
    for (served, count) in has_no_excuse {
        let failure = judge_slow_call(runtime, scenario, served, count);
        if !failure.is_some_and(|failure| failure.message.contains("has had room")) {
            return Err(format!("a slow call for {count} after {served:?} did not break the rule").into());
        }
    }
    Ok(())
}

/// After the faults, serves an exclusive wait and calls for the `served` numbers of permits. Then lets a call for
/// `count` permits wait a TTL longer than a handover may take.
fn judge_slow_call(runtime: &Runtime, scenario: &Arc<Scenario>, served: &[u32], count: u32) -> Option<Failure> {
    failure::capture(runtime, async {
        let timeline = Arc::new(Timeline::starting_now(false));
        let mut progress = Progress::new(scenario.clone(), timeline.clone());
        sleep(scenario.settled_at()).await;
        let wait_for = |size, demand| Wait {
            // The waits do not overlap.
            id: 0,
            process: 0,
            uses_every_store: true,
            round_trip: scenario.slowest_round_trip(),
            names: vec![LockName::new("cores").unwrap()],
            share: permit_of(size),
            demand,
            start: timeline.now(),
        };

        let mut earlier = vec![wait_for(1, Demand::One)];
        earlier.extend(served.iter().map(|&count| wait_for(4, Demand::Permits(count))));
        for wait in &earlier {
            progress.begin_wait(wait);
            progress.end_wait(wait, true);
        }

        let slow = wait_for(4, Demand::Permits(count));
        progress.begin_wait(&slow);
        sleep(slow.steps() * scenario.handover_time() + scenario.ttl).await;
        progress.check_end(&slow, true);
    })
}
