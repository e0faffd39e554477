//! A lease outlives its guard, and another process lists, extends, resumes or releases it.

use std::time::Duration;

use lock_core::{ErrorKind, Holder, LockName, Share, Space};
use tokio::time::sleep;

use super::request::{NAME, Primitive};
use super::stage::{STAGED, Stage};
use crate::failure::{assert_progress_eq, assert_safe, assert_safe_eq};
use crate::faults::Symptom;
use crate::timeline::RarePath;
use crate::workloads::workload::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    name: "detached",
    run: |hosts, random| Box::pin(Stage::run(hosts, random, run)),
    rare_paths: &[EXTENDED, RESUMED],
    ..STAGED
};

const EXTENDED: RarePath = RarePath::Named("a detached lease was extended");
const RESUMED: RarePath = RarePath::Named("a detached lease was resumed");

async fn run(mut stage: Stage) {
    let ttl = stage.scenario.ttl;
    let locks = stage.caller.locks.clone();
    let guard = stage.rival.locks.lock(NAME).fixed().acquire().await.unwrap();
    let token = guard.token_if_any().cloned();
    let holder = guard.detach().unwrap();
    sleep(ttl / 4).await;
    check_listings(&stage, Some(holder)).await;
    let foreign = locks.release_holder(NAME, Holder::fresh()).await;
    assert_progress_eq!(
        foreign.map_err(|error| error.kind()),
        Err(ErrorKind::Lost),
        "the release of an unknown holder"
    );

    let can_extend = !stage.world.sides().iter().any(|&side| stage.world.servers(side).kind.has_sessions());
    if can_extend {
        let end = stage.world.now() + ttl * 3 / 2;
        // The second call must not shorten the lease.
        for time in [ttl * 3 / 2, ttl / 4] {
            locks.extend_holder(NAME, holder, time).await.unwrap();
            check_lasts_until(&stage, holder, end).await;
        }
        stage.world.timeline.reach(EXTENDED);
    }

    if stage.caller.accepts_supplied_holders() && stage.random.one_in(3) {
        let resumed = locks.lock(NAME).as_holder(holder).try_acquire().await.unwrap().expect("a resume was refused");
        stage.caller.audit(&resumed, Share::Lock);
        assert_safe_eq!(resumed.token_if_any(), token.as_ref(), "the token of a resumed lease");
        resumed.release().await.unwrap();
        stage.world.timeline.reach(RESUMED);
    } else {
        let released = stage.with_glitches(Symptom::OUTAGES, locks.release_holder(NAME, holder)).await;
        released.expect("the release of a detached lease was not retried");
    }
    stage.let_calls_settle().await;
    check_listings(&stage, None).await;
    if can_extend {
        let extended = locks.extend_holder(NAME, holder, ttl).await;
        assert_safe_eq!(extended.map_err(|error| error.kind()), Err(ErrorKind::Lost), "extending a released lease");
    }
    stage.take_over(NAME, Primitive::Lock).await;
    // A minority of a quorum may have missed the release.
    stage.allow(2 * ttl);
}

async fn check_listings(stage: &Stage, expected: Option<Holder>) {
    let locks = &stage.caller.locks;
    for listing in [locks.list(None, 10).await.unwrap(), locks.list_all().await.unwrap().locks] {
        let holders: Vec<_> = listing.iter().flat_map(|(_, holders)| holders).filter_map(|by| by.holder).collect();
        assert_progress_eq!(holders, expected.as_slice(), "the listed holders");
    }
}

async fn check_lasts_until(stage: &Stage, holder: Holder, end: Duration) {
    let world = &stage.world;
    let needed = end - world.now() - world.tolerance();
    for &side in world.sides() {
        let leases = world.servers(side).leases(&LockName::new(NAME).unwrap(), Space::Locks, holder).await.unwrap();
        let lasting = leases.iter().flatten().filter(|lease| lease.remaining >= Some(needed)).count();
        assert_safe!(lasting > leases.len() / 2, "a lease should last for {needed:?}, but {side:?} has {leases:?}");
    }
}
