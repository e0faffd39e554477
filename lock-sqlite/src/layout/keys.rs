//! The primary key of a name.

use lock_core::{Claim, LockName, Space};

/// A name in its space. A lock and a semaphore with the same name have different keys.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Key {
    pub(crate) space: Space,
    pub(crate) name: LockName,
}

impl Key {
    pub(crate) fn of(claim: &Claim) -> Key {
        Key { space: claim.share().space(), name: claim.name().clone() }
    }
}

/// The value of the `space` column.
pub(crate) fn space_number(space: Space) -> i64 {
    match space {
        Space::Locks => 0,
        Space::Permits => 1,
    }
}
