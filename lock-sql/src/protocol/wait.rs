//! Waiting for a turn.
//!
//! A waiter at the front of the queue watches the holders, as it would without a queue, so releases need not know
//! about the queue. The others watch their predecessor, or poll.
//!
//! Only the release of a share reads the queue, to wake every waiter that now fits.
//!
//! With notifications, deleting an entry wakes only the waiter behind it, so a handover takes four calls with any
//! number of waiters: the first request, entering the queue, the grant and the release. If the entry's claim got an
//! exclusive lease of a second or more, that waiter is woken at the lease's end instead. Without notifications, waiters
//! poll, and less often the more releases they still need.

use std::future::pending;
use std::time::Duration;

use lock_core::{Claim, Contention, HeldBy, LockName, PollInterval, Result};
use tokio::time::sleep;

use crate::protocol::claim::{Position, WaitOutcome, state};
use crate::protocol::crowding::{DISCONNECTED_PAUSE, Distance, unless_crowded};
use crate::protocol::dialect::{Obstacle, Waits};
use crate::protocol::position::QueuePosition;
use crate::protocol::queue::look;

const SHORTEST_PAUSE: Duration = Duration::from_millis(1);
/// Shorter than a distant waiter's refresh interval, so that a poll can spare the refresh from reading the queue.
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// Waits until another request may succeed, or may find the claim further ahead.
pub async fn wait<D: Waits>(dialect: &D, claim: &Claim, held: &Contention) -> Result<()> {
    let position = {
        let mut state = state::<D>(claim);
        // A claim that was released since its request is a user again, or it would hide a holder from the count.
        state.usage.get_or_insert_with(|| dialect.usage().clone());
        state.position.clone()
    };
    let _waiting = dialect.usage().start_waiting();
    let distance = match &position {
        Some(Position::Queued(position)) if position.is_far(claim.share()) => Distance::Far,
        _ => Distance::Near,
    };
    if let Some(outcome) = unless_crowded(dialect, distance, wait_at(dialect, claim, held, position)).await {
        return outcome;
    }
    if held.has_leased_entry {
        // The engine ends the wait when the entry has to be refreshed.
        return pending().await;
    }
    sleep(DISCONNECTED_PAUSE).await;
    Ok(())
}

/// Waits until the holders of a name, or their values, may differ from those that were `seen`.
pub async fn changed<D: Waits>(dialect: &D, name: &LockName, seen: &[HeldBy]) -> Result<()> {
    let _usage = dialect.usage().clone();
    let _waiting = dialect.usage().start_waiting();
    if let Some(outcome) = unless_crowded(dialect, Distance::Near, dialect.changed(name, seen)).await {
        return outcome;
    }
    sleep(DISCONNECTED_PAUSE).await;
    Ok(())
}

async fn wait_at<D: Waits>(dialect: &D, claim: &Claim, held: &Contention, position: Option<Position>) -> Result<()> {
    let position = match position {
        Some(Position::Queued(position)) => position,
        Some(Position::Refused(obstacle)) => return dialect.wait(claim, held, obstacle).await,
        // The claim has to enter the queue or extend its entry first.
        None if held.has_leased_entry => return pending().await,
        None => return dialect.wait(claim, held, Obstacle::Lease).await,
    };
    let has_turn = if !dialect.listen().await {
        tokio::select! {
            biased;
            () = dialect.until_admitted(claim) => Ok(true),
            polled = poll(dialect, claim, held, &position) => polled.map(|()| true),
        }
    } else if position.is_at_front(claim.share()) {
        dialect.wait(claim, held, position.obstacle()).await.map(|()| true)
    } else {
        // Set first, because the wait is dropped when it is time to refresh the entry.
        state::<D>(claim).last_wait = WaitOutcome::Unchanged;
        dialect.departure(claim, position.predecessor.as_deref().unwrap_or_default(), position.ahead).await
    };
    let mut state = state::<D>(claim);
    state.last_wait = if matches!(has_turn, Ok(true)) { WaitOutcome::TurnReached } else { WaitOutcome::Unknown };
    state.far_behind = None;
    has_turn.map(drop)
}

/// Polls until the queue admits the claim, or until the holders may have let it in at the front. It only reads.
///
/// | [rank](QueuePosition::rank) | the claim polls |
/// |---|---|
/// | 0 | if it is one of the store's few fast pollers, and until its pauses have grown to the poll interval |
/// | 1 | after each pause |
/// | more | after each pause, unless too many distant waiters are polling |
async fn poll<D: Waits>(dialect: &D, claim: &Claim, held: &Contention, first: &QueuePosition) -> Result<()> {
    let queue = dialect.queue();
    let share = claim.share();
    let interval = PollInterval::new(SHORTEST_PAUSE, queue.poll_interval);
    let mut position = first.clone();
    let mut fast_poller = None;
    loop {
        let rank = position.rank(share);
        let pause = state::<D>(claim).poll.next_pause(rank, interval);
        if rank == 0 {
            if fast_poller.is_none() {
                fast_poller = queue.fast_pollers.try_acquire().ok();
            }
            if fast_poller.is_none() || pause == queue.poll_interval {
                drop(fast_poller);
                // The dialect can serve many names with one statement.
                return dialect.wait(claim, held, first.obstacle()).await;
            }
        }
        sleep(pause.min(LONGEST_PAUSE)).await;
        let _distant_poll = if rank > 1 {
            let Ok(permit) = queue.distant_polls.try_acquire() else { continue };
            Some(permit)
        } else {
            None
        };
        position = poll_position(dialect, claim, &position).await?;
        if position.admits(share) || position.is_evicted {
            return Ok(());
        }
        // Recorded after each poll, because the wait is dropped when it is time to refresh the entry.
        let mut state = state::<D>(claim);
        if !position.is_distant(share) {
            state.far_behind = None;
        }
        state.last_wait = if position.ahead == first.ahead { WaitOutcome::Unchanged } else { WaitOutcome::Unknown };
    }
}

/// Reads the claim's position. Shares can only keep it out, so they are not read while something else already does.
async fn poll_position<D: Waits>(dialect: &D, claim: &Claim, last: &QueuePosition) -> Result<QueuePosition> {
    let statements = &dialect.queue().statements;
    if !last.waits_only_for_shares(claim.share()) {
        let mut position = look(dialect, &statements.look_ahead, claim).await?;
        if !position.may_be_shared {
            return Ok(position);
        }
        if !position.admits(claim.share()) {
            // The last count is the best estimate for the rank.
            position.holders = last.holders;
            return Ok(position);
        }
    }
    look(dialect, &statements.look, claim).await
}
