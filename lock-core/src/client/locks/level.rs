//! [`Level`]: running work that holds a name, and that a reentrant call can enter. Exclusion depends on this module.
//!
//! The work of `run`, `lead` or a job is a level of each name that it holds. The work of a re-entry is a level inside
//! the one that it entered, so the levels of one lease form a tree.
//!
//! - A level is visible only during a step of its work, and only to the task or thread that makes the step.
//! - A level gives turns to its direct re-entries: to one writer, or to any number of readers.
//! - A level ends before its turn or its lease is released. The levels inside it then make no further step.

use std::cell::RefCell;
use std::iter::successors;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, select_all};
use tokio::sync::{Semaphore, SemaphorePermit, SetOnce};
use tokio::task;

use super::held_lease::HeldLease;
use super::turn_watch::TurnWatch;
use crate::client::engine::Engine;
use crate::types::{LockName, Moment, Share, Space};

/// A reader's turn takes one permit, and a writer's takes all. This is tokio's limit on a 32-bit target.
const TURN_PERMITS: u32 = u32::MAX >> 3;

thread_local! {
    /// The steps that this thread is inside, outermost first.
    static STEPS: RefCell<Vec<Step>> = const { RefCell::new(Vec::new()) };
}

/// One poll of async work, or the whole of blocking work.
struct Step {
    levels: Arc<[LevelState]>,
    /// A step can drive other tasks on its thread, such as those of a `LocalSet`. They are not part of the work.
    task: Option<task::Id>,
}

struct LevelState {
    lease: HeldLease,
    /// The mode of this work. A writer's lease can have levels that only read.
    share: Share,
    enclosing: Option<Level>,
    turns: Semaphore,
    watch: TurnWatch,
    ended: SetOnce<()>,
}

impl LevelState {
    fn new(lease: &HeldLease, share: Share, enclosing: Option<Level>) -> LevelState {
        let turns = Semaphore::new(TURN_PERMITS as usize);
        LevelState {
            lease: lease.lend(None),
            share,
            enclosing,
            turns,
            watch: TurnWatch::default(),
            ended: SetOnce::new(),
        }
    }

    fn holds(&self, engine: &Arc<Engine>, name: &LockName) -> bool {
        // A semaphore can have the name of a lock, but does not exclude it.
        let is_lock = self.share.space() == Space::Locks;
        is_lock && Arc::ptr_eq(self.lease.engine(), engine) && self.lease.claim().name() == name
    }
}

/// The levels of one piece of work, which share one allocation. Dropping this ends them.
pub(crate) struct Levels(Arc<[LevelState]>);

impl Levels {
    /// The levels of work that has acquired these leases. Their shares must not change before the work has ended.
    pub(crate) fn outermost(leases: &[&HeldLease]) -> Levels {
        Levels(leases.iter().map(|lease| LevelState::new(lease, lease.claim().share(), None)).collect())
    }

    /// Runs one step of the work, during which its levels are visible.
    pub(crate) fn enter<T>(&self, step: impl FnOnce() -> T) -> T {
        let _visible = Visible::new(self);
        step()
    }

    /// The level that this work has re-entered, if any.
    fn enclosing(&self) -> Option<&Level> {
        self.0.first()?.enclosing.as_ref()
    }

    pub(super) fn is_reentry(&self) -> bool {
        self.enclosing().is_some()
    }

    /// Returns true if this is a re-entry, and any work around it has ended.
    pub(super) fn has_enclosing_ended(&self) -> bool {
        self.enclosing().is_some_and(Level::has_ended)
    }

    /// Completes when [`has_enclosing_ended`](Levels::has_enclosing_ended) becomes true. It is boxed, so that it adds
    /// little to the future of work that is not a re-entry, which gets `None`.
    pub(super) fn enclosing_ended(&self) -> Option<BoxFuture<'_, ()>> {
        let enclosing = self.enclosing()?;
        Some(Box::pin(enclosing.ended()))
    }
}

impl Drop for Levels {
    fn drop(&mut self) {
        for level in self.0.iter() {
            let _ = level.ended.set(());
        }
    }
}

/// Keeps a step on this thread's list until it is dropped, also by a panic.
struct Visible;

impl Visible {
    fn new(levels: &Levels) -> Visible {
        let step = Step { levels: levels.0.clone(), task: task::try_id() };
        // The list is gone if this runs in the destructor of another thread-local.
        let _ = STEPS.try_with(|steps| steps.borrow_mut().push(step));
        Visible
    }
}

impl Drop for Visible {
    fn drop(&mut self) {
        let _ = STEPS.try_with(|steps| steps.borrow_mut().pop());
    }
}

/// A reference to one level. It keeps neither the work running nor the lease held.
#[derive(Clone)]
pub(super) struct Level {
    levels: Arc<[LevelState]>,
    index: usize,
}

impl Level {
    /// Finds the innermost level around the calling code that holds this name through this handle.
    pub(super) fn innermost(engine: &Arc<Engine>, name: &LockName) -> Option<Level> {
        let task = task::try_id();
        let found = STEPS.try_with(|steps| {
            for step in steps.borrow().iter().rev() {
                if step.task != task {
                    return None;
                }
                if let Some(index) = step.levels.iter().position(|level| level.holds(engine, name)) {
                    return Some(Level { levels: step.levels.clone(), index });
                }
            }
            None
        });
        found.unwrap_or(None)
    }

    fn state(&self) -> &LevelState {
        &self.levels[self.index]
    }

    pub(super) fn lease(&self) -> &HeldLease {
        &self.state().lease
    }

    pub(super) fn share(&self) -> Share {
        self.state().share
    }

    pub(super) fn watch(&self) -> &TurnWatch {
        &self.state().watch
    }

    /// This level and those around it.
    fn outwards(&self) -> impl Iterator<Item = &Level> {
        successors(Some(self), |level| level.state().enclosing.as_ref())
    }

    /// Returns true if this level or one around it has ended.
    pub(super) fn has_ended(&self) -> bool {
        self.outwards().any(|level| level.state().ended.initialized())
    }

    /// Completes when [`has_ended`](Level::has_ended) becomes true.
    pub(super) async fn ended(&self) {
        let mut ends = Vec::new();
        for level in self.outwards() {
            ends.push(Box::pin(level.state().ended.wait()));
        }
        select_all(ends).await;
    }

    /// Takes a turn, unless a conflicting re-entry has one or is waiting for one.
    pub(super) fn try_turn(&self, share: Share) -> Option<Turn<'_>> {
        let permits = self.state().turns.try_acquire_many(permits_for(share)).ok()?;
        Some(Turn::new(self, share, permits))
    }

    /// Waits for a turn, in order of arrival.
    pub(super) async fn turn(&self, share: Share) -> Turn<'_> {
        let acquired = self.state().turns.acquire_many(permits_for(share)).await;
        let permits = acquired.expect("BUG: a level's semaphore is never closed");
        Turn::new(self, share, permits)
    }
}

fn permits_for(share: Share) -> u32 {
    if share.is_exclusive() { TURN_PERMITS } else { 1 }
}

/// The right to run work inside a level. It must be kept until that work has been dropped.
pub(crate) struct Turn<'a> {
    level: &'a Level,
    share: Share,
    /// The end of the re-entry's maximum hold time.
    ends_at: Option<Moment>,
    _permits: SemaphorePermit<'a>,
}

impl<'a> Turn<'a> {
    fn new(level: &'a Level, share: Share, permits: SemaphorePermit<'a>) -> Turn<'a> {
        level.watch().note_begin();
        Turn { level, share, ends_at: None, _permits: permits }
    }

    /// Starts the inner work's maximum hold time, if it has one.
    pub(super) fn at_most(mut self, limit: Option<Duration>) -> Turn<'a> {
        self.ends_at = limit.map(|limit| self.level.lease().engine().clock.now().after(limit));
        self
    }

    /// The lease for the inner work's guard.
    pub(crate) fn lease(&self) -> HeldLease {
        self.level.lease().lend(self.ends_at)
    }

    /// Begins the inner work's level.
    pub(crate) fn begin(&self) -> Levels {
        let inner = LevelState::new(&self.lease(), self.share, Some(self.level.clone()));
        Levels(Arc::new([inner]))
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.level.watch().note_end();
    }
}
