//! [`WaitMode`]: where the waiters for a name wait.

use crate::contract::Contention;
use crate::types::WaitStyle;

/// The most entries per name that a process keeps in the store's queue if they cost it calls, to extend or withdraw them.
pub(super) const MAX_ENTRIES: usize = 64;

/// Where the waiters for a name wait, as determined by the first refusal.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WaitMode {
    /// In the store's queue, where an entry needs no requests.
    Store,
    /// In the store's queue, with an entry that its requests keep alive. To bound these, only the first 64 waiters of
    /// this process have one.
    LeasedEntry,
    /// In this process, because the store has no queue. Only the first waiter sends requests.
    Local,
}

impl WaitMode {
    pub(super) fn choose(style: WaitStyle, held: &Contention) -> WaitMode {
        if held.has_leased_entry {
            WaitMode::LeasedEntry
        } else if style == WaitStyle::Queued {
            WaitMode::Store
        } else {
            WaitMode::Local
        }
    }

    /// The number of this process's waiters per name that send requests.
    pub(super) fn max_heads(self) -> usize {
        match self {
            WaitMode::Store => usize::MAX,
            WaitMode::LeasedEntry => MAX_ENTRIES,
            WaitMode::Local => 1,
        }
    }
}
