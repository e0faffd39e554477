//! PostgreSQL as a [`Dialect`].

use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::sql::Home;
use lock_core::runtime::PerRuntime;
use lock_core::{Attempt, Claim, Contention, Error, HeldBy, Lease, LockName, Realm, Result, Share, Space};
use lock_sql::{CommonStatements, Description, Dialect, Entry, Pruner, Queue, Round};
use sqlx::postgres::PgRow;
use tokio::sync::Semaphore;

use crate::client::Client;
use crate::client::reply::Reply;
use crate::client::watch::Wakeups;
use crate::layout::queue;
use crate::layout::record::Row;
use crate::layout::statement::{Statement, Value};
use crate::layout::statements::Statements;
use crate::protocol::outcome::RowDecoder;
use crate::protocol::{Context, acquire, convert, hand_over, publish, release, renew, wait};

/// A batch of new names takes three round trips until its release. At this size, one connection serves 4,000 callers
/// from 20 ms away well within the call timeout.
const MAX_BATCH_CLAIMS: usize = 384;
/// The statements for shares compare each claim with every other.
const MAX_BATCH_SHARES: usize = 128;

pub(crate) fn context(
    client: Client,
    decoder: RowDecoder,
    shares_error: Option<Error>,
    has_queue: bool,
) -> Arc<Context> {
    let client = Arc::new(client);
    let config = client.config();
    let share_slots = config.connections.div_ceil(2);
    Arc::new_cyclic(|cx| Context {
        statements: Statements::new(&config.table, shares_error.is_none()),
        queue: has_queue.then(|| Queue::new(queue::statements(&config.table), decoder.notifies, config.poll_interval)),
        decoder,
        shares_error,
        pruner: Pruner::new::<Context>(config.prune_after),
        wakeups: Wakeups::new(&client),
        requests: client.batches(MAX_BATCH_CLAIMS, cx, acquire::lock::execute),
        share_requests: client.batches(MAX_BATCH_SHARES, cx, acquire::shared::execute),
        share_slots: PerRuntime::new(move || Semaphore::new(share_slots)),
        releases: client.batches(MAX_BATCH_CLAIMS, cx, |cx, batch| release::execute(cx, Home::Name, batch)),
        share_releases: client.batches(MAX_BATCH_SHARES, cx, |cx, batch| release::execute(cx, Home::Share, batch)),
        client: client.clone(),
    })
}

impl Dialect for Context {
    const NAME: &str = "postgres";
    const PRUNE_ROWS: u64 = 1_000;

    type Statement = Statement;
    type Value = Value;
    type Reply = Reply;

    fn statements(&self) -> &CommonStatements<Statement> {
        &self.statements.common
    }

    async fn run(&self, statement: &Statement, values: &[Value]) -> Result<Reply> {
        Ok(self.client.run(statement, values).await?)
    }

    fn held_by(&self, reply: &Reply, row: &PgRow) -> Option<HeldBy> {
        let row = Row::read(row)?;
        let mut by = row.held_by();
        by.token = Some(self.decoder.realm.token(reply, &row.realm, row.token));
        Some(by)
    }

    fn published(claim: &Claim, value: &[u8]) -> Value {
        Description::with(claim, claim.share(), Some(value)).into()
    }

    fn realm(&self) -> Realm {
        self.decoder.realm.current()
    }

    fn shares_error(&self) -> Option<&Error> {
        self.shares_error.as_ref()
    }

    fn queue(&self) -> Option<&Queue<Statement>> {
        self.queue.as_ref()
    }

    fn watch_departures(&self, claim: &Claim) {
        wait::watch_departures(self, claim);
    }

    async fn departure(&self, claim: &Claim, holder: &str) -> Result<bool> {
        wait::departure(self, claim, holder).await
    }

    fn max_requests(claim: &Claim) -> u64 {
        // Whoever has locked a lock's row is about to be granted it, but concurrent shares are no obstacle.
        if claim.share().is_exclusive() { 6 } else { 24 }
    }

    async fn request(&self, claim: &Claim, is_last: bool) -> Result<Option<Attempt>> {
        acquire::request(self, claim, is_last).await
    }

    async fn wait(&self, claim: &Claim, held: &Contention) -> Result<()> {
        wait::wait(self, claim, held).await
    }

    async fn renew<'a>(&self, round: &mut Round<'a>, entries: &[Entry<'a>]) -> Result<()> {
        renew::renew(self, round, entries).await
    }

    async fn release_name(&self, claim: &Claim) -> Result<bool> {
        self.releases.run((claim.clone(), Duration::ZERO)).await
    }

    async fn release_share(&self, claim: &Claim, linger: Duration) -> Result<bool> {
        self.share_releases.run((claim.clone(), linger)).await
    }

    async fn remove_mark(&self, claim: &Claim) -> Result<()> {
        // A mark is a share without a token, so a release from that table has already removed it.
        if !Home::of(claim).contains(&Home::Share) {
            self.release_share(claim, Duration::ZERO).await?;
        }
        Ok(())
    }

    async fn hand_over(&self, from: &Claim, to: &Claim) -> Result<Option<Lease>> {
        hand_over::pass(self, from, to).await
    }

    async fn convert(&self, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
        convert::convert(self, claim, token, to).await
    }

    async fn changed(&self, name: &LockName, seen: &[HeldBy]) -> Result<()> {
        publish::changed(self, name, seen, lock_sql::inspect(self, name, Space::Locks)).await
    }
}
