//! [`WorkTask`]: a task that the library spawns for a caller's work, and that the caller awaits.
//!
//! The task can outlive its caller, so it does not run under the caller's leases. But if it waits for one of them while
//! the caller waits for it, neither ever continues. So it gets a [`Spawner`], which only the warning of that reads.

use std::iter::successors;
use std::sync::{Arc, Weak};

use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use super::caller::{Owner, Scope};
use crate::support::runtime;
use crate::types::Result;

tokio::task_local! {
    static SPAWNER: Weak<Spawner>;
}

/// A caller that awaits a [`WorkTask`].
pub(super) struct Spawner {
    pub(super) owner: Owner,
    pub(super) scopes: Vec<Scope>,
    /// The caller's own spawner, if it is such a task too.
    outer: Weak<Spawner>,
}

impl Spawner {
    fn from_caller() -> Arc<Spawner> {
        Arc::new(Spawner { owner: Owner::current(), scopes: Scope::entered(), outer: Spawner::of_this_task() })
    }

    fn of_this_task() -> Weak<Spawner> {
        SPAWNER.try_with(Weak::clone).unwrap_or_default()
    }

    /// The callers that still await this task, directly or through other such tasks.
    pub(super) fn awaiting_this_task() -> impl Iterator<Item = Arc<Spawner>> {
        successors(Spawner::of_this_task().upgrade(), |spawner| spawner.outer.upgrade())
    }
}

/// A running task. It continues if this is dropped.
pub(crate) struct WorkTask<T> {
    task: JoinHandle<T>,
    /// The task's reference is weak, so it ends when the caller stops waiting.
    spawner: Arc<Spawner>,
}

impl<T: Send + 'static> WorkTask<T> {
    pub(crate) fn spawn(runtime: &Handle, work: impl Future<Output = T> + Send + 'static) -> WorkTask<T> {
        let spawner = Spawner::from_caller();
        let task = runtime.spawn(SPAWNER.scope(Arc::downgrade(&spawner), work));
        WorkTask { task, spawner }
    }

    pub(crate) fn spawn_blocking(runtime: &Handle, work: impl FnOnce() -> T + Send + 'static) -> WorkTask<T> {
        let spawner = Spawner::from_caller();
        let inherited = Arc::downgrade(&spawner);
        let task = runtime.spawn_blocking(move || SPAWNER.sync_scope(inherited, work));
        WorkTask { task, spawner }
    }

    /// Waits for the work, and resumes its panic.
    pub(crate) async fn join(self) -> Result<T> {
        let _waiting = self.spawner;
        runtime::join(self.task).await
    }
}
