//! An exhaustively checked model of the etcd leases that carry a lock through elections.
//!
//! Only etcd's leader hears of renewals. A leader that is frozen during an election keeps its countdowns, and can
//! revoke a lease at any time after its own has ended. So a renewal counts only in the Raft term in which its lease was
//! granted. After an election, the key first moves to a new lease. The client can give up that lease at any time, as
//! the product does after a large move without a reply. The key then moves to another lease, even in the same term.
//!
//! One claim requests a lock, holds it, upgrades it and releases it, while its session is renewed. Every call and every
//! reply can take any time, and a renewal can fail at any step. A request, a move or an upgrade that was sent can
//! arrive at any later time, repeatedly or never. A lease's list of keys may miss the key. The state has only
//! countdowns, so the search covers any length of time and any number of renewals.
//!
//! The checker looks for a guard that is valid after its key was deleted, since another client can then take the lock.
//! It also looks for a key that returns after its release.
//!
//! The model assumes that a linearizable read reports the current term, and that a leader counts down no lease of a
//! later term. A release is one step, and ends the renewals. The model leaves out `grpc-proxy`, tombstones and epochs.
//! Its client forgets no lease. The product forgets the emptied ones, so there a released key can return if its request
//! is delayed across two moves. [`etcd_grant`](crate::etcd_grant) covers the queue and `break`.

mod claim;
mod cluster;
mod model;
mod renewal;
mod rule;
mod state;

pub use self::model::Model;
pub use self::rule::Rule;
