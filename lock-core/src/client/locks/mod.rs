//! Locks and guards: the interface for users.
//!
//! | file | contents |
//! |---|---|
//! | `locks` | [`Locks`]: the locks of one store |
//! | `lock`, `rw_lock`, `semaphore`, `election`, `all_of`, `any_of` | descriptions: what can be acquired |
//! | `description`, `options` | how it is acquired and held, the same for all of them |
//! | `acquisition`, `step` | from a description to a guard, as one step of a call |
//! | `guard`, `fenced`, `multi`, `held_lease` | guards, and the lease that each has |
//! | `permits`, `gate`, `overdue` | several permits of one semaphore |
//! | `rounds`, `lookahead` | concurrent calls for many names: those of a report, and the reads of `any_of` |
//! | `detached` | leases without a guard |
//! | `upkeep` | background work that only some leases need |
//! | `validity`, `loss_watch` | how long a lease or a set of them is valid |
//! | `leases`, `scoped`, `lock_run`, `maybe_ran`, `work_output` | the forms of `run`: a lock around some work |
//! | `reentrant`, `reentry`, `level`, `turn_watch` | work inside other work that holds the same name |
//! | `observer` | the current leader and its published value |
//! | `handle`, `settings` | what the locks of one store share |
//! | `shutdown` | draining a handle before it closes |
//! | `candidates`, `fenced_writes` | leaders and writes that a handle ends or waits for |
//!
//! Each `select!` is biased, so that a seeded test repeats exactly.

// Rustdoc lists methods in the order of their modules, so those with the most common ones come first.
#[allow(clippy::module_inception, reason = "each file is named after its type, and this one is `Locks`")]
pub(crate) mod locks;

mod lock_run;

mod acquisition;
mod all_of;
mod any_of;
mod candidates;
mod description;
mod detached;
pub(crate) mod election;
pub(crate) mod fenced;
pub(crate) mod fenced_writes;
mod gate;
pub(crate) mod guard;
pub(crate) mod handle;
mod held_lease;
pub(crate) mod leases;
pub(crate) mod level;
pub(crate) mod lock;
mod lookahead;
mod loss_watch;
mod maybe_ran;
pub(crate) mod multi;
mod observer;
pub(crate) mod options;
mod overdue;
mod permits;
mod reentrant;
mod reentry;
pub(crate) mod rounds;
pub(crate) mod rw_lock;
pub(crate) mod scoped;
pub(crate) mod semaphore;
pub(crate) mod settings;
mod shutdown;
mod step;
mod turn_watch;
mod upkeep;
pub(crate) mod validity;
mod work_output;

pub use self::all_of::AllOf;
pub use self::any_of::AnyOf;
pub use self::election::{Election, FencedLeader, Leader};
pub use self::fenced::{Fenced, FencedGuard, FencedPermit, FencedReadGuard};
pub use self::guard::{Guard, LockGuard, Permit, ReadGuard};
pub(crate) use self::held_lease::{HeldLease, Marked};
pub use self::lock::Lock;
pub use self::locks::{FencedLocks, Locks, LocksBuilder};
pub use self::maybe_ran::MaybeRan;
pub use self::multi::MultiGuard;
pub use self::reentrant::Reentrant;
pub use self::rw_lock::RwLock;
pub use self::semaphore::Semaphore;
pub use self::validity::Validity;
pub(crate) use self::work_output::AwaitTheWorkInsideTheClosure;
