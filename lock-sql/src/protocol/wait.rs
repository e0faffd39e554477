//! Waiting for a turn.
//!
//! A waiter at the front of the queue watches the holders, as it would without a queue, so releases need not know
//! about the queue. The others watch their predecessor, or poll.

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
        poll(dialect, claim, held, &position).await.map(|()| true)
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
async fn poll<D: Waits>(dialect: &D, claim: &Claim, held: &Contention, first: &QueuePosition) -> Result<()> {
    let queue = dialect.queue();
    let share = claim.share();
    let interval = PollInterval::new(SHORTEST_PAUSE, queue.poll_interval);
    let mut ahead = first.ahead;
    let mut is_at_front = first.is_at_front(share);
    let mut permit = None;
    loop {
        let rank = if is_at_front { 0 } else { u32::try_from(ahead).unwrap_or(u32::MAX) };
        let pause = state::<D>(claim).poll.next_pause(rank, interval);
        if is_at_front && permit.is_none() {
            permit = queue.fast_pollers.try_acquire().ok();
        }
        if is_at_front && (permit.is_none() || pause == queue.poll_interval) {
            drop(permit);
            // The dialect can serve many names with one statement.
            return dialect.wait(claim, held, first.obstacle()).await;
        }
        sleep(pause.min(LONGEST_PAUSE)).await;
        let slot = (rank > 1).then(|| queue.distant_polls.try_acquire());
        if matches!(slot, Some(Err(_))) {
            continue;
        }
        // Shares can only keep a claim out, so they need not be read while something else already does.
        let mut position = look(dialect, &queue.statements.look_ahead, claim).await?;
        if position.may_be_shared && position.admits(share) {
            position = look(dialect, &queue.statements.look, claim).await?;
        }
        if position.admits(share) || position.is_evicted {
            return Ok(());
        }
        ahead = position.ahead;
        is_at_front = position.is_at_front(share);
        let mut state = state::<D>(claim);
        if !position.is_distant(share) {
            state.far_behind = None;
        }
        state.last_wait = if ahead == first.ahead { WaitOutcome::Unchanged } else { WaitOutcome::Unknown };
    }
}
