//! [`RequestSender`]: sends a batch of requests.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use lock_core::kit::{self, BatchExecutor, PendingOp, sql};
use lock_core::{Attempt, Claim, LockName, Result};

use super::batch::{batcher, connect, run};
use crate::columns::row_columns;
use crate::database::Database;
use crate::description::{Description, value_of};
use crate::pool::PooledConnection;
use crate::pruner::Pruner;
use crate::row::{Row, to_micros};
use crate::row_decoder::RowDecoder;
use crate::row_name::row_name_of;
use crate::statement::{Statement, Step, Value, places};
use crate::statements::insert_free;

type PendingRequest = PendingOp<Claim, Option<Attempt>>;

/// Sends batches of requests for locks.
#[derive(Debug)]
pub(crate) struct RequestSender {
    database: Arc<Database>,
    decoder: Arc<RowDecoder>,
    pruner: Arc<Pruner>,
    sql: String,
    batcher: kit::Batcher<Claim, Option<Attempt>>,
}

/// Grants those of the `{claims}` whose lock is free, has expired, or is the claim's own, and returns
/// the rows of their `{names}`.
///
/// A row that is missing is not inserted. One whose last lease fences a transaction is not granted, nor
/// waited for: that transaction has locked its row in the table of the fence. An update computes its
/// columns from left to right, and the condition says the same whichever of them are new already.
const REQUEST: &str = concat!(
    "start transaction;
     insert into {t} (name, holder, state, token, since, expires_at, info, value)
         select c.wanted, c.taker, 'held', 0, utc_timestamp(6), timestampadd(microsecond, c.ttl, utc_timestamp(6)),
             c.about, c.published
         from ({claims}) c
         join (select name as found from {tf} where name in ({names}) for update skip locked) f on f.found = c.wanted
         on duplicate key update
             token = if({is_granted}, if({is_own}, token, token + 1), token),
             since = if({is_granted} and not {is_own}, values(since), since),
             info = if({is_granted}, values(info), info),
             value = if({is_granted}, values(value), value),
             holder = if({is_granted}, values(holder), holder),
             state = if({is_granted}, 'held', state),
             expires_at = if({is_granted}, values(expires_at), expires_at);
     select ",
    row_columns!(),
    " from {m} m join {t} l on l.name in ({names}) where m.id = 1;
     commit"
);
const IS_GRANTED: &str = "(state = 'free' or expires_at <= utc_timestamp(6) or {is_own})";
const IS_OWN: &str = "(state = 'held' and holder = values(holder))";

/// Number of values of a claim.
const VALUES_PER_CLAIM: usize = 5;

impl BatchExecutor for RequestSender {
    type Op = Claim;
    type Reply = Option<Attempt>;

    fn batcher(&self) -> &kit::Batcher<Claim, Option<Attempt>> {
        &self.batcher
    }

    async fn execute(self: Arc<Self>, batch: Vec<PendingRequest>) {
        let Some((mut connection, batch)) = connect(&self.database, batch).await else { return };
        let missing = self.request(&mut connection, batch).await;
        if missing.is_empty() {
            return;
        }
        let added = missing.len();
        if let Err(error) = self.insert_free(&mut connection, &missing).await {
            return PendingOp::reject_all(missing, &error);
        }
        let rest = self.request(&mut connection, missing).await;
        rest.into_iter().for_each(|pending| pending.reply.send(Ok(None)));
        let (pruner, database) = (self.pruner.clone(), self.database.clone());
        // The next batch does not wait for it.
        tokio::spawn(async move { pruner.maybe_prune(&database, added).await });
    }
}

impl RequestSender {
    pub(super) fn new(database: &Arc<Database>, decoder: &Arc<RowDecoder>, pruner: &Arc<Pruner>) -> RequestSender {
        let sql = REQUEST.replace("{is_granted}", IS_GRANTED).replace("{is_own}", IS_OWN);
        RequestSender {
            batcher: batcher(database),
            sql,
            database: database.clone(),
            decoder: decoder.clone(),
            pruner: pruner.clone(),
        }
    }

    /// Requests all of these locks and answers the callers; returns those whose names have no row.
    async fn request(&self, connection: &mut PooledConnection, mut batch: Vec<PendingRequest>) -> Vec<PendingRequest> {
        batch.retain(|pending| pending.reply.is_wanted());
        if batch.is_empty() {
            return batch;
        }
        let step = self.step(batch.iter().map(|pending| &pending.op));
        let rows = match run(&self.database, connection, &step).await {
            Ok(Some(reply)) => self.decoder.rows(&reply, step.action),
            // Because of one of them: each asks by itself.
            Ok(None) => {
                batch.into_iter().for_each(|pending| pending.reply.send(Ok(None)));
                return Vec::new();
            }
            Err(error) => Err(error),
        };
        let rows = match rows {
            Ok(rows) => rows,
            Err(error) => {
                PendingOp::reject_all(batch, &error);
                return Vec::new();
            }
        };
        let rows: HashMap<_, _> = rows.iter().map(|row| (&row.name, row)).collect();
        let (found, missing): (Vec<_>, _) = batch.into_iter().partition(|pending| rows.contains_key(pending.op.name()));
        for pending in found {
            let attempt = self.attempt(&pending.op, &rows);
            pending.reply.send(Ok(attempt));
        }
        missing
    }

    /// Inserts the first rows of these names. If it cannot, the requests that follow find none.
    async fn insert_free(&self, connection: &mut PooledConnection, missing: &[PendingRequest]) -> Result<()> {
        // In one order, so that two processes do not wait for each other.
        let names: BTreeSet<_> = missing.iter().map(|pending| sql::row_name_of(&pending.op).to_string()).collect();
        let values: Vec<_> = names.into_iter().map(Value::text).collect();
        let sql = insert_free(values.len());
        run(&self.database, connection, &Statement::new("acquiring locks", sql).with(&values)).await.map(drop)
    }

    fn step<'c>(&self, claims: impl Iterator<Item = &'c Claim>) -> Step {
        let values: Vec<_> = claims.flat_map(values_of).collect();
        let firsts = || (1..=values.len()).step_by(VALUES_PER_CLAIM);
        let rows: Vec<_> = firsts()
            .map(|first| match first {
                1 => "select $1 as wanted, $2 as taker, $3 as ttl, $4 as about, $5 as published".to_owned(),
                _ => format!("select {}", places(first..first + VALUES_PER_CLAIM)),
            })
            .collect();
        let sql = self.sql.replace("{claims}", &rows.join(" union all ")).replace("{names}", &places(firsts()));
        Statement::new("acquiring locks", sql).with(&values)
    }

    /// The answer to this claim; `None` if it has to ask by itself.
    fn attempt(&self, claim: &Claim, rows: &HashMap<&LockName, &Row>) -> Option<Attempt> {
        let row = rows.get(claim.name())?;
        if row.is_held_by(claim.holder()) {
            return Some(Attempt::Granted(self.decoder.lease(claim, row.token)));
        }
        row.is_taken().then(|| self.decoder.held(row))
    }
}

fn values_of(claim: &Claim) -> [Value; VALUES_PER_CLAIM] {
    [
        row_name_of(claim),
        claim.holder().into(),
        Value::Number(to_micros(claim.ttl())),
        Description::of(claim, claim.share()),
        value_of(claim),
    ]
}
