//! An exhaustively checked model of quorum membership.
//!
//! Clients form a quorum and admit members as Paxos proposers, and the members are the acceptors. Each client sees only
//! some members. Messages are lost or delayed, clients stop at any point, and members miss the formation or lose all
//! their data. The checker looks for a realm that seated more data identities than it has seats, because two majorities
//! might then share no member that kept its data. It also looks for two realms that were opened although no data was
//! lost.

mod member;
mod model;
mod rule;

pub use self::model::Model;
pub use self::rule::Rule;
