//! Advisory locks: the second mode, which excludes existing code that uses them.
//!
//! `store` sends each `command` through a `connection` to its `task`, which owns the `held_locks`.
//!
//! An unknown outcome or an expiry ends a connection's leases. It is closed when their lock delay ends, or their last
//! guard is dropped. Because waiters poll, clients blocked in `pg_advisory_lock` are served first. `break` marks the
//! row, and terminates the connection unless the holder unlocks in time. If a renewal begins during an acquire, the row
//! is read again before the grant. The mode keeps no run records. Only `prune` removes its rows. Heartbeats do not
//! extend a row, so `prune` spares those whose lock is held.
//!
//! If a statement times out, a `fixed()` lock is freed without its lock delay. Renewed locks that share the connection
//! stay blocked until all their guards are dropped, or the delay ends. So does a lock whose request timed out there.

mod admin;
mod claim;
mod command;
mod connection;
mod held_locks;
mod sessions;
pub(crate) mod statements;
mod store;
mod task;

pub use self::store::AdvisoryStore;
