//! Callers take one lock with options that the seed draws, beside callers without any.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::Random;
use lock_core::kit::locked;
use lock_core::{Holder, Lock, LockGuard, Share, Space};
use tokio::time::sleep;

use super::workload::{Caller, Workload, begin_move, maybe_add_second_store, run_callers};
use crate::app::{App, Patience};
use crate::deployment::{Deployment, Side};
use crate::failure::{assert_safe_unless_stalled, assert_timely};
use crate::holds::{HELD_BACK, MinimumHolds};
use crate::hosts::Hosts;
use crate::rules::Demand;
use crate::scenario::HostPlan;
use crate::terms::Terms;
use crate::timeline::RarePath;

pub(super) const WORKLOAD: Workload = Workload {
    name: "options",
    weight: |scenario| if scenario.is_large { 0 } else { 3 },
    prepare: maybe_add_second_store,
    run: |hosts, random| Box::pin(run(hosts, random)),
    rare_paths: &[HELD_BACK, REACHED_LIMIT, REUSED_HOLDER, PASSED_HOLDER],
    runs_alone: true,
};

const REACHED_LIMIT: RarePath = RarePath::Named("a lease reached its maximum hold time");
const REUSED_HOLDER: RarePath = RarePath::Named("a caller supplied its holder");
const PASSED_HOLDER: RarePath = RarePath::Named("a caller passed its holder to another process");

const NAME: &str = "report";

struct Fleet {
    terms: Terms,
    supplies_holders: bool,
    /// True if a caller leaves its ID to any other after a successful release.
    passes_holders: bool,
    free_holders: Mutex<Vec<FreeHolder>>,
    holds: MinimumHolds,
}

struct FreeHolder {
    holder: Holder,
    last_process: usize,
}

async fn run(hosts: Arc<Hosts>, mut random: Random) {
    let world = &hosts.world;
    let scenario = &world.scenario;
    let mut terms = Terms::choose(scenario, &mut random);
    // After a lost reply, such a holder may have to wait for an expiry.
    let supplies_holders = scenario.single_fault.is_none() && random.one_in(2);
    let passes_holders = supplies_holders && !scenario.is_real() && random.one_in(2);
    // This can meet a stated limit of a quorum, which is recognised only on simulated members.
    if terms.hold_at_least.is_some() && !scenario.is_real() && random.one_in(2) {
        // A member that misses the release keeps the lease for one TTL, which hides the loss of a short hold.
        terms.hold_at_least = Some(scenario.ttl * 5 / 2);
    }
    world.timeline.note(None, format!("{terms:?}; holders are supplied: {supplies_holders}, passed: {passes_holders}"));
    let hold = terms.hold_at_least.unwrap_or_default();
    let mut delay = hold + terms.lock_delay;
    if scenario.observes_holds_twice() {
        delay += hold;
    }
    if terms.detects_abandonment {
        // The mark is removed before the release, and written after the grant.
        delay += 2 * scenario.step_time();
    }
    world.progress().allow_delay(NAME, delay);
    world.progress().note_mixed_options(NAME, Share::Lock);

    begin_move(&hosts, &mut random).await;
    let fleet = Arc::new(Fleet {
        terms,
        supplies_holders,
        passes_holders,
        free_holders: Mutex::default(),
        holds: MinimumHolds::default(),
    });
    run_callers(hosts.clone(), Random::new(random.next_u64()), 3, move |caller| fleet.clone().take_turns(caller)).await;

    if !hold.is_zero() {
        // A last caller outwaits the minimum hold, so that the name ends free.
        world.settle().await;
        let is_moving = scenario.second_store.is_some();
        let deployment =
            if is_moving { Deployment::Moving { to: Side::Second } } else { Deployment::Only(Side::First) };
        let app = hosts.connect(deployment, HostPlan::RELIABLE, &mut random).await;
        if let Some((held, tenure)) = app.acquire(NAME, Share::Lock, Patience::Unlimited).await {
            tenure.release(held.release()).await;
        }
        app.close().await;
    }
}

impl Fleet {
    async fn take_turns(self: Arc<Self>, mut caller: Caller) {
        let app = caller.app.clone();
        let scenario = &app.world.scenario;
        let has_options = !caller.random.one_in(4);
        let terms = if has_options { self.terms } else { Terms::default() };
        // All calls with one ID must have the same TTL, so only callers with the same options exchange their IDs.
        let passes_holder = self.passes_holders && has_options && self.reuses_holders(&app);
        let ttl = if passes_holder { scenario.ttl } else { scenario.ttl_of(app.process.id) };
        let mut supplied_holder = None;
        sleep(caller.random.duration_below(2 * scenario.pace)).await;
        while caller.next_round() {
            let mut lock = terms.apply(app.locks.lock(NAME), ttl);
            if self.reuses_holders(&app) {
                app.world.timeline.reach(REUSED_HOLDER);
                let holder = *supplied_holder
                    .get_or_insert_with(|| if passes_holder { self.take_holder(&app) } else { Holder::fresh() });
                app.reuse_holder(holder);
                lock = lock.as_holder(holder);
            }
            let is_released = self.take_turn(&app, lock, terms, &mut caller.random).await;
            if passes_holder && is_released {
                let holder = supplied_holder.take().unwrap();
                locked(&self.free_holders).push(FreeHolder { holder, last_process: app.process.id });
            }
        }
    }

    /// Takes an ID that another process has used, if one is free.
    fn take_holder(&self, app: &App) -> Holder {
        let mut free = locked(&self.free_holders);
        let Some(at) = free.iter().rposition(|free| free.last_process != app.process.id) else {
            return Holder::fresh();
        };
        app.world.timeline.reach(PASSED_HOLDER);
        free.remove(at).holder
    }

    fn reuses_holders(&self, app: &App) -> bool {
        self.supplies_holders && app.accepts_supplied_holders()
    }

    /// Returns true if it has acquired the lock, and its release has succeeded.
    async fn take_turn(&self, app: &App, lock: Lock, terms: Terms, random: &mut Random) -> bool {
        let world = &app.world;
        let scenario = &world.scenario;
        let patience = Patience::choose(scenario, random);
        let invoked = world.now();
        let mut waiting = app.begin_wait(&[NAME], Share::Lock, Demand::One, patience);
        waiting.writes_record = terms.detects_abandonment;
        waiting.reuses_holder = self.reuses_holders(app);
        let Some(guard) = waiting.run(patience.apply(lock, Lock::wait).acquire()).await else { return false };
        let granted = world.now();
        let mut tenure = app.tenure_with(&guard, invoked, terms);
        if guard.is_valid() {
            self.holds.check_grant(app, guard.holder(), invoked);
        }

        match terms.at_most {
            Some(limit) if terms.hold_at_least.is_none() && !terms.is_fixed && random.one_in(2) => {
                tenure.work(limit).await;
                check_release_at_limit(app, &guard, terms, invoked).await;
            }
            _ => {
                let longest = random.one_of(&[scenario.pace / 4, scenario.pace / 4, scenario.ttl * 3 / 2]);
                tenure.work(random.duration_below(longest)).await;
            }
        }
        let holder = guard.holder();
        let mut is_released = false;
        let release = async {
            guard.release().await?;
            is_released = true;
            if let Some(hold) = terms.hold_at_least {
                self.holds.confirm(app, holder, granted, hold);
            }
            Ok(())
        };
        tenure.release(release).await;
        is_released
    }
}

/// Checks that a lease which has just reached its maximum hold time stays for its lock delay, and is then released,
/// although its guard still exists.
async fn check_release_at_limit(app: &App, guard: &LockGuard, terms: Terms, invoked: Duration) {
    let world = &app.world;
    let id = app.process.id;
    let is_excused = || world.safety().is_broken(guard.holder()) || !world.is_healthy_since(&app.process, invoked);
    world.timeline.reach(REACHED_LIMIT);
    if !terms.lock_delay.is_zero() {
        sleep(terms.lock_delay / 2).await;
        assert_safe_unless_stalled!(
            is_stored(app, guard).await || is_excused(),
            "p{id} released {NAME} during its lock delay"
        );
    }
    sleep(terms.lock_delay / 2 + world.scenario.step_time()).await;
    assert_timely!(!is_stored(app, guard).await || is_excused(), "p{id} kept {NAME} beyond its maximum hold time");
}

async fn is_stored(app: &App, guard: &LockGuard) -> bool {
    let leases = app.world.servers(Side::First).leases(guard.name(), Space::Locks, guard.holder()).await;
    leases.is_ok_and(|leases| leases.iter().flatten().count() > leases.len() / 2)
}
