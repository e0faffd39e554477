//! [`Lookahead`]: the reads that let a search for a free lock skip those that are held.
//!
//! The search tries one lock at a time. Requesting several together would take each free one for a moment, and so refuse
//! other callers. During a try, it reads a group of the locks ahead. No try waits for a read, so one that is slow or
//! fails only saves nothing.
//!
//! Groups double in size, so a search that ends soon reads little. Say only the last of 16 locks is free. The search tries
//! the 1st, then the 2nd while it reads two, the 5th while it reads four, the 10th while it reads the rest, and the 16th.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::sync::MutexGuard;
use tokio::time::Instant;

use super::guard::Guard;
use super::lock::Lock;
use super::rounds::RoundSize;
use crate::types::{HeldBy, Result};

const FIRST_GROUP_SIZE: usize = 2;

/// Drop it before further requests, because a read that nobody polls could keep a connection from them.
pub(super) struct Lookahead<'a, G: Guard> {
    locks: &'a [&'a Lock<G>],
    /// The holders that reads have shown, by the index of their lock.
    obstacles: Vec<Option<HeldBy>>,
    /// The index of the first lock that no group has covered.
    unread_from: usize,
    group_size: RoundSize,
    /// The unanswered reads of the current group, and the time of its first answer.
    reads: FuturesUnordered<BoxFuture<'a, (usize, Option<HeldBy>)>>,
    first_answer: Option<Instant>,
    has_refusal: bool,
    turn: Option<MutexGuard<'a, ()>>,
}

impl<'a, G: Guard> Lookahead<'a, G> {
    /// Reads nothing until a try has been refused.
    pub(super) fn new(locks: &'a [&'a Lock<G>]) -> Lookahead<'a, G> {
        Lookahead {
            locks,
            obstacles: Vec::new(),
            unread_from: 0,
            group_size: RoundSize::starting_at(FIRST_GROUP_SIZE),
            reads: FuturesUnordered::new(),
            first_answer: None,
            has_refusal: false,
            turn: None,
        }
    }

    /// Reads all locks in one group, for a search that is short of time.
    pub(super) fn of_all(locks: &'a [&'a Lock<G>]) -> Lookahead<'a, G> {
        let mut lookahead = Lookahead::new(locks);
        lookahead.read_group(0, locks.len());
        lookahead
    }

    /// The holder of this lock, if a read has shown one.
    pub(super) fn obstacle(&self, index: usize) -> Option<&HeldBy> {
        self.obstacles.get(index)?.as_ref()
    }

    /// Awaits the try of the lock at `index`, and reads ahead meanwhile.
    pub(super) async fn during(
        &mut self,
        index: usize,
        mut attempt: BoxFuture<'_, Result<Option<G>>>,
    ) -> Result<Option<G>> {
        loop {
            if self.needs_group(index) && self.take_turn(index) {
                self.read_group(self.unread_from.max(index + 1), self.group_size.get());
            }
            tokio::select! {
                biased;
                Some((read, obstacle)) = self.reads.next() => self.note_answer(read, obstacle),
                result = &mut attempt => {
                    self.has_refusal |= matches!(result, Ok(None));
                    return result;
                }
            }
        }
    }

    /// True if the search, which is at `index`, has passed all locks that were read and look free.
    fn needs_group(&self, index: usize) -> bool {
        if !self.has_refusal || !self.reads.is_empty() || self.unread_from == self.locks.len() {
            return false;
        }
        (index..self.unread_from).all(|ahead| self.obstacle(ahead).is_some())
    }

    /// Only one search of a handle reads ahead. The groups of many would make each other's tries time out.
    fn take_turn(&mut self, index: usize) -> bool {
        if self.turn.is_none() {
            self.turn = self.locks[index].owner().lookahead_turn.try_lock().ok();
        }
        self.turn.is_some()
    }

    fn read_group(&mut self, start: usize, size: usize) {
        self.unread_from = self.locks.len().min(start + size);
        self.obstacles.resize(self.unread_from, None);
        self.first_answer = None;
        for index in start..self.unread_from {
            let lock = self.locks[index];
            self.reads.push(Box::pin(async move { (index, lock.obstacle().await) }));
        }
    }

    fn note_answer(&mut self, index: usize, obstacle: Option<HeldBy>) {
        // A store can show an entry that has ended until a request removes it, as ZooKeeper does with a minimum hold.
        self.obstacles[index] = obstacle.filter(|by| by.remaining != Some(Duration::ZERO));
        let first_answer = *self.first_answer.get_or_insert_with(Instant::now);
        if self.reads.is_empty() {
            self.group_size.adjust(first_answer.elapsed());
        }
    }
}
