//! An exhaustively checked model of the read that grants an etcd lock to a waiter.
//!
//! The waiter has two keys ahead of it, which leave one by one. A member answers its serializable read from any earlier
//! revision, which covers a member that is behind the watch or cut off. Every reply can take any time. Meanwhile the
//! session is renewed or expires, and an operator may revoke the lock, which blocks the name for one TTL.
//!
//! The checker looks for a guard that is valid while its key is behind another or gone, and for a waiter that accepts a
//! refusal from before the deletion that woke it. Such a waiter would wait for a key that is gone, or give up its place.

mod model;
mod rule;

pub use self::model::Model;
pub use self::rule::Rule;
