//! Batches of releases.

use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::PendingOp;
use lock_core::kit::sql::Home;
use lock_core::{Claim, Holder, Result};
use tokio::time::sleep;

use crate::client::pool::{PooledConnection, RunStatement as _};
use crate::client::reply::Reply;
use crate::error;
use crate::layout::record::{lease_keys, to_micros, token_limit};
use crate::layout::statement::{Statement, Value};
use crate::layout::statements::Statements;
use crate::protocol::{Context, locked_row_pauses};

type Release = PendingOp<(Claim, Duration), bool>;

/// Other statements lock a share's row only for a moment, so its pauses are 1 ms up to this.
const MAX_SHARE_PAUSE_MS: u64 = 9;

/// A crash can undo the release of a lease with up to this TTL, which then blocks its name until it expires.
const MAX_UNSYNCED_TTL: Duration = Duration::from_secs(60);

/// Returns true if the release need not wait for the disk. A grant that was not seen may still be committing.
fn may_skip_sync(claim: &Claim) -> bool {
    claim.ttl() <= MAX_UNSYNCED_TTL && !claim.is_fixed() && claim.token().is_some() && !claim.is_in_doubt()
}

/// Releases leases in one table. Those whose rows are locked follow in a task.
pub(super) async fn execute(cx: Arc<Context>, home: Home, mut releases: Vec<Release>) {
    // The next holder is waiting, and the release checks the connection itself.
    let mut connection = match cx.client.pool.acquire_unchecked().await {
        Ok(connection) => connection,
        Err(error) => return PendingOp::reject_all(releases, &error),
    };
    releases.retain(|pending| pending.reply.is_wanted());
    if releases.is_empty() {
        return;
    }
    // Only the statement for a single lock waits for a locked row.
    let is_single = home == Home::Name && releases.len() == 1;
    let rest = release(&cx, &mut connection, home, is_single, releases).await;
    if !rest.is_empty() {
        tokio::spawn(retry(cx, home, rest));
    }
}

/// Retries releases whose rows were locked. Others can use the connection during the pauses.
async fn retry(cx: Arc<Context>, home: Home, mut rest: Vec<Release>) {
    let (statement, pauses): (_, Vec<_>) = match home {
        Home::Name => (&cx.statements.release.batch, locked_row_pauses().collect()),
        Home::Share => (&cx.statements.release_shares, (1..=MAX_SHARE_PAUSE_MS).map(Duration::from_millis).collect()),
    };
    for pause in pauses {
        sleep(pause).await;
        let Some((mut connection, releases)) = cx.client.pool.acquire_for(rest).await else { return };
        rest = release(&cx, &mut connection, home, false, releases).await;
        if rest.is_empty() {
            return;
        }
    }
    PendingOp::reject_all(rest, &error::row_locked(&cx.client.config().location(), statement.action));
}

/// Answers the callers, and returns the releases whose rows are locked.
async fn release(
    cx: &Context,
    connection: &mut PooledConnection,
    home: Home,
    is_single: bool,
    releases: Vec<Release>,
) -> Vec<Release> {
    // In one statement, a repeated release would leave a second placeholder.
    let mut parts = PendingOp::split_by_key(releases, |(claim, linger)| (!linger.is_zero()).then(|| claim.holder()));
    let mut rest = Vec::new();
    while let Some(part) = parts.pop() {
        let (statement, values) = prepare(&cx.statements, home, is_single, &part);
        match connection.run(statement, &values).await.and_then(|reply| Ok(outcomes(&reply, home, part.len())?)) {
            Ok(outcomes) => {
                for (pending, outcome) in part.into_iter().zip(outcomes) {
                    match outcome {
                        Some(outcome) => pending.reply.send(outcome),
                        None => rest.push(pending),
                    }
                }
            }
            Err(failed) => PendingOp::reject_all(failed.bisect(part, &mut parts), &failed.error),
        }
    }
    rest
}

fn prepare<'s>(
    statements: &'s Statements,
    home: Home,
    is_single: bool,
    releases: &[Release],
) -> (&'s Statement, Vec<Value>) {
    let skips_sync = releases.iter().all(|pending| may_skip_sync(&pending.op.0));
    let release = if skips_sync { &statements.release_unsynced } else { &statements.release };
    if is_single {
        let (claim, _) = &releases[0].op;
        let values = vec![Value::text(claim.name()), claim.holder().into(), Value::Number(token_limit(claim))];
        return (&release.single, values);
    }
    let claims = releases.iter().map(|pending| &pending.op.0);
    let [names, holders] = lease_keys(claims.clone());
    let tokens = Value::Numbers(claims.map(token_limit).collect());
    if home == Home::Name {
        return (&release.batch, vec![names, holders, tokens]);
    }
    let lingers = releases.iter().map(|pending| if pending.op.1.is_zero() { 0 } else { to_micros(pending.op.1) });
    let placeholders = Value::Texts(releases.iter().map(|_| Holder::fresh().to_string()).collect());
    (&statements.release_shares, vec![names, holders, Value::Numbers(lingers.collect()), placeholders, tokens])
}

/// Whether each lease was held, or `None` if its row is locked.
fn outcomes(reply: &Reply, home: Home, count: usize) -> Result<Vec<Option<Result<bool>>>> {
    let mut outcomes = vec![Some(reply.found_nothing().map(|()| false)); count];
    for row in &reply.rows {
        let outcome = &mut outcomes[reply.entry(row, count)?];
        match (reply.get(row, "held")?, reply.get(row, "locked")?) {
            (Some(true), _) => *outcome = Some(Ok(true)),
            (_, true) => *outcome = None,
            // The statement for shares also returns a row for a lease that it did not find.
            (Some(false), false) if home == Home::Name => *outcome = Some(Ok(false)),
            _ => {}
        }
    }
    Ok(outcomes)
}
