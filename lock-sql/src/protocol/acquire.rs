//! Requesting a lease.
//!
//! The queue only orders claims. Exclusion rests on the lease tables alone, so a claim that was admitted a moment ago
//! can safely be granted without another look at the queue.

use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, Error, ErrorKind, HeldBy, Result};
use tokio::time::sleep;

use crate::layout::queue::MAX_AHEAD;
use crate::protocol::Dialect;
use crate::protocol::claim::{Position, Turn, state};
use crate::protocol::entry::{enter, is_unusable, look};
use crate::protocol::queue::Queue;
use crate::protocol::standing::Standing;

const MAX_PAUSE_MS: u64 = 10;
/// The number of claims that enter the queue of one name at a time, so that a burst makes no call time out.
const MAX_ENTERING: usize = 8;
/// The same for distant waiters that extend their entries. On a slow connection, they would delay every handover.
const MAX_EXTENDING: usize = 4;
/// When a claim that exceeded one of these limits tries again.
const BURST_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The [`Contention::version`] if the leases in the way are in the shares table.
pub const BLOCKED_BY_SHARES: u64 = 1;
const RESERVED: u64 = u64::MAX;

/// A dialect's answer to a [`Turn::Newcomer`] that was refused because the name has waiters.
pub fn reserved() -> Attempt {
    Attempt::Held(Contention::new(HeldBy::default(), Duration::ZERO).with_version(RESERVED))
}

/// Requests a lease, through the queue if there is one.
pub async fn request<D: Dialect>(dialect: &D, claim: &Claim) -> Result<Attempt> {
    state(claim).position = None;
    // A quorum's vote is ordered by marks. If the queue held it back, its mark could block the waiters ahead for ever.
    let is_vote = claim.leaves_mark() && !claim.queues();
    let Some(queue) = dialect.queue().filter(|queue| !is_vote && !queue.is_suspended()) else {
        return ask(dialect, claim, Turn::Unqueued).await;
    };
    let attempt = match claim.queues() {
        true => request_in_order(dialect, queue, claim).await,
        false => try_once(dialect, queue, claim).await,
    };
    match attempt {
        Err(error) if is_unusable(&error) => {
            // If this fails too, the queue was not the cause.
            let attempt = ask(dialect, claim, Turn::Unqueued).await?;
            queue.suspend(D::NAME, &error);
            Ok(attempt)
        }
        attempt => attempt,
    }
}

async fn try_once<D: Dialect>(dialect: &D, queue: &Queue<D::Statement>, claim: &Claim) -> Result<Attempt> {
    match ask(dialect, claim, Turn::Newcomer).await? {
        Attempt::Held(held) if held.version == RESERVED => {}
        attempt => return Ok(attempt),
    }
    let standing = look(dialect, &queue.statements.look, claim).await?;
    match standing.admits(claim.share()) {
        true => ask(dialect, claim, Turn::Admitted).await,
        false => Ok(Attempt::Held(contention(&standing))),
    }
}

async fn request_in_order<D: Dialect>(dialect: &D, queue: &Queue<D::Statement>, claim: &Claim) -> Result<Attempt> {
    let (has_entry, is_called) = {
        let mut state = state(claim);
        (state.has_entry, std::mem::take(&mut state.is_called))
    };
    let mut refusal = None;
    if !has_entry || is_called {
        match ask(dialect, claim, if has_entry { Turn::Admitted } else { Turn::Newcomer }).await? {
            Attempt::Held(held) => refusal = Some(held),
            granted => return Ok(granted),
        }
    }
    let (limit, known) = match &refusal {
        Some(held) => (MAX_ENTERING, (!has_entry).then(|| held.by.clone())),
        None => (MAX_EXTENDING, state(claim).far_behind.clone()),
    };
    let entering = queue.start_entering(claim, limit);
    if let Some(by) = known.filter(|_| entering.is_excess) {
        return Ok(Attempt::Held(Contention::new(by, BURST_RETRY_INTERVAL).with_leased_entry()));
    }
    let standing = enter(dialect, queue, claim).await?;
    drop(entering);
    let share = claim.share();
    state(claim).far_behind = standing.is_distant(share).then(|| standing.by.clone());
    // Only the first waiter leaves a mark, which would otherwise keep out the readers ahead of it.
    let needs_mark = standing.ahead == 0 && share.is_exclusive() && !standing.by.share.is_exclusive();
    if !standing.admits(share) && !needs_mark {
        let held = contention(&standing).with_leased_entry();
        state(claim).position = Some(Position::Waiting(Box::new(standing)));
        return Ok(Attempt::Held(held));
    }
    // A locked row or a mark is still there, and asking again could wait for it again.
    let held = match refusal.filter(|held| held.by.holder.is_none() && held.version != RESERVED && !needs_mark) {
        Some(held) => held,
        None => match ask(dialect, claim, Turn::Admitted).await? {
            Attempt::Held(held) => held,
            granted => return Ok(granted),
        },
    };
    state(claim).position = Some(Position::Refused);
    Ok(Attempt::Held(held.with_leased_entry()))
}

fn contention(standing: &Standing) -> Contention {
    let mut by = standing.by.clone();
    by.ahead = u32::try_from(standing.holders + standing.ahead).ok().filter(|_| standing.ahead < MAX_AHEAD);
    let version = if standing.is_share { BLOCKED_BY_SHARES } else { 0 };
    Contention::new(by, standing.changes_in.unwrap_or(Contention::ENTRY_TTL)).with_version(version)
}

/// Sends the dialect's request, and repeats it while other transactions are changing the name.
async fn ask<D: Dialect>(dialect: &D, claim: &Claim, turn: Turn) -> Result<Attempt> {
    state(claim).turn = turn;
    let limit = D::max_requests(claim);
    for tried in 0..limit {
        if let Some(attempt) = dialect.request(claim, tried + 1 == limit).await? {
            if turn == Turn::Admitted && matches!(attempt, Attempt::Granted(_)) {
                state(claim).has_entry = false;
            }
            return Ok(attempt);
        }
        if tried > 1 {
            sleep(Duration::from_millis(tried.min(MAX_PAUSE_MS))).await;
        }
    }
    let text = format!("{}: \"{}\" changed during each of {limit} requests; try again", D::NAME, claim.name());
    Err(Error::refused(ErrorKind::Unavailable, text))
}
