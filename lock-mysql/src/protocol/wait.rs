//! [`Poller`]: looks whether names are free, for all waiters of a process at once.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use lock_core::kit::locked;
use lock_core::kit::sql::{Home, row_name_of};
use lock_core::runtime::background;
use lock_core::{Claim, Holder, Result};
use tokio::sync::oneshot;

use crate::client::Client;
use crate::client::reply::Reply;
use crate::error;
use crate::layout::record::{bytes, number};
use crate::layout::statement::{Statement, Value};

/// Looks whether names are free, for all waiters of a process at once: the server tells nobody of a
/// release. However many wait, it is one statement for hundreds of names, which only reads, and locks
/// nothing.
#[derive(Debug)]
pub(crate) struct Poller {
    client: Arc<Client>,
    waiters: Arc<Mutex<Waiters>>,
}

/// The waiters by the names of their rows.
#[derive(Debug, Default)]
struct Waiters {
    by_name: HashMap<Vec<u8>, Vec<Waiter>>,
    /// A task looks for them.
    has_task: bool,
}

/// A claim that waits.
#[derive(Debug)]
struct Waiter {
    holder: Holder,
    /// The number of holders that its share admits; `None` if it waits for the whole name.
    limit: Option<u64>,
    hint: oneshot::Sender<Result<()>>,
}

/// Who has a name.
struct Standing {
    is_taken: bool,
    sharers: u64,
    /// The least of their limits.
    least: u64,
    marked_by: Option<Vec<u8>>,
}

/// Maximum number of names in one statement.
const MAX_NAMES: usize = 256;

/// The standing of the names `{names}`. A name without a row is free.
const POLL: &str = "select l.name, l.state not in ('free', 'shared') and l.expires_at > utc_timestamp(6) as taken,
        if(l.wanted_until > utc_timestamp(6), l.wanted_by, null) as marked_by,
        if(l.state = 'shared', (
            select count(*) from {s} h where h.name = l.name and h.expires_at > utc_timestamp(6)), 0) as sharers,
        if(l.state = 'shared', (
            select min(most) from {s} h where h.name = l.name and h.expires_at > utc_timestamp(6)), null) as least
    from {t} l where l.name in ({names})";

impl Poller {
    pub(crate) fn new(client: &Arc<Client>) -> Poller {
        Poller { client: client.clone(), waiters: Arc::default() }
    }

    /// Waits until this claim could be granted what it asks for.
    ///
    /// # Errors
    ///
    /// Those of the look.
    ///
    /// # Cancel safety
    ///
    /// It only reads. A waiter whose future was dropped is looked for no more.
    pub(crate) async fn until_open(&self, claim: &Claim) -> Result<()> {
        let (hint, hinted) = oneshot::channel();
        let limit = (Home::of(claim)[0] == Home::Share).then(|| claim.share().limit().into());
        let waiter = Waiter { holder: claim.holder(), limit, hint };
        let name = row_name_of(claim).into_bytes();
        let background = background()?;
        if !locked(&self.waiters).add(name, waiter) {
            background.spawn(poll(self.client.clone(), self.waiters.clone()));
        }
        hinted.await.unwrap_or_else(|_| Err(error::runtime_ended()))
    }
}

/// Looks for all waiters again and again, until there is none.
async fn poll(client: Arc<Client>, waiters: Arc<Mutex<Waiters>>) {
    loop {
        tokio::time::sleep(client.config().poll_interval).await;
        let Some(names) = awaited_names(&waiters) else { return };
        for names in names.chunks(MAX_NAMES) {
            let standings = look(&client, names).await;
            let mut waiters = locked(&waiters);
            for name in names {
                let answer = standings.as_ref().map(|standings| standings.get(name)).map_err(Clone::clone);
                waiters.tell(name, answer);
            }
        }
    }
}

/// The names that somebody waits for. `None`: nobody waits, and the task is to end.
fn awaited_names(waiters: &Mutex<Waiters>) -> Option<Vec<Vec<u8>>> {
    let mut waiters = locked(waiters);
    waiters.by_name.retain(|_, waiting| {
        waiting.retain(|waiter| !waiter.hint.is_closed());
        !waiting.is_empty()
    });
    waiters.has_task = !waiters.by_name.is_empty();
    waiters.has_task.then(|| waiters.by_name.keys().cloned().collect())
}

async fn look(client: &Arc<Client>, names: &[Vec<u8>]) -> Result<HashMap<Vec<u8>, Standing>> {
    let literals = names.iter().map(|name| Value::Bytes(name.clone()).literal()).collect::<Vec<_>>().join(",");
    let sql = POLL.replace("{names}", &literals);
    let statement = Statement::new("waiting for a lock", sql);
    let reply = client.run(statement.with(&[])).await?;
    read(&reply).ok_or_else(|| reply.unexpected())
}

fn read(reply: &Reply) -> Option<HashMap<Vec<u8>, Standing>> {
    let standing = |row| {
        let standing = Standing {
            is_taken: number::<u8>(row, "taken")? == 1,
            sharers: number(row, "sharers")?,
            least: number(row, "least").unwrap_or(u64::MAX),
            marked_by: bytes(row, "marked_by")?.map(<[u8]>::to_vec),
        };
        Some((bytes(row, "name")??.to_vec(), standing))
    };
    reply.rows().map(standing).collect()
}

impl Waiters {
    /// Adds a waiter; returns whether a task looks for it already.
    fn add(&mut self, name: Vec<u8>, waiter: Waiter) -> bool {
        self.by_name.entry(name).or_default().push(waiter);
        std::mem::replace(&mut self.has_task, true)
    }

    /// Tells the waiters for this name that can be granted it now, or all of an error.
    fn tell(&mut self, name: &[u8], standing: Result<Option<&Standing>>) {
        let Some(waiting) = self.by_name.get_mut(name) else { return };
        for waiter in std::mem::take(waiting) {
            match &standing {
                Ok(standing) if standing.is_some_and(|standing| !standing.admits(&waiter)) => waiting.push(waiter),
                // Its caller may have gone.
                hint => drop(waiter.hint.send(hint.clone().map(drop))),
            }
        }
    }
}

impl Standing {
    fn admits(&self, waiter: &Waiter) -> bool {
        let holder = waiter.holder.as_u128().to_be_bytes();
        let is_marked = self.marked_by.as_ref().is_some_and(|by| by[..] != holder);
        !self.is_taken
            && match waiter.limit {
                None => self.sharers == 0,
                Some(limit) => !is_marked && self.sharers < limit.min(self.least),
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_waiter_is_told_when_the_limits_and_marks_admit_it() {
        let waiter = |limit| Waiter { holder: Holder::from_u128(1), limit, hint: oneshot::channel().0 };
        let standing = |is_taken, sharers, least, marked_by: Option<u128>| {
            let marked_by = marked_by.map(|holder| holder.to_be_bytes().to_vec());
            Standing { is_taken, sharers, least, marked_by }
        };
        for (standing, whole, reader, permit) in [
            (standing(false, 0, u64::MAX, None), true, true, true),
            (standing(true, 0, u64::MAX, None), false, false, false),
            (standing(false, 2, u64::MAX, None), false, true, false),
            (standing(false, 1, 2, None), false, true, true),
            (standing(false, 2, 2, None), false, false, false),
            (standing(false, 0, u64::MAX, Some(2)), true, false, false),
            (standing(false, 0, u64::MAX, Some(1)), true, true, true),
        ] {
            let admits = |limit| standing.admits(&waiter(limit));
            assert_eq!((admits(None), admits(Some(u64::from(u32::MAX))), admits(Some(2))), (whole, reader, permit));
        }
    }
}
