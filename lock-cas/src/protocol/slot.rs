//! [`Slot`]: the steps that one handle has pending for a name.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use lock_core::kit::locked;
use lock_core::{Holder, LockName, Moment, Result, Space};
use tokio::sync::{Notify, oneshot};

use super::claim::Seen;
use super::draft::Draft;
use super::snapshot::Memory;
use crate::client::interrupted;
use crate::layout::keys::key;

/// How a step reaches the record.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Access {
    /// It reads first.
    Fresh,
    /// As `Fresh`, and it creates the realm if there is none.
    Request,
    /// It probably finds the record as this handle left it, so it tries to write without reading. It does not wait
    /// for the pauses of other steps.
    Holder,
    /// As `Holder`, and it does not wait for the steps of other names.
    Renewal,
}

impl Access {
    pub(super) fn is_for_holder(self) -> bool {
        matches!(self, Access::Holder | Access::Renewal)
    }
}

pub(super) struct Slot<V> {
    pub(super) name: LockName,
    pub(super) space: Space,
    pub(super) key: String,
    /// Only the task that has locked `memory` removes steps.
    pub(super) pending: Mutex<Vec<Box<dyn Step<V>>>>,
    /// Locked for the whole of a transaction.
    pub(super) memory: tokio::sync::Mutex<Memory<V>>,
    /// This handle has written the record, so it has the privileges for this name.
    pub(super) is_writable: AtomicBool,
    /// Notified when a holder's step is added.
    pub(super) hurry: Arc<Notify>,
    /// The waiters whose turn has come, as of the last transaction. Those of this handle need not poll to learn it.
    turns: Mutex<Vec<Holder>>,
    /// A watch channel would wake its receivers in a random order, which no seed controls.
    turns_changed: Notify,
}

impl<V: Clone + Send + 'static> Slot<V> {
    pub(super) fn new(name: LockName, space: Space, now: Moment) -> Slot<V> {
        let key = key(&name, space);
        Slot {
            name,
            space,
            key,
            pending: Mutex::default(),
            memory: Memory::new(now).into(),
            is_writable: AtomicBool::new(false),
            hurry: Arc::default(),
            turns: Mutex::default(),
            turns_changed: Notify::new(),
        }
    }

    /// Adds a step, and returns the receiver of its result. Dropping that abandons the step.
    pub(super) fn add<T: Send + Sync + 'static>(
        &self,
        access: Access,
        step: impl Fn(&mut Draft<'_>) -> Result<T> + Send + Sync + 'static,
    ) -> oneshot::Receiver<Result<(T, Seen<V>)>> {
        let (reply, answer) = oneshot::channel();
        locked(&self.pending).push(Box::new(Call { access, step, result: Err(interrupted()), reply }));
        if access.is_for_holder() {
            self.hurry.notify_waiters();
        }
        answer
    }

    pub(super) fn has_pending(&self, is_wanted: impl Fn(Access) -> bool) -> bool {
        locked(&self.pending).iter().any(|step| is_wanted(step.access()))
    }

    pub(super) fn set_turns(&self, turns: Vec<Holder>) {
        *locked(&self.turns) = turns;
        self.turns_changed.notify_waiters();
    }

    pub(super) async fn turn_of(&self, holder: Holder) {
        loop {
            let changed = self.turns_changed.notified();
            if locked(&self.turns).contains(&holder) {
                return;
            }
            changed.await;
        }
    }
}

/// A step and its caller.
pub(super) trait Step<V>: Send + Sync {
    fn access(&self) -> Access;
    fn is_abandoned(&self) -> bool;
    /// Runs once per round. Only the result of the last round counts.
    fn apply(&mut self, draft: &mut Draft<'_>);
    fn finish(self: Box<Self>, committed: Result<Seen<V>>);
}

struct Call<F, T, V> {
    access: Access,
    step: F,
    result: Result<T>,
    reply: oneshot::Sender<Result<(T, Seen<V>)>>,
}

impl<F: Fn(&mut Draft<'_>) -> Result<T> + Send + Sync, T: Send + Sync, V: Send> Step<V> for Call<F, T, V> {
    fn access(&self) -> Access {
        self.access
    }

    fn is_abandoned(&self) -> bool {
        self.reply.is_closed()
    }

    fn apply(&mut self, draft: &mut Draft<'_>) {
        self.result = (self.step)(draft);
    }

    fn finish(self: Box<Self>, committed: Result<Seen<V>>) {
        let Call { result, reply, .. } = *self;
        let _ = reply.send(committed.and_then(|seen| Ok((result?, seen))));
    }
}
