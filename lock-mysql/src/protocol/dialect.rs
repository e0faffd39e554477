//! MySQL and MariaDB as a [`Dialect`].

use std::future::pending;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use lock_core::kit::{Batcher, has_news};
use lock_core::{Claim, Contention, HeldBy, Lease, LockName, Realm, Result, Share, Space};
use lock_sql::{
    Answer, CommonStatements, ConnectionLimit, Dialect, Entry, Home, Leases, Obstacle, Pruner, Queue, Request, Round,
    Usage, Waits,
};
use sqlx::mysql::MySqlRow;
use tokio::time::sleep;

use crate::client::Client;
use crate::client::reply::Reply;
use crate::client::variables::Variables;
use crate::layout::queue;
use crate::layout::record::{lease_values, number};
use crate::layout::statement::{Statement, Value};
use crate::layout::statements::Statements;
use crate::layout::statements::emptied::Marks;
use crate::protocol::fitting::FittingWaiters;
use crate::protocol::named_locks::NamedLocks;
use crate::protocol::outcome::RowDecoder;
use crate::protocol::wait::Poller;
use crate::protocol::{Batches, Context, acquire, convert, release, renew};

const MAX_BATCH_CLAIMS: usize = 128;
/// How many claims may always enter a name's queue at a time. More do so only if they can hold the name together,
/// because each entry is a separate commit, for which a handover on the same connection waits.
const MIN_ENTERING: usize = 8;
/// The shortest pause between an observer's polls. No handover waits for an observer, and every process may have one.
const OBSERVER_POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn context(
    client: &Arc<Client>,
    decoder: RowDecoder,
    variables: &Variables,
    has_queue: bool,
) -> Arc<Context> {
    Arc::new_cyclic(|cx| Context {
        client: client.clone(),
        statements: Statements::new(variables.catch_up_setting(), variables.logs_statements(), Marks { has_queue }),
        queue: Queue::new(queue::statements(variables.logs_statements()), has_queue, client.config().poll_interval),
        decoder,
        logs_statements: variables.logs_statements(),
        pruner: Pruner::new::<Context>(client.config().prune_after),
        is_removing_shares: Arc::default(),
        poller: Poller::new(client),
        fitting: FittingWaiters::new(client),
        last_awaited: Mutex::default(),
        requests: Arc::new(Batches {
            batcher: batcher(client),
            context: cx.clone(),
            execute: |cx, batch| Box::pin(acquire::batch::execute(cx, batch)),
        }),
        releases: Arc::new(Batches {
            batcher: batcher(client),
            context: cx.clone(),
            execute: |cx, batch| Box::pin(release::execute(cx, batch)),
        }),
    })
}

/// With one batch in flight, the next gathers the most. Further connections are for full batches, and for calls that
/// hang.
fn batcher<Op: Send + 'static, Reply: Send + 'static>(client: &Client) -> Batcher<Op, Reply> {
    Batcher::new(Context::NAME, MAX_BATCH_CLAIMS).with_in_flight(1, client.config().connections).in_background()
}

impl Dialect for Context {
    const NAME: &str = "mysql";
    const PRUNE_ROWS: u64 = 500;

    type Statement = Statement;
    type Value = Value;
    type Reply = Reply;
    /// In advisory mode, the owner of the claim's named lock.
    type Attachment = OnceLock<NamedLocks>;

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

    fn queue(&self) -> &Queue<Statement> {
        &self.queue
    }

    fn usage(&self) -> &Usage {
        &self.client.usage
    }

    async fn close(&self) {
        self.client.close().await;
    }
}

impl Leases for Context {
    fn max_requests(_: &Claim) -> u64 {
        6
    }

    async fn request(&self, request: Request<'_>) -> Result<Answer> {
        acquire::request(self, request).await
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

    async fn convert(&self, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
        convert::convert(self, claim, token, to).await
    }
}

impl Waits for Context {
    async fn wait(&self, claim: &Claim, _: &Contention, _: Obstacle) -> Result<()> {
        self.poller.until_open(claim).await
    }

    fn max_entering(claim: &Claim) -> usize {
        usize::try_from(claim.share().limit()).unwrap_or(usize::MAX).max(MIN_ENTERING)
    }

    async fn until_admitted(&self, claim: &Claim) {
        // A release makes room for only one exclusive claim, which is at the front and so polls often.
        if Home::of(claim)[0] == Home::Name {
            return pending().await;
        }
        self.fitting.until_fitting(claim).await;
    }

    async fn connection_limits(&self) -> Result<Vec<ConnectionLimit>> {
        if self.client.is_borrowed() {
            return Ok(Vec::new());
        }
        let read = |reply: &Reply, column: &str| {
            reply.rows().find_map(|row| number::<i64>(row, column)).ok_or_else(|| reply.unexpected())
        };
        let server = self.run(&self.statements.count_connections, &[]).await?;
        let mut limits = vec![ConnectionLimit { most: read(&server, "most")?, used: read(&server, "Value")? }];
        let most = read(&server, "most_of_user")?;
        if most > 0 {
            let user = self.run(&self.statements.count_user_connections, &[]).await?;
            limits.push(ConnectionLimit { most, used: read(&user, "used")? });
        }
        Ok(limits)
    }

    fn disconnect(&self) {
        self.client.pool.close_idle();
    }

    async fn changed(&self, name: &LockName, seen: &[HeldBy]) -> Result<()> {
        // The server has no notifications. The pause comes first, because the caller has just read `seen`.
        let pause = self.client.config().poll_interval.max(OBSERVER_POLL_INTERVAL);
        loop {
            sleep(pause).await;
            let holders = lock_sql::inspect(self, name, Space::Locks).await?;
            if has_news(&holders, seen) {
                return Ok(());
            }
        }
    }
}
