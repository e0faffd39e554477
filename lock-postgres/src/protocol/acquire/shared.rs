//! Requests for shares, and for locks whose name has shares.

use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::PendingOp;
use lock_core::kit::sql::row_name_of;
use lock_core::{Attempt, Claim, Contention, HeldBy, Result, Space};
use lock_sql::{Description, acquire_for, reserved, turn};
use tokio::task::JoinSet;

use crate::client::pool::{PooledConnection, RunStatement as _};
use crate::client::reply::Reply;
use crate::layout::record::{READERS, batch_values, claim_values};
use crate::layout::statement::Value;
use crate::protocol::Context;
use crate::protocol::acquire::lock::group_by;
use crate::protocol::outcome::{ObservedRow, Obstacle, RowDecoder};
use crate::protocol::prune::maybe_prune;

type Request = PendingOp<Claim, Option<Attempt>>;

/// The retry interval while the row of an expired share is locked, by a transaction that it fences or that removes it.
const ENDED_SHARE_RETRY_INTERVAL: Duration = Duration::from_millis(25);

/// Sends one statement for each group of equal shares of one name. None of them waits for a row.
pub(crate) async fn execute(cx: Arc<Context>, batch: Vec<Request>) {
    let mut requests = JoinSet::new();
    for equal in group_by(batch, |claim| (row_name_of(claim), claim.share().limit(), turn(claim))) {
        requests.spawn(request(cx.clone(), equal));
    }
    while requests.join_next().await.is_some() {}
}

async fn request(cx: Arc<Context>, requests: Vec<Request>) {
    let slots = match cx.share_slots.get() {
        Ok(slots) => slots,
        Err(error) => return PendingOp::reject_all(requests, &error),
    };
    // The semaphore is never closed.
    let _permit = slots.acquire().await;
    let Some((mut connection, requests)) = acquire_for(&cx.client.pools, requests).await else { return };
    match grant(&cx, &mut connection, &requests).await {
        Ok(observed) => {
            for (position, PendingOp { op, reply, .. }) in requests.into_iter().enumerate() {
                reply.send(Ok(observed.attempt(&cx.decoder, position, &op)));
            }
        }
        Err(error) => PendingOp::reject_all(requests, &error),
    }
}

async fn grant(cx: &Context, connection: &mut PooledConnection, requests: &[Request]) -> Result<ObservedShares> {
    let (name, share) = (row_name_of(&requests[0].op), requests[0].op.share());
    let mut values = batch_values(requests.iter().map(|pending| &pending.op), Description::of);
    values[0] = name.into();
    // A semaphore's row has no holder, because no lock has its name.
    values.extend([
        Value::Number(share.limit().into()),
        Value::text(if share.space() == Space::Locks { READERS } else { "" }),
    ]);
    let statement = cx.statements.grant.get(turn(&requests[0].op));
    let read = |reply| ObservedShares::read(&cx.decoder, &reply, requests.len());
    let mut observed = read(connection.run(statement, &values).await?)?;
    if observed.name.is_none() {
        connection.run(&cx.statements.insert_free, &values[..1]).await?;
        observed = read(connection.run(statement, &values).await?)?;
        maybe_prune(cx, connection, 1).await;
    }
    Ok(observed)
}

/// Requests a lock whose name has or had shares, or for a claim that the queue has admitted.
pub(super) async fn take_over(cx: &Context, claim: &Claim) -> Result<Option<Attempt>> {
    let values = claim_values(claim);
    let reply = cx.client.run(cx.statements.take_over.get(turn(claim)), &values).await?;
    let observed = ObservedShares::read(&cx.decoder, &reply, 1)?;
    if observed.name.is_none() {
        // The row was removed while the claim waited.
        cx.client.run(&cx.statements.insert_free, &values[..1]).await?;
    }
    Ok(observed.attempt(&cx.decoder, 0, claim))
}

/// The rows of a name after some claims requested it.
struct ObservedShares {
    /// The row of each claim that was granted.
    granted: Vec<Option<ObservedRow>>,
    name: Option<ObservedRow>,
    in_the_way: Option<(Obstacle, ObservedRow)>,
}

impl ObservedShares {
    fn read(decoder: &RowDecoder, reply: &Reply, claims: usize) -> Result<ObservedShares> {
        let mut all = ObservedShares { granted: (0..claims).map(|_| None).collect(), name: None, in_the_way: None };
        for row in &reply.rows {
            let observed = decoder.decode(reply, row)?;
            match reply.get::<i64>(row, "entry")? {
                0 => all.name = Some(observed),
                -1 => all.in_the_way = Some((Obstacle::Shares, observed)),
                // The mark of a waiting claim.
                -2 => all.in_the_way = Some((Obstacle::Unannounced, observed)),
                _ => all.granted[reply.entry(row, claims)?] = Some(observed),
            }
        }
        Ok(all)
    }

    /// The outcome for the claim at `position`, or `None` if another transaction is changing the name.
    fn attempt(&self, decoder: &RowDecoder, position: usize, claim: &Claim) -> Option<Attempt> {
        if let Some(row) = self.granted.get(position)?.as_ref() {
            return Some(Attempt::Granted(decoder.lease(claim, row)));
        }
        let name = self.name.as_ref()?;
        if !name.row.is_shared() && name.row.holder.is_some() && !name.row.remaining.is_zero() {
            return decoder.attempt(claim, name);
        }
        if name.is_reserved {
            return Some(reserved());
        }
        match &self.in_the_way {
            // The share has expired, but still fences a transaction.
            Some((_, ended)) if ended.row.remaining.is_zero() => {
                let mut by = HeldBy::default();
                by.share = ended.row.held_by().share;
                Some(Attempt::Held(
                    Contention::new(by, ENDED_SHARE_RETRY_INTERVAL).with_version(Obstacle::Unannounced as u64),
                ))
            }
            Some((obstacle, row)) => Some(decoder.held(row, *obstacle)),
            // The last share went to another claim of the same statement.
            None => Some(decoder.held(self.granted.iter().flatten().next()?, Obstacle::Shares)),
        }
    }
}
