//! Requesting a lease.

pub(super) mod lock;
pub(super) mod shared;

use std::time::Duration;

use lock_core::kit::sql::{Home, row_name_of};
use lock_core::{Attempt, Claim, Contention, HeldBy, Result};
use lock_sql::{MARK_INTERVAL, Turn, leaves_mark, may_have_mark, note_mark, turn};

use crate::layout::record::to_micros;
use crate::layout::statement::Value;
use crate::protocol::Context;
use crate::protocol::acquire::shared::take_over;
use crate::protocol::outcome::Obstacle;
use crate::protocol::publish::announce;
use crate::protocol::wait::take_departures;

/// The retry interval for a row that stays locked, where no lease says how long to wait.
const LOCKED_ROW_RETRY_INTERVAL: Duration = Duration::from_millis(25);

/// Requests a lease once. `None` means that another transaction is changing the name.
pub(super) async fn request(cx: &Context, claim: &Claim, is_last: bool) -> Result<Option<Attempt>> {
    let attempt = match Home::of(claim)[0] {
        Home::Share => cx.share_requests.run(claim.clone()).await?,
        // This grant also removes the mark and the queue entry.
        Home::Name if may_have_mark(claim) || turn(claim) == Turn::Admitted => take_over(cx, claim).await?,
        Home::Name => match cx.requests.run(claim.clone()).await? {
            Some(Attempt::Held(held)) if Obstacle::of(&held) == Obstacle::Shares => take_over(cx, claim).await?,
            attempt => attempt,
        },
    };
    if turn(claim) == Turn::Admitted {
        drop(take_departures(claim));
    }
    Ok(match attempt {
        Some(Attempt::Held(held))
            if leaves_mark(claim) && claim.share().is_exclusive() && !held.by.share.is_exclusive() =>
        {
            Some(Attempt::Held(leave_mark(cx, claim, held).await?))
        }
        Some(Attempt::Granted(_)) if claim.value().is_some() => {
            announce(cx, claim).await;
            attempt
        }
        // Another request is about to be granted, or the last lease still fences a transaction.
        None if is_last => Some(Attempt::Held(Contention::new(HeldBy::default(), LOCKED_ROW_RETRY_INTERVAL))),
        attempt => attempt,
    })
}

/// Leaves or extends the mark of a claim that waits for readers.
async fn leave_mark(cx: &Context, claim: &Claim, mut held: Contention) -> Result<Contention> {
    note_mark(claim);
    let values = [row_name_of(claim).into(), claim.holder().into(), Value::Number(to_micros(2 * MARK_INTERVAL))];
    cx.client.run(&cx.statements.mark, &values).await?;
    held.retry_after = held.retry_after.min(MARK_INTERVAL);
    Ok(held)
}
