//! [`FenceCondition`]: the condition that fences a write inside etcd.

/// A condition that fences a write inside etcd, by checking that the lock key exists and is unchanged.
///
/// Add two comparisons to the write's transaction, using any client: `create(key) = create_revision` and
/// `mod(key) = mod_revision`. The write then fails if the lease has ended or the lock was broken, however
/// late it arrives. This needs no separate fence and does not depend on clocks.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct FenceCondition {
    /// The lock's key in etcd, with its prefix.
    pub key: Vec<u8>,
    /// The create revision that the key must have.
    pub create_revision: i64,
    /// The modification revision that the key must have. Breaking a lock changes it but keeps the create
    /// revision. So does converting the lease or publishing a new leader value; fetch the condition again
    /// afterwards.
    pub mod_revision: i64,
}
