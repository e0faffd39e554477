//! The lease-row store that `lock-postgres` and `lock-mysql` share.
//!
//! **This crate is internal to leasehold and has no stable API.** Use the `postgres` or `mysql` feature of
//! `leasehold`.
//!
//! A name has one row, which shows who holds it exclusively. Each reader or permit holder has a row in a second
//! table, and each waiter in a third. A database implements [`Dialect`], and [`impl_store!`] turns that into a store.
//! This crate depends on neither of sqlx's drivers.
//!
//! `store` calls `admin` and `protocol`, which call `client` and `layout`.

mod admin;
mod client;
mod config;
mod error;
mod layout;
mod protocol;
mod store;

pub use self::admin::break_lock::break_lock;
pub use self::admin::diagnose::{complete_diagnosis, log_warnings, queue_finding};
pub use self::admin::guarantees::AT_BEST;
pub use self::admin::inspect::{inspect, list, waiters};
pub use self::admin::prune::prune;
pub use self::client::Response;
pub use self::client::batch::{Batches, Sender, acquire_for};
pub use self::client::lender::Lender;
pub use self::config::{check_limits, read_limits};
pub use self::error::{connect_error, connection_broke, connection_closed, fenced, message, unexpected_reply};
pub use self::layout::queue::{MAX_AHEAD, QueueStatements};
pub use self::layout::record::{Description, MAX_MICROS, to_micros};
pub use self::layout::statements::{CommonStatements, LeaseStatements};
pub use self::protocol::acquire::{BLOCKED_BY_SHARES, request, reserved};
pub use self::protocol::claim::{ByTurn, MARK_INTERVAL, Turn, attachment, leaves_mark, may_have_mark, note_mark, turn};
pub use self::protocol::convert::convert;
pub use self::protocol::prune::Pruner;
pub use self::protocol::publish::publish;
pub use self::protocol::queue::Queue;
pub use self::protocol::raise::raise;
pub use self::protocol::realm::KnownRealm;
pub use self::protocol::release::release;
pub use self::protocol::renew::renew;
pub use self::protocol::runs::{list_runs, read_runs, replace_runs};
pub use self::protocol::wait::wait;
pub use self::protocol::{Dialect, Entry, Round};
