//! [`Waiting`]: what a waiter's requests and waits pass to each other.

use std::mem::discriminant;

use lock_core::HeldBy;

/// The part of an entry that matters only while its claim waits.
#[derive(Clone, Default)]
pub(crate) struct Waiting {
    /// Set by a request, and cleared by the exclusive claim's wait that follows it.
    pub(crate) predecessor: Option<Predecessor>,
    /// The number of changes ahead that a sharer needs before it can be admitted.
    pub(crate) awaited_changes: u32,
    /// The holder that the waiter last saw, with the number of keys ahead.
    pub(crate) known_holder: HeldBy,
    /// Set by a wait, and cleared by the request that uses it.
    pub(crate) turn: Option<Turn>,
}

/// The key whose deletion may make a claim the holder.
#[derive(Clone)]
pub(crate) struct Predecessor {
    pub(crate) key: Vec<u8>,
    /// Distinguishes it from a later claim that reuses the key.
    pub(crate) create_revision: i64,
}

/// The evidence that a waiter's key has become the head of the queue.
#[derive(Clone, Copy)]
pub(crate) enum Turn {
    /// A release in this process has read it at the head, at this revision.
    HandedOver { revision: i64 },
    /// Its predecessor was deleted. That may have been another waiter, so a read must confirm it.
    Likely,
}

impl Waiting {
    /// Clears a turn that a request has used. Other evidence, from a wait that has ended meanwhile, is kept.
    pub(crate) fn clear_turn(&mut self, used: Turn) {
        self.turn.take_if(|turn| discriminant(turn) == discriminant(&used));
    }
}
