//! An exhaustively checked model of a quorum's fencing tokens.
//!
//! Three members vote on one name. Clients request the lock, choose a token, raise a majority to it, hold the
//! lock, retry and release. Messages are lost, duplicated and delayed. Leases end early, as after a clock
//! step or data loss, and members may lose all their data. The checker looks for duplicate tokens, and for a
//! token that is not greater than one issued before its request began.
//!
//! A lost message is modelled as one that has not arrived yet. A member that restarts with its data, or never
//! returns, is modelled as one whose messages were lost.

pub mod etcd_grant;
pub mod etcd_lease;
mod model;
pub mod places;
mod rule;
mod state;

pub use self::model::Model;
pub use self::rule::Rule;
