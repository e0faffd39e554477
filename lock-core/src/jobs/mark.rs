//! [`Mark`]: the stored sign that a holder has begun its work and has not released the lock.

use serde::{Deserialize, Serialize};

use crate::types::{FencingToken, HeldBy, Holder, HolderInfo};

/// Shows that a holder has begun its work and has not released the lock. It is stored with the lock's run records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark {
    pub(super) holder: Holder,
    pub(super) info: HolderInfo,
    pub(super) token: Option<FencingToken>,
    /// The time of writing, raised if necessary so that it exceeds that of the mark before.
    pub(super) written_ms: u64,
}

impl Mark {
    /// True if its holder is one of these, and so has not abandoned the lock.
    pub(crate) fn is_among(&self, holders: &[HeldBy]) -> bool {
        holders.iter().any(|by| by.holder == Some(self.holder) && !by.vacant)
    }

    pub(super) fn held_by(self) -> HeldBy {
        HeldBy { info: Some(self.info), token: self.token, ..HeldBy::holder(self.holder) }
    }
}
