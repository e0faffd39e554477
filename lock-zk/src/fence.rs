//! [`FenceCondition`]: the condition under which a write inside ZooKeeper is fenced.

/// A condition that fences a write inside ZooKeeper, by checking that the holder's node still exists.
///
/// Add `check(path, version)` to the write's multi operation, using any client. The write then fails if the
/// session has ended or the lock was broken, however late it arrives. This needs no separate fence and does
/// not depend on clocks.
///
/// The *path* makes the check sound, not the version: all nodes start at the same version, and this store
/// and Curator's `Revoker` raise it without ending the lease. The path contains the holder's 128 random
/// bits, so it is never reused, and a node that has held the lock holds it for as long as it exists.
/// Breaking a lock always deletes the node, even if the lock stays blocked. An upgrade or downgrade creates
/// a new node, so fetch the condition again afterwards.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct FenceCondition {
    /// The path of the holder's node, from the root.
    pub path: String,
    /// The version to check for: any.
    pub version: i32,
    /// The fencing token number, for display and for resources outside ZooKeeper. It is the node's `czxid`,
    /// or after a downgrade that of the write node it replaced.
    pub czxid: i64,
}
