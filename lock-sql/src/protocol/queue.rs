//! [`Queue`]: a store's access to the optional queue table.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::kit::sql::row_name_of;
use lock_core::{Claim, Contention, Error, ErrorKind, Result};
use tokio::time::Instant;

use crate::client::Response as _;
use crate::layout::queue::{QueueStatements, Standing};
use crate::layout::record::{Description, to_micros};
use crate::protocol::Dialect;
use crate::protocol::claim::state;

/// How long the table is left alone after it turned out to be missing or forbidden.
const SUSPENSION: Duration = Duration::from_secs(10);
/// The number of claims that enter the queue of one name at a time. The core withdraws most of a larger burst.
const MAX_ENTERING: usize = 128;
/// One new entry in this many prunes the table.
const PRUNE_ONE_IN: u128 = 251;
/// How long a lapsed entry keeps its place, if nobody passes it.
const KEEP_LAPSED: Duration = Duration::from_secs(600);

/// A store's access to the queue table.
#[derive(Debug)]
pub struct Queue<S> {
    pub(crate) statements: QueueStatements<S>,
    /// The dialect reports releases and departures, so waiters need not poll.
    pub(crate) notifies: bool,
    pub(crate) poll_interval: Duration,
    suspended_until: Mutex<Option<Instant>>,
    entering: Mutex<HashMap<String, usize>>,
}

impl<S> Queue<S> {
    /// Creates the queue of a store whose waiters are notified, or else poll up to every `poll_interval`.
    pub fn new(statements: QueueStatements<S>, notifies: bool, poll_interval: Duration) -> Queue<S> {
        Queue { statements, notifies, poll_interval, suspended_until: Mutex::default(), entering: Mutex::default() }
    }

    pub(crate) fn is_suspended(&self) -> bool {
        locked(&self.suspended_until).is_some_and(|until| Instant::now() < until)
    }

    pub(crate) fn suspend(&self, store: &'static str, error: &Error) {
        if locked(&self.suspended_until).replace(Instant::now() + SUSPENSION).is_none() {
            tracing::warn!(target: "leasehold", store, %error, "the queue table is unusable, so waiters are unordered");
        }
    }

    /// Counts a claim as entering until the result is dropped. `None` if too many are.
    pub(crate) fn start_entering(&self, claim: &Claim) -> Option<Entering<'_>> {
        let (name, mut entering) = (row_name_of(claim), locked(&self.entering));
        let count = entering.entry(name.clone()).or_default();
        (*count < MAX_ENTERING).then(|| {
            *count += 1;
            Entering { counts: &self.entering, name }
        })
    }
}

pub(crate) struct Entering<'a> {
    counts: &'a Mutex<HashMap<String, usize>>,
    name: String,
}

impl Drop for Entering<'_> {
    fn drop(&mut self) {
        let mut counts = locked(self.counts);
        match counts.get_mut(&self.name) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(counts.remove(&self.name)),
        }
    }
}

/// Returns true if `error` can mean that the queue table, or a privilege on it, is gone.
pub(crate) fn is_unusable(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::InvalidConfig | ErrorKind::Denied)
}

/// Runs a statement that has nothing to do without the table.
pub(crate) async fn run_if_usable<D: Dialect>(
    dialect: &D,
    statement: fn(&QueueStatements<D::Statement>) -> &D::Statement,
    values: &[D::Value],
) -> Result<Option<D::Reply>> {
    let Some(queue) = dialect.queue() else { return Ok(None) };
    match dialect.run(statement(&queue.statements), values).await {
        Err(error) if is_unusable(&error) => Ok(None),
        reply => reply.map(Some),
    }
}

pub(crate) async fn standing<D: Dialect>(
    dialect: &D,
    statement: &D::Statement,
    values: &[D::Value],
) -> Result<Standing> {
    let reply = dialect.run(statement, values).await?;
    Standing::read(&reply, |row| dialect.held_by(&reply, row)).ok_or_else(|| reply.unexpected())
}

/// Reads where the claim stands.
pub(crate) async fn look<D: Dialect>(dialect: &D, queue: &Queue<D::Statement>, claim: &Claim) -> Result<Standing> {
    let values = [row_name_of(claim).into(), claim.holder().into(), u64::from(claim.share().limit()).into()];
    standing(dialect, &queue.statements.look, &values).await
}

/// Creates or extends the claim's entry, and reads where it stands.
pub(crate) async fn enter<D: Dialect>(dialect: &D, queue: &Queue<D::Statement>, claim: &Claim) -> Result<Standing> {
    // Noted before sending, because the reply may be lost.
    let is_new = !std::mem::replace(&mut state(claim).has_entry, true);
    if is_new
        && claim.holder().as_u128().is_multiple_of(PRUNE_ONE_IN)
        && let Err(error) = prune(dialect, KEEP_LAPSED).await
    {
        tracing::debug!(target: "leasehold", store = D::NAME, %error, "could not prune the queue table");
    }
    dialect.watch_departures(claim);
    let values = [
        row_name_of(claim).into(),
        claim.holder().into(),
        u64::from(claim.share().limit()).into(),
        Description::with(claim, claim.share(), None).into(),
        to_micros(Contention::ENTRY_TTL).into(),
    ];
    standing(dialect, &queue.statements.enter, &values).await
}

/// Deletes the claim's entry, if it may have one.
pub(crate) async fn leave<D: Dialect>(dialect: &D, claim: &Claim) -> Result<()> {
    if claim.queues() && state(claim).has_entry {
        run_if_usable(dialect, |queue| &queue.leave, &[row_name_of(claim).into(), claim.holder().into()]).await?;
        state(claim).has_entry = false;
    }
    Ok(())
}

/// Deletes the entries of dead waiters that nobody has passed.
pub(crate) async fn prune<D: Dialect>(dialect: &D, idle: Duration) -> Result<()> {
    run_if_usable(dialect, |queue| &queue.prune, &[to_micros(idle.min(KEEP_LAPSED)).into()]).await.map(drop)
}
