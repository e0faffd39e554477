//! [`Contender`]: one caller of a race, which takes turn after turn.

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::Random;
use lock_conformance::contention::Held;
use lock_core::kit::locked;
use lock_core::{Holder, Offer, Result, Share};
use tokio::time::{sleep, timeout};

use super::race::{Feature, Race};
use crate::app::App;
use crate::audit::{Audit, Expectation};
use crate::timeline::RarePath;

pub(super) const CONVERTED: RarePath = RarePath::Named("a contender upgraded its guard");
pub(super) const MIGRATED: RarePath = RarePath::Named("a supplied holder went to another process");
pub(super) const TOOK_SET: RarePath = RarePath::Named("a contender took a set");

const NAME: &str = "job";
/// A set waits for [`NAME`] with and without holding another lock.
const SETS: &[[&str; 2]] = &[["import", NAME], [NAME, "report"]];

/// The pause after a failed call, which may have taken no time at all.
const RETRY_DELAY: Duration = Duration::from_millis(20);

pub(super) struct Contender {
    race: Arc<Race>,
    app: App,
    random: Random,
    supplied_holder: Option<Holder>,
}

impl Contender {
    pub(super) fn new(race: Arc<Race>, app: App, random: Random) -> Contender {
        let supplied_holder = race.has(Feature::SuppliedHolder).then(Holder::fresh);
        Contender { race, app, random, supplied_holder }
    }

    pub(super) async fn run(mut self) {
        loop {
            if self.random.one_in(2) {
                sleep(self.time() / 4).await;
            }
            if self.uses(Feature::Sets) {
                self.take_set().await;
            } else if self.race.has(Feature::Readers) && self.offers(Offer::Read) {
                self.take_share().await;
            } else {
                self.take_lock().await;
            }
        }
    }

    async fn take_lock(&mut self) {
        let ttl = self.app.world.scenario.ttl;
        let mut lock = self.app.locks.lock(NAME);
        if let Some(holder) = self.supplied_holder {
            self.app.reuse_holder(holder);
            // All calls with one ID must have the same TTL, but each handle has its own.
            lock = lock.as_holder(holder).ttl(ttl);
        }
        let hold = self.uses(Feature::MinimumHold).then(|| ttl * 3 / 2);
        if let Some(hold) = hold {
            lock = lock.hold_at_least(hold);
        }
        if self.uses(Feature::Fixed) {
            lock = lock.fixed();
        }

        let invoked = self.app.world.now();
        let Some(guard) = self.wait(format!("a lock with the hold {hold:?}"), lock.acquire()).await else { return };
        let granted = self.app.world.now();
        let holder = guard.holder();
        let held = Held::Lock(guard);
        self.begin_lease(&held, Share::Lock, invoked);
        for _ in 0..self.steps() {
            self.work(&held).await;
        }
        if !self.release(held.release()).await {
            return;
        }

        if let Some(hold) = hold {
            self.race.holds.confirm(&self.app, holder, granted, hold);
        }
        if self.uses(Feature::Migrates) {
            let next = self.race.any_app(&mut self.random).clone();
            if next.process.id != self.app.process.id {
                next.world.timeline.reach(MIGRATED);
            }
            self.app = next;
        }
    }

    async fn take_share(&mut self) {
        let lock = self.app.locks.rw_lock(NAME);
        let share = self.random.one_of(&[Share::Read, Share::Read, Share::Write]);
        let acquire = async {
            if share == Share::Read { lock.read().await.map(Held::Read) } else { lock.write().await.map(Held::Lock) }
        };
        let invoked = self.app.world.now();
        let Some(mut held) = self.wait(format!("the share {share:?}"), acquire).await else { return };
        let audit = self.begin_lease(&held, share, invoked);
        let can_convert = self.offers(Offer::Upgrade) && self.offers(Offer::Downgrade);
        // A late conversion matters only if its lease is converted again.
        let steps = if can_convert { 2 * self.steps() } else { self.steps() };
        for _ in 0..steps {
            self.work(&held).await;
            if can_convert {
                let Ok(converted) = self.convert(held, &audit).await else { return };
                held = converted;
            }
        }
        self.release(held.release()).await;
    }

    async fn take_set(&mut self) {
        let names = self.random.one_of(SETS);
        let acquire = self.app.locks.all(names).acquire();
        let invoked = self.app.world.now();
        let Some(set) = self.wait(format!("the set {names:?}"), acquire).await else { return };
        self.app.world.timeline.reach(TOOK_SET);
        let guards: Vec<_> = set.into_guards().into_iter().map(Held::Lock).collect();
        for held in &guards {
            self.begin_lease(held, Share::Lock, invoked);
        }
        for held in guards {
            self.work(&held).await;
            self.release(held.release()).await;
        }
    }

    /// Returns `None` if the call fails, or the contender gives up.
    async fn wait<T>(&mut self, what: String, acquire: impl Future<Output = Result<T>>) -> Option<T> {
        self.app.process.note(format!("waits for {what}"));
        let result =
            if self.uses(Feature::GivesUp) { timeout(self.time(), acquire).await.ok() } else { Some(acquire.await) };
        if let Some(Ok(guard)) = result {
            return Some(guard);
        }
        self.app.process.note("stops waiting");
        sleep(RETRY_DELAY).await;
        None
    }

    /// Shows a new guard to the rules.
    fn begin_lease(&self, held: &Held, share: Share, invoked: Duration) -> Arc<Audit> {
        self.check_token(held, share);
        if held.is_valid() && held.name().as_str() == NAME {
            self.race.holds.check_grant(&self.app, held.holder(), invoked);
        }
        let expected = Expectation { token: Some(held.token().number()), ..Expectation::default() };
        Audit::start(&self.app.world, &self.app.process, held, share, expected)
    }

    fn check_token(&self, held: &Held, share: Share) {
        let name = held.name();
        let holder = held.holder();
        let token = held.token();
        self.app.process.note(format!("holds {name} as {share:?} with token {}, holder {holder}", token.number()));
        if self.app.world.safety().is_entitled(held) {
            locked(&self.race.tokens).check_grant(name, &token, holder, share);
        }
    }

    /// Keeps the lease for a while.
    async fn work(&mut self, held: &Held) {
        if self.race.has(Feature::RenewsByHand) && !self.random.one_in(4) {
            // The audit checks the deadline, whatever the result.
            let _ = held.renew().await;
        }
        let _ = timeout(self.time(), held.lost()).await;
    }

    /// Downgrades a writer, or tries to upgrade a reader.
    async fn convert(&self, held: Held, audit: &Audit) -> Result<Held> {
        match held {
            Held::Lock(writer) => {
                self.app.process.note("downgrades");
                audit.note_share(Share::Read);
                writer.downgrade().await.map(Held::Read)
            }
            Held::Read(reader) => {
                self.app.process.note("tries to upgrade");
                let writer = match reader.try_upgrade().await? {
                    Ok(writer) => Held::Lock(writer),
                    Err(reader) => return Ok(Held::Read(reader)),
                };
                self.app.world.timeline.reach(CONVERTED);
                self.check_token(&writer, Share::Write);
                audit.note_share(Share::Write);
                Ok(writer)
            }
            Held::Permit(_) => unreachable!("a race has no permits"),
        }
    }

    /// Awaits the release, or drops it together with its guard. Returns true if it has succeeded.
    async fn release(&mut self, release: impl Future<Output = Result<()>>) -> bool {
        self.race.count_lease();
        if self.random.one_in(4) {
            self.app.process.note("drops its guard");
            return false;
        }
        self.app.process.note("releases");
        let is_released = release.await.is_ok();
        self.app.process.note(if is_released { "has released" } else { "failed to release" });
        is_released
    }

    /// True half of the time, if the race has this feature.
    fn uses(&mut self, feature: Feature) -> bool {
        self.race.has(feature) && self.random.one_in(2)
    }

    fn offers(&self, offer: Offer) -> bool {
        self.app.locks.guarantees().offers.contains(offer.into())
    }

    fn time(&mut self) -> Duration {
        self.race.time(&mut self.random)
    }

    /// Draws the number of steps of work under one lease.
    fn steps(&mut self) -> u64 {
        1 + self.random.below(3)
    }
}
