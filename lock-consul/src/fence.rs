//! [`FenceCondition`]: the condition that fences a write inside Consul.

/// A condition that fences a write inside Consul, by checking that the holder still owns the lock key.
///
/// Add two operations to the write's transaction (`PUT /v1/txn`), using any client: `check-session` with
/// `key` and `session`, and `check-index` with `key` and `index`. The write then fails if the session has
/// ended or the lock was broken, however late it arrives. This needs no separate fence and does not depend
/// on clocks.
///
/// `check-session` alone is not enough: a process's locks share a session, so it would also pass for a later
/// acquisition by the same process. Publishing a new value changes the index, so fetch the condition again
/// afterwards.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct FenceCondition {
    /// The lock's key, with its prefix.
    pub key: String,
    /// The session that must hold the key.
    pub session: String,
    /// The key's required `ModifyIndex`.
    pub index: u64,
}
