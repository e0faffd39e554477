//! MySQL and MariaDB as a [`Dialect`].

use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::has_news;
use lock_core::{Attempt, Claim, Contention, HeldBy, Lease, LockName, Realm, Result, Share, Space};
use lock_sql::{Batches, CommonStatements, Dialect, Entry, Pruner, Queue, Round};
use sqlx::mysql::MySqlRow;
use tokio::time::sleep;

use crate::client::Client;
use crate::client::reply::Reply;
use crate::client::variables::Variables;
use crate::layout::queue;
use crate::layout::record::lease_values;
use crate::layout::statement::{Statement, Value};
use crate::layout::statements::Statements;
use crate::layout::statements::emptied::Marks;
use crate::protocol::outcome::RowDecoder;
use crate::protocol::wait::Poller;
use crate::protocol::{Context, acquire, convert, hand_over, release, renew};

const MAX_BATCH_CLAIMS: usize = 128;

pub(crate) fn context(
    client: &Arc<Client>,
    decoder: RowDecoder,
    variables: &Variables,
    has_queue: bool,
) -> Arc<Context> {
    // With one batch in flight, the next gathers the most. Further connections are for full batches, and for calls
    // that hang.
    let (pools, in_flight) = (&client.pools, (1, client.config().connections));
    Arc::new_cyclic(|cx| Context {
        client: client.clone(),
        statements: Statements::new(variables.catch_up_setting(), variables.logs_statements(), Marks { has_queue }),
        queue: has_queue.then(|| Queue::new(queue::statements(), false, client.config().poll_interval)),
        decoder,
        logs_statements: variables.logs_statements(),
        pruner: Pruner::new::<Context>(client.config().prune_after),
        is_removing_shares: Arc::default(),
        poller: Poller::new(client),
        requests: Batches::new(Context::NAME, pools, MAX_BATCH_CLAIMS, in_flight, cx, acquire::batch::execute),
        releases: Batches::new(Context::NAME, pools, MAX_BATCH_CLAIMS, in_flight, cx, release::execute),
    })
}

impl Dialect for Context {
    const NAME: &str = "mysql";
    const PRUNE_ROWS: u64 = 500;

    type Statement = Statement;
    type Value = Value;
    type Reply = Reply;

    fn statements(&self) -> &CommonStatements<Statement> {
        &self.statements.common
    }

    async fn run(&self, statement: &Statement, values: &[Value]) -> Result<Reply> {
        self.client.run(statement.with(values)).await
    }

    fn held_by(&self, _: &Reply, row: &MySqlRow) -> Option<HeldBy> {
        Some(self.decoder.held_by(&self.decoder.read(row)??))
    }

    fn published(_: &Claim, value: &[u8]) -> Value {
        Value::Bytes(value.to_vec())
    }

    fn realm(&self) -> Realm {
        self.decoder.realm.current()
    }

    fn queue(&self) -> Option<&Queue<Statement>> {
        self.queue.as_ref()
    }

    fn max_requests(_: &Claim) -> u64 {
        6
    }

    async fn request(&self, claim: &Claim, is_last: bool) -> Result<Option<Attempt>> {
        acquire::request(self, claim, is_last).await
    }

    async fn wait(&self, claim: &Claim, _: &Contention) -> Result<()> {
        self.poller.until_open(claim).await
    }

    async fn renew<'a>(&self, round: &mut Round<'a>, entries: &[Entry<'a>]) -> Result<()> {
        renew::renew(&self.client, round, entries).await
    }

    async fn release_name(&self, claim: &Claim) -> Result<bool> {
        release::release_name(self, claim).await
    }

    async fn release_share(&self, claim: &Claim, linger: Duration) -> Result<bool> {
        release::release_share(self, claim, linger).await
    }

    async fn remove_mark(&self, claim: &Claim) -> Result<()> {
        self.run(&self.statements.remove_mark, &lease_values(claim)).await.map(drop)
    }

    async fn hand_over(&self, from: &Claim, to: &Claim) -> Result<Option<Lease>> {
        hand_over::pass(self, from, to).await
    }

    async fn convert(&self, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
        convert::convert(self, claim, token, to).await
    }

    async fn changed(&self, name: &LockName, seen: &[HeldBy]) -> Result<()> {
        // The server has no notifications.
        while !has_news(&lock_sql::inspect(self, name, Space::Locks).await?, seen) {
            sleep(self.client.config().poll_interval).await;
        }
        Ok(())
    }
}
