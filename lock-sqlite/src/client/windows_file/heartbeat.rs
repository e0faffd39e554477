//! Windows cannot list the locks on a file, so a waiter has no heartbeat. It writes its entry at each request instead.

use std::time::Duration;

use lock_core::Holder;

use super::identity::Inode;
use crate::layout::keys::Key;

/// A heartbeat that always reports that the system does not support it.
#[derive(Clone, Copy)]
pub(crate) struct Heartbeat;

impl Heartbeat {
    pub(crate) fn of(_inode: Inode, _key: &Key, _holder: Holder) -> Heartbeat {
        Heartbeat
    }

    pub(crate) fn extend(self, _until: i64) -> bool {
        false
    }

    pub(crate) fn stop(self) {}

    pub(crate) fn remaining(self, _now: i64, _ttl: Duration) -> Option<Duration> {
        None
    }
}
