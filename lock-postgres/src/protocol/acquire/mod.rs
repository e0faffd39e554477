//! Requesting a lease.

pub(super) mod lock;
pub(super) mod shared;

use std::sync::atomic::Ordering;
use std::time::Duration;

use lock_core::kit::sql::{Home, row_name_of};
use lock_core::{Contention, HeldBy, Result};
use lock_sql::{Answer, MARK_INTERVAL, Obstacle, Request, Turn};

use crate::layout::record::{claim_values, to_micros};
use crate::layout::statement::Value;
use crate::protocol::Context;
use crate::protocol::acquire::shared::take_over;
use crate::protocol::publish::announce;

/// The retry interval for a row that stays locked, where no lease says how long to wait.
const LOCKED_ROW_RETRY_INTERVAL: Duration = Duration::from_millis(25);

/// Requests a lease once.
pub(super) async fn request(cx: &Context, request: Request<'_>) -> Result<Answer> {
    let Request { claim, turn, .. } = request;
    let answer = match Home::of(claim)[0] {
        Home::Share => cx.share_requests.run((claim.clone(), turn)).await?,
        // This grant also removes the mark.
        Home::Name if request.has_mark.load(Ordering::Relaxed) => take_over(cx, claim, turn).await?,
        Home::Name if turn == Turn::Admitted => {
            let reply = cx.client.run(&cx.statements.admit, &claim_values(claim)).await?;
            match reply.rows.first() {
                Some(row) => cx.decoder.answer(claim, &cx.decoder.decode(&reply, row)?),
                None => take_over(cx, claim, turn).await?,
            }
        }
        Home::Name => match cx.requests.run((claim.clone(), turn)).await? {
            Answer::Held(Obstacle::Shares, _) => take_over(cx, claim, turn).await?,
            answer => answer,
        },
    };
    Ok(match answer {
        Answer::Held(obstacle, mut held)
            if request.leaves_mark && claim.share().is_exclusive() && !held.by.share.is_exclusive() =>
        {
            request.has_mark.store(true, Ordering::Relaxed);
            let values =
                [row_name_of(claim).into(), claim.holder().into(), Value::Number(to_micros(2 * MARK_INTERVAL))];
            cx.client.run(&cx.statements.mark, &values).await?;
            held.retry_after = held.retry_after.min(MARK_INTERVAL);
            Answer::Held(obstacle, held)
        }
        Answer::Granted(_) if claim.value().is_some() => {
            announce(cx, claim).await;
            answer
        }
        // Another request is about to be granted, or the last lease still fences a transaction.
        Answer::Busy if request.is_last => {
            Answer::Held(Obstacle::Unannounced, Contention::new(HeldBy::default(), LOCKED_ROW_RETRY_INTERVAL))
        }
        answer => answer,
    })
}
