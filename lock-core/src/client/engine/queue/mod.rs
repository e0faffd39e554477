//! The waiters of one `Locks`, in one queue per name.
//!
//! The store's queue alone is not enough. Requests can overtake each other on their way there, and under overload its
//! front is always a claim whose caller has just given up. So waiters with equal options ([`Terms`]) pass claims to
//! each other. All other waiters are ordered by the store.
//!
//! There is no driver task: each waiter's own future sends its requests, in `engine/waiting.rs`. Its [`Ticket`] is its
//! place in this process's queue.
//!
//! # States
//!
//! | a waiter is | when | it |
//! |---|---|---|
//! | a *head* | it is among the oldest: 1, 64 or all, by the store (`wait_mode.rs`) | sends requests |
//! | *parked* | it is behind the heads | waits in the process |
//! | also *stalled* | it has missed a timer or a wake-up, because nobody polls it | is skipped until it is polled again |
//!
//! # Rules
//!
//! 1. A waiter offers its grant to the oldest equal waiter, and gets that waiter's claim in exchange. It takes the
//!    grant back after [`REACTION_TIME`], or when its own wait ends.
//! 2. When the oldest waiter gives up, the next equal one continues that claim while those ahead of it are leaving.
//!    If the next one is not equal, a caller at its wait limit does so itself, until a refusal shows no advance.
//! 3. A head that gives up is not replaced until a waiter has been served by its own claim, so a backlog that times
//!    out costs the store nothing. As many heads remain as can hold the name together.
//!
//! An inherited claim is withdrawn once a holder stops it, or a busy process would always beat one with a single waiter. For
//! the same reason, a semaphore continues only one claim, although more would raise its rate.
//!
//! Waiters with different options do not wait for each other's answers. If they did, a lost request would fail them all, and
//! a silent store would look like a busy lock.
//!
//! # Invariants
//!
//! - Only the store grants, so exclusion does not depend on this module.
//! - Each claim has one owner: a [`Place`], a [`Handover`], a guard or a withdrawal. The last waiter leaves none behind.
//! - No claim with a place in the store is withdrawn while an equal waiter is owed one. That waiter's new request could
//!   arrive before the release, and be refused a free permit.
//! - Every head is older than every parked waiter, and none is parked that could be a head.
//!
//! # Example
//!
//! A, B and C call `acquire` on a free lock in that order, with the claims a, b and c. Nobody polls A again.
//!
//! 1. The request for c arrives first and is granted. The store queues b.
//! 2. C offers c to A, which does not react. C takes c back, and A is stalled.
//! 3. C offers c to B, which returns it as a guard and gives b to C.
//! 4. B releases c, and the store grants b. C skips A, and returns b as a guard.

mod admission;
mod handover;
mod local_turn;
mod place;
mod wait_mode;
mod wait_queue;

pub(super) use self::admission::{REACTION_TIME, Wakeups};
pub(super) use self::handover::{Handover, Step, Terms};
pub(super) use self::place::Place;
pub(super) use self::wait_queue::{Ticket, WaitQueues};
