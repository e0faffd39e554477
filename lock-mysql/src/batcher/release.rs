//! [`ReleaseSender`]: sends a batch of releases.

use std::sync::Arc;

use lock_core::Claim;
use lock_core::kit::{self, BatchExecutor, PendingOp};

use super::batch::{batcher, connect, run};
use crate::database::Database;
use crate::reply::Reply;
use crate::row_name::{lease_of, row_name_of};
use crate::statement::{Statement, Step, Value, places};

/// Sends batches of releases of locks.
#[derive(Debug)]
pub(crate) struct ReleaseSender {
    database: Arc<Database>,
    /// The reply says whether the lock was held.
    batcher: kit::Batcher<Claim, Option<bool>>,
}

/// Releases the locks that are held, and returns their names and holders.
const RELEASE: &str = "start transaction;
    select name, holder from {t} where {is_held} for update;
    update {t} set state = 'free', value = null where {is_held};
    commit";
const IS_HELD: &str = "name in ({names}) and ({leases}) and state = 'held' and expires_at > utc_timestamp(6)";

impl BatchExecutor for ReleaseSender {
    type Op = Claim;
    type Reply = Option<bool>;

    fn batcher(&self) -> &kit::Batcher<Claim, Option<bool>> {
        &self.batcher
    }

    async fn execute(self: Arc<Self>, batch: Vec<PendingOp<Claim, Option<bool>>>) {
        let Some((mut connection, batch)) = connect(&self.database, batch).await else { return };
        let step = self.step(batch.iter().map(|pending| &pending.op));
        match run(&self.database, &mut connection, &step).await {
            Ok(reply) => {
                let held = reply.as_ref().map(Reply::leases);
                batch.into_iter().for_each(|pending| {
                    let was_held = held.as_ref().map(|held| held.contains(&lease_of(&pending.op)));
                    pending.reply.send(Ok(was_held));
                });
            }
            Err(error) => PendingOp::reject_all(batch, &error),
        }
    }
}

impl ReleaseSender {
    pub(super) fn new(database: &Arc<Database>) -> ReleaseSender {
        ReleaseSender { batcher: batcher(database), database: database.clone() }
    }

    fn step<'c>(&self, claims: impl Iterator<Item = &'c Claim>) -> Step {
        let values_of = |claim: &Claim| [row_name_of(claim), claim.holder().into(), Value::token_of(claim)];
        let values: Vec<_> = claims.flat_map(values_of).collect();
        let firsts = || (1..=values.len()).step_by(3);
        let lease = |first: usize| format!("name = ${first} and holder = ${} and token <= ${}", first + 1, first + 2);
        let leases = firsts().map(lease).collect::<Vec<_>>().join(" or ");
        let is_held = IS_HELD.replace("{names}", &places(firsts())).replace("{leases}", &leases);
        Statement::new("releasing locks", RELEASE.replace("{is_held}", &is_held)).with(&values)
    }
}
