//! Waiting for a turn.
//!
//! A waiter at the front of the queue watches the holders, as it would without a queue, so releases need not know
//! about the queue. The others watch their predecessor, or poll.

use std::time::Duration;

use lock_core::{Claim, Contention, PollInterval, Result};
use tokio::time::{Instant, sleep};

use crate::protocol::Dialect;
use crate::protocol::claim::{Position, Progress, state};
use crate::protocol::entry::look;
use crate::protocol::queue::Queue;
use crate::protocol::standing::Standing;

const SHORTEST_PAUSE: Duration = Duration::from_millis(1);
const IMAGINED_TURNS: u32 = 4;

/// Waits until another request may succeed, or may find the claim further ahead.
pub async fn wait<D: Dialect>(dialect: &D, claim: &Claim, held: &Contention) -> Result<()> {
    let position = state(claim).position.take();
    let (Some(queue), Some(Position::Waiting(standing))) = (dialect.queue(), &position) else {
        // Without a position, the claim has to enter the queue or extend its entry first.
        let is_outside = position.is_none() && held.has_leased_entry;
        return if is_outside { std::future::pending().await } else { dialect.wait(claim, held).await };
    };
    if !queue.notifies {
        poll(dialect, queue, claim, held, standing).await?;
    } else if standing.is_at_front(claim.share()) {
        dialect.wait(claim, held).await?;
    } else {
        let has_ended = dialect.departure(claim, standing.predecessor.as_deref().unwrap_or_default()).await?;
        state(claim).far_behind = None;
        if !has_ended {
            return Ok(());
        }
    }
    state(claim).is_called = true;
    Ok(())
}

/// Polls until the queue admits the claim, or until the holders may have let it in at the front.
async fn poll<D: Dialect>(
    dialect: &D,
    queue: &Queue<D::Statement>,
    claim: &Claim,
    held: &Contention,
    standing: &Standing,
) -> Result<()> {
    let (mut ahead, mut is_at_front) = (standing.ahead, standing.is_at_front(claim.share()));
    let mut permit = None;
    loop {
        let pause = next_pause(claim, if is_at_front { 0 } else { ahead }, queue.poll_interval);
        if is_at_front && permit.is_none() {
            permit = queue.fast_pollers.try_acquire().ok();
        }
        if is_at_front && (permit.is_none() || pause == queue.poll_interval) {
            drop(permit);
            // The dialect can serve many names with one statement.
            return dialect.wait(claim, held).await;
        }
        sleep(pause).await;
        let slot = (!is_at_front && ahead > 1).then(|| queue.distant_polls.try_acquire());
        if matches!(slot, Some(Err(_))) {
            continue;
        }
        // Holders can only keep a claim out, so they need not be read while the entries ahead already do.
        let statements = &queue.statements;
        let mut standing =
            look(dialect, if is_at_front { &statements.look } else { &statements.look_ahead }, claim).await?;
        if !is_at_front && standing.admits(claim.share()) {
            standing = look(dialect, &statements.look, claim).await?;
        }
        state(claim).far_behind.take_if(|_| !standing.is_distant(claim.share()));
        if standing.admits(claim.share()) {
            return Ok(());
        }
        (ahead, is_at_front) = (standing.ahead, standing.is_at_front(claim.share()));
    }
}

/// At the front, the pause grows with the time spent there. Further back, it is half of the expected time until the
/// claim gets there, at the pace of the queue so far. A few imagined turns keep one slow turn from making everybody
/// oversleep, which would slow the queue down further.
fn next_pause(claim: &Claim, ahead: u64, longest: Duration) -> Duration {
    let (now, ahead) = (Instant::now(), u32::try_from(ahead).unwrap_or(u32::MAX));
    let mut state = state(claim);
    let start = state.progress.get_or_insert(Progress { since: now, ahead });
    if ahead == 0 {
        if start.ahead > 0 {
            *start = Progress { since: now, ahead };
        }
        return PollInterval::new(SHORTEST_PAUSE, longest).after(now - start.since);
    }
    let pace = (now - start.since) / (start.ahead.saturating_sub(ahead) + IMAGINED_TURNS);
    (pace / 2).max(SHORTEST_PAUSE).min(longest) * ahead
}
