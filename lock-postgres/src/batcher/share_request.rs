//! [`ShareRequestSender`]: sends requests of shares.

use std::sync::Arc;

use lock_core::kit::sql::row_name_of;
use lock_core::kit::{self, BatchExecutor, PendingOp};
use lock_core::{Attempt, Claim, Space};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::batch::{MAX_BATCH_SHARES, PendingRequest, batcher, connect, group_by};
use crate::database::Database;
use crate::description::Description;
use crate::error::{self, StepError};
use crate::pool::{PooledConnection, RunStatement as _};
use crate::pruner::Pruner;
use crate::row::to_micros;
use crate::row_decoder::RowDecoder;
use crate::shares::{ObservedShares, READERS};
use crate::statement::Value;
use crate::statements::Statements;

/// Sends requests of shares: one statement for all that ask for equal shares of one name. None of
/// them waits for a row.
#[derive(Debug)]
pub(super) struct ShareRequestSender {
    database: Arc<Database>,
    statements: Arc<Statements>,
    decoder: Arc<RowDecoder>,
    pruner: Arc<Pruner>,
    batcher: kit::Batcher<Claim, Option<Attempt>>,
    /// Different names go over half of the connections at most: the other half is for other steps.
    concurrent: Semaphore,
}

impl BatchExecutor for ShareRequestSender {
    type Op = Claim;
    type Reply = Option<Attempt>;

    fn batcher(&self) -> &kit::Batcher<Claim, Option<Attempt>> {
        &self.batcher
    }

    async fn execute(self: Arc<Self>, batch: Vec<PendingRequest>) {
        let mut requests = JoinSet::new();
        for equal in group_by(batch, |claim| (row_name_of(claim), claim.share().limit())) {
            requests.spawn(self.clone().request(equal));
        }
        while requests.join_next().await.is_some() {}
    }
}

impl ShareRequestSender {
    pub(super) fn new(
        database: &Arc<Database>,
        statements: &Arc<Statements>,
        decoder: &Arc<RowDecoder>,
        pruner: &Arc<Pruner>,
    ) -> ShareRequestSender {
        ShareRequestSender {
            batcher: batcher(database, MAX_BATCH_SHARES),
            concurrent: Semaphore::new(database.config().connections.div_ceil(2)),
            database: database.clone(),
            statements: statements.clone(),
            decoder: decoder.clone(),
            pruner: pruner.clone(),
        }
    }

    /// Requests equal shares of one name.
    async fn request(self: Arc<Self>, requests: Vec<PendingRequest>) {
        // The semaphore is never closed.
        let _permit = self.concurrent.acquire().await;
        let Some((mut connection, requests)) = connect(&self.database, requests).await else { return };
        let observed = match self.run(&mut connection, &requests).await {
            Ok(observed) => observed,
            Err(failed) => return PendingOp::reject_all(requests, &failed.error),
        };
        for (position, pending) in requests.into_iter().enumerate() {
            let attempt = observed.attempt(&self.decoder, position, &pending.op);
            pending.reply.send(Ok(attempt));
        }
    }

    async fn run(
        &self,
        connection: &mut PooledConnection,
        requests: &[PendingRequest],
    ) -> Result<ObservedShares, StepError> {
        let claims = || requests.iter().map(|pending| &pending.op);
        let (name, share) = claims().next().map(|claim| (row_name_of(claim), claim.share())).unwrap_or_default();
        let values = [
            Value::Text(name.clone()),
            Value::Texts(claims().map(|claim| claim.holder().to_string()).collect()),
            Value::Numbers(claims().map(|claim| to_micros(claim.ttl())).collect()),
            Value::Texts(claims().map(Description::of).collect()),
            Value::Number(share.limit().into()),
            // A semaphore's row has no holder: no lock has its name.
            Value::text(if share.space() == Space::Locks { READERS } else { "" }),
        ];
        let statements = &self.statements.grants;
        let mut observed = self.observe(connection, &values, requests.len()).await?;
        if observed.is_missing() {
            connection.run(&statements.insert_free, &[Value::Text(name)]).await?;
            observed = self.observe(connection, &values, requests.len()).await?;
            self.pruner.maybe_prune(connection, 1).await;
        }
        Ok(observed)
    }

    async fn observe(
        &self,
        connection: &mut PooledConnection,
        values: &[Value],
        claims: usize,
    ) -> Result<ObservedShares, StepError> {
        let statement = &self.statements.grants.grant;
        let reply = connection.run(statement, values).await?;
        ObservedShares::read(&self.decoder, &reply, claims)
            .ok_or_else(|| StepError::for_all(error::unexpected_reply(&reply.server, statement.action)))
    }
}
