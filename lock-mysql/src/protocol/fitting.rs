//! [`FittingWaiters`]: wakes every waiter of this store for which a name has room.
//!
//! A waiter polls less often the further back it is, so it would be late if many shares are freed together. But this
//! store knows when there may be room: it has just released a share, or one of its waiters has been granted one. It
//! then reads the name's queue once for all its waiters. Those that fit request together, and so share a transaction.
//!
//! This is only a hint. The grant still counts the shares, and a waiter that misses the hint polls.

use std::collections::HashMap;
use std::future::pending;
use std::sync::{Arc, Mutex};

use lock_core::kit::locked;
use lock_core::runtime::background;
use lock_core::{Claim, Holder, Result};
use lock_sql::{row_name_of, spawn_on};
use tokio::sync::oneshot;

use crate::client::Client;
use crate::client::reply::Reply;
use crate::layout::queue;
use crate::layout::record::{holder, number};
use crate::layout::statement::Statement;
use crate::protocol::wait::{NameState, POLL};

/// The queued claims of a store that wait for a share.
#[derive(Debug)]
pub(crate) struct FittingWaiters {
    client: Arc<Client>,
    /// Reads the front of the queue, and then the holders. A waiter that is granted in between counts twice. In the
    /// other order it would not count at all, and a later waiter could take its turn.
    read: Statement,
    names: Mutex<Names>,
}

/// Both maps are by row name.
#[derive(Debug, Default)]
struct Names {
    waiters: HashMap<String, HashMap<Holder, oneshot::Sender<()>>>,
    /// The names for which a task is running.
    reads: HashMap<String, Read>,
}

#[derive(Debug, PartialEq, Eq)]
enum Read {
    /// The name has changed since the last read was sent.
    Due,
    Sent,
}

/// A queue entry.
struct Entry {
    holder: Holder,
    limit: u64,
}

impl FittingWaiters {
    pub(crate) fn new(client: &Arc<Client>) -> Arc<FittingWaiters> {
        let sql = format!("{}; {}", queue::front(), POLL.replace("{names}", "$1"));
        let read = Statement::new("waiting for a lock", sql).hint();
        Arc::new(FittingWaiters { client: client.clone(), read, names: Mutex::default() })
    }

    /// Waits until a [`check`](FittingWaiters::check) finds that the queue admits the claim.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future removes the waiter.
    pub(crate) async fn until_fitting(&self, claim: &Claim) {
        let (hint, hinted) = oneshot::channel();
        let waiting = Waiting { names: &self.names, name: row_name_of(claim), holder: claim.holder() };
        locked(&self.names).waiters.entry(waiting.name.clone()).or_default().insert(waiting.holder, hint);
        if hinted.await.is_err() {
            // Another wait of the same holder has replaced this one.
            pending().await
        }
    }

    /// Wakes the waiters that fit on the claim's name, in the background. Without waiters, it sends nothing.
    pub(crate) fn check(self: &Arc<Self>, claim: &Claim) {
        let name = row_name_of(claim);
        let mut names = locked(&self.names);
        if !names.waiters.contains_key(&name) {
            return;
        }
        let Ok(background) = background() else { return };
        let has_task = names.reads.insert(name.clone(), Read::Due).is_some();
        drop(names);
        if !has_task {
            spawn_on(&background, Box::pin(self.clone().read_while_due(name)));
        }
    }

    async fn read_while_due(self: Arc<Self>, name: String) {
        while self.begin_read(&name) {
            match self.read_fitting(&name).await {
                Ok(holders) => self.wake(&name, &holders),
                // The waiters' own polls report a lasting error.
                Err(error) => tracing::debug!(target: "leasehold", store = "mysql", %error, "could not read the queue"),
            }
        }
    }

    /// Returns false if no read is needed, and the task must end.
    fn begin_read(&self, name: &str) -> bool {
        let mut names = locked(&self.names);
        let is_needed = names.reads.remove(name) == Some(Read::Due) && names.waiters.contains_key(name);
        if is_needed {
            names.reads.insert(name.to_owned(), Read::Sent);
        }
        is_needed
    }

    async fn read_fitting(&self, name: &str) -> Result<Vec<Holder>> {
        let reply = self.client.run(self.read.with(&[name.to_owned().into()])).await?;
        decode(&reply).ok_or_else(|| reply.unexpected())
    }

    fn wake(&self, name: &str, holders: &[Holder]) {
        let mut names = locked(&self.names);
        let Some(waiters) = names.waiters.get_mut(name) else { return };
        let hints: Vec<_> = holders.iter().filter_map(|holder| waiters.remove(holder)).collect();
        drop(names);
        for hint in hints {
            // The caller may have been cancelled.
            _ = hint.send(());
        }
    }
}

/// Removes a waiter when it is dropped.
struct Waiting<'a> {
    names: &'a Mutex<Names>,
    name: String,
    holder: Holder,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let mut names = locked(self.names);
        let Some(waiters) = names.waiters.get_mut(&self.name) else { return };
        waiters.remove(&self.holder);
        if waiters.is_empty() {
            names.waiters.remove(&self.name);
        }
    }
}

fn decode(reply: &Reply) -> Option<Vec<Holder>> {
    let [front, name] = &reply.results[..] else { return None };
    let entry = |row| Some(Entry { holder: holder(row)?, limit: number(row, "most")? });
    let entries: Vec<_> = front.rows.iter().map(entry).collect::<Option<_>>()?;
    // Without a row, the name's first waiters have to insert one, and their own polls tell them so.
    let Some(row) = name.rows.first() else { return Some(Vec::new()) };
    Some(fitting(NameState::read(row)?, &entries))
}

/// Returns the holders of the first entries, as far as all of them can be granted together.
fn fitting(mut state: NameState, entries: &[Entry]) -> Vec<Holder> {
    let mut holders = Vec::new();
    for entry in entries {
        if !state.admits(entry.holder, Some(entry.limit)) {
            break;
        }
        state.sharers += 1;
        state.least = state.least.min(entry.limit);
        holders.push(entry.holder);
    }
    holders
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_waiter_fits_that_would_take_what_an_earlier_one_needs() {
        const READER: u64 = u32::MAX as u64;
        for (sharers, least, limits, count) in [
            (0, u64::MAX, &[3, 3, 3, 3][..], 3),
            (2, 3, &[3, 3], 1),
            (3, 3, &[3], 0),
            (1, 2, &[9, 9], 1),
            (0, u64::MAX, &[2, 9, 9], 2),
            (2, 9, &[2, 9], 0),
            (5, READER, &[READER, READER, 1, READER], 2),
            (0, u64::MAX, &[1, READER], 1),
        ] {
            let entry = |(&limit, number): (&u64, u128)| Entry { holder: Holder::from_u128(number), limit };
            let entries: Vec<_> = limits.iter().zip(1..).map(entry).collect();
            let state = NameState { is_taken: false, sharers, least, marked_by: None };
            let first: Vec<_> = entries[..count].iter().map(|entry| entry.holder).collect();
            assert_eq!(fitting(state, &entries), first, "{sharers} holders of {least}, and {limits:?}");
        }
    }
}
