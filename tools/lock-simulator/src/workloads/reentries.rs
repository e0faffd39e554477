//! Work re-enters its lock in a random tree of calls, which are joined, cancelled or moved to other tasks.
//!
//! The common rules show that valid leases do not overlap. This adds that inner work makes steps only under such a
//! lease, inside running work, and not beside a conflicting re-entry.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use lock_conformance::Random;
use lock_core::kit::locked;
use lock_core::{ErrorKind, MaybeRan, Result, Share, Validity};
use tokio::time::{sleep, timeout};

use super::workload::{Caller, Workload, run_callers};
use crate::app::{App, Patience};
use crate::failure::{assert_safe, assert_safe_eq, miss};
use crate::rules::Demand;
use crate::timeline::RarePath;

pub(super) const WORKLOAD: Workload = Workload {
    name: "reentries",
    // A re-entry asks the store nothing, so a real store would add no case.
    weight: |scenario| if scenario.is_large || scenario.is_real() { 0 } else { 2 },
    run: |hosts, random| Box::pin(run_callers(hosts, random, 4, take_turns)),
    rare_paths: &[SHARED_TURN, NO_TURN, OUTLIVED],
    ..Workload::DEFAULT
};

const SHARED_TURN: RarePath = RarePath::Named("two re-entries read together");
const NO_TURN: RarePath = RarePath::Named("a re-entry got no turn");
const OUTLIVED: RarePath = RarePath::Named("a re-entry outlived the enclosing work");

const NAME: &str = "basket";
const MAX_DEPTH: u32 = 3;

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// What really runs, recorded apart from the product's levels.
struct Work {
    app: App,
    lease: Validity,
    share: Share,
    depth: u32,
    enclosing: Option<Arc<Work>>,
    has_ended: AtomicBool,
    /// The modes of its direct re-entries that are running.
    inner: Mutex<Vec<Share>>,
}

/// Records the end of the work when it is dropped.
struct Running(Arc<Work>);

async fn take_turns(mut caller: Caller) {
    let app = caller.app.clone();
    let lock = app.locks.lock(NAME).reentrant();
    while caller.next_round() {
        let invoked = app.world.now();
        let time = caller.random.duration_below(2 * app.world.scenario.pace);
        let random = Random::new(caller.random.next_u64());
        let mut waiting = Some(app.begin_wait(&[NAME], Share::Lock, Demand::One, Patience::Unlimited));
        let call = lock.run(async |guard| {
            waiting.take().unwrap().succeed();
            let mut tenure = app.tenure(guard, invoked);
            let running = Running::begin(&app, guard, Share::Write, None);
            let _ = tokio::join!(tenure.work(time), timeout(time, running.0.reenter_twice(random)));
        });
        let Err(error) = call.await else { continue };
        // The lease may also be lost between its grant and the start of the work.
        if error.kind() != ErrorKind::Lost {
            waiting.expect("only a loss fails work that has begun").fail(&error).await;
        }
    }
}

impl Work {
    fn may_continue(&self) -> bool {
        let is_running = self.lease.is_valid() && !self.has_ended.load(Ordering::Relaxed);
        is_running && self.enclosing.as_ref().is_none_or(|enclosing| enclosing.may_continue())
    }

    fn short_time(&self, random: &mut Random) -> Duration {
        random.duration_below(self.app.world.scenario.pace / 4)
    }

    fn reenter_twice(self: &Arc<Self>, mut random: Random) -> Task {
        let first = self.clone().drive_reentry(Random::new(random.next_u64()));
        let second = self.clone().drive_reentry(random);
        Box::pin(async move {
            tokio::join!(first, second);
        })
    }

    /// Awaits a re-entry, cancels it, or moves it to another task after its first poll.
    async fn drive_reentry(self: Arc<Self>, mut random: Random) {
        let mut call = Box::pin(self.clone().reenter(Random::new(random.next_u64())));
        match random.below(5) {
            0 => {
                let _ = timeout(self.short_time(&mut random), call).await;
            }
            1 => {
                let first_poll = poll_fn(|context| Poll::Ready(call.as_mut().poll(context))).await;
                if first_poll.is_pending() {
                    self.app.process.spawn(call);
                }
            }
            _ => call.await,
        }
    }

    async fn reenter(self: Arc<Self>, mut random: Random) {
        let share = random.one_of(&[Share::Read, Share::Write, self.share]);
        let is_allowed = share == Share::Read || self.share == Share::Write;
        let limit = self.short_time(&mut random) * random.one_of(&[1, 100]);
        let world = &self.app.world;
        let invoked = world.now();
        match self.call(share, limit, random).await {
            Ok(MaybeRan::Ran(())) => assert_safe!(is_allowed, "a reader re-entered as a writer"),
            Ok(MaybeRan::Skipped) => world.timeline.reach(NO_TURN),
            Err(error) => match error.kind() {
                ErrorKind::InvalidConfig if !is_allowed => {}
                ErrorKind::Lost if !self.may_continue() => world.timeline.reach(OUTLIVED),
                // A fast clock ends a wait early.
                ErrorKind::Contended if world.now() + 3 * world.max_drift() >= invoked + limit => {}
                _ => miss(format!("a re-entry of p{} failed without a reason: {error}", self.app.process.id)),
            },
        }
    }

    async fn call(self: &Arc<Self>, share: Share, limit: Duration, mut random: Random) -> Result<MaybeRan<()>> {
        let lock = self.app.locks.rw_lock(NAME).wait(limit).reentrant();
        let skips = random.one_in(5);
        let enclosing = self.clone();
        let work = move |lease| enclosing.run_inner(lease, share, random);
        match share {
            Share::Read if skips => lock.run_read_or_skip(async move |guard| work(guard.validity()).await).await,
            Share::Read => lock.run_read(async move |guard| work(guard.validity()).await).await.map(MaybeRan::Ran),
            _ if skips => lock.run_write_or_skip(async move |guard| work(guard.validity()).await).await,
            _ => lock.run_write(async move |guard| work(guard.validity()).await).await.map(MaybeRan::Ran),
        }
    }

    async fn run_inner(self: Arc<Self>, lease: Validity, share: Share, mut random: Random) {
        let id = self.app.process.id;
        assert_safe_eq!(lease.holder(), self.lease.holder(), "a re-entry of p{id} has another lease");
        let running = Running::begin(&self.app, &lease, share, Some(self.clone()));
        let work = &running.0;
        let mut steps = Box::pin(async {
            sleep(work.short_time(&mut random)).await;
            if work.depth < MAX_DEPTH && !random.one_in(3) {
                work.reenter_twice(random).await;
            }
        });
        poll_fn(|context| {
            assert_safe!(work.may_continue(), "a re-entry of p{id} continued after its lease or the enclosing work");
            steps.as_mut().poll(context)
        })
        .await;
    }
}

impl Running {
    fn begin(app: &App, lease: &Validity, share: Share, enclosing: Option<Arc<Work>>) -> Running {
        let mut depth = 0;
        if let Some(enclosing) = &enclosing {
            depth = enclosing.depth + 1;
            let mut inner = locked(&enclosing.inner);
            inner.push(share);
            if inner.len() > 1 {
                assert_safe!(!inner.contains(&Share::Write), "re-entries of p{} overlap: {inner:?}", app.process.id);
                app.world.timeline.reach(SHARED_TURN);
            }
        }
        Running(Arc::new(Work {
            app: app.clone(),
            lease: lease.validity(),
            share,
            depth,
            enclosing,
            has_ended: AtomicBool::new(false),
            inner: Mutex::default(),
        }))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.has_ended.store(true, Ordering::Relaxed);
        if let Some(enclosing) = &self.0.enclosing {
            // Re-entries that run together all have the same mode.
            locked(&enclosing.inner).pop();
        }
    }
}
