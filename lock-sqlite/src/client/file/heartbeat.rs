//! [`Heartbeat`]: a waiter shows that it is running, without writing to the file.

use std::time::Duration;

use lock_core::Holder;
use lock_core::kit::{fnv1a, locked};

use super::byte_lock::Owner;
use super::identity::Inode;
use super::presence::IN_USE;
use crate::layout::keys::{Key, space_number};

/// The ranges lie far beyond the file's data and all other locks on it.
const FIRST_BYTE: i64 = 1 << 61;
/// Each byte of a range stands for one tick. They repeat after about three hours.
const RANGE_BYTES: i64 = 1 << 20;
const TICK_NANOS: i64 = 10_000_000;

/// One waiter's range of bytes in the lock file. The waiter locks the byte that stands for the time at which it counts
/// as gone, and moves that lock forward with each request. The kernel removes the lock of a killed process, and that
/// of a paused one falls behind the clock.
#[derive(Clone, Copy)]
pub(crate) struct Heartbeat {
    inode: Inode,
    first_byte: i64,
}

impl Heartbeat {
    pub(crate) fn of(inode: Inode, key: &Key, holder: Holder) -> Heartbeat {
        let space = space_number(key.space).to_le_bytes();
        let hash = fnv1a(holder.as_u128().to_le_bytes().into_iter().chain(space).chain(key.name.as_str().bytes()));
        // 40 bits choose the range.
        Heartbeat { inode, first_byte: FIRST_BYTE + (hash % (1 << 40)).cast_signed() * RANGE_BYTES }
    }

    /// Extends the heartbeat `until` this time on the boot-time clock. Returns false if the system cannot do that.
    pub(crate) fn extend(self, until: i64) -> bool {
        if !Owner::HAS_LARGE_OFFSETS {
            return false;
        }
        let byte = self.first_byte + (until / TICK_NANOS).rem_euclid(RANGE_BYTES);
        let mut uses = locked(&IN_USE);
        let Some(file_use) = uses.get_mut(&self.inode) else { return false };
        if file_use.owner.lock_shared(&file_use.file, byte).is_err() {
            return false;
        }
        match file_use.heartbeats.insert(self.first_byte, byte) {
            Some(earlier) if earlier != byte => file_use.owner.unlock(&file_use.file, earlier).is_ok(),
            _ => true,
        }
    }

    pub(crate) fn stop(self) {
        if let Some(file_use) = locked(&IN_USE).get_mut(&self.inode)
            && let Some(byte) = file_use.heartbeats.remove(&self.first_byte)
        {
            // If unlocking fails, the lock falls behind the clock and counts as expired.
            let _ = file_use.owner.unlock(&file_use.file, byte);
        }
    }

    /// The heartbeat's remaining time at `now`, if it was last extended by `ttl`; `None` if the system cannot tell.
    pub(crate) fn remaining(self, now: i64, ttl: Duration) -> Option<Duration> {
        if !Owner::HAS_LARGE_OFFSETS {
            return None;
        }
        let uses = locked(&IN_USE);
        let file_use = uses.get(&self.inode)?;
        let byte = match file_use.heartbeats.get(&self.first_byte) {
            Some(byte) => Some(*byte),
            None => file_use.owner.find(&file_use.file, self.first_byte, self.first_byte + RANGE_BYTES).ok()?,
        };
        let ticks = byte.map_or(0, |byte| (byte - self.first_byte - now / TICK_NANOS).rem_euclid(RANGE_BYTES));
        let left = Duration::from_nanos((ticks * TICK_NANOS).unsigned_abs());
        // It can exceed `ttl` a little, if it was extended since `now`. Much more is a past time that has wrapped.
        Some(if left > ttl * 2 { Duration::ZERO } else { left.min(ttl) })
    }
}
