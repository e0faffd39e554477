//! The service: its routes, its leader task and its shutdown.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::put;
use leasehold::locking::{FencedGuard, FencedLeader};
use leasehold::postgres::{FenceCondition, PostgresConfig, PostgresStore};
use leasehold::{ErrorKind, FencedLocks, Locks};
use sqlx::PgPool;
use sqlx::postgres::PgPoolOptions;
use tokio::net::TcpListener;
use tokio::sync::oneshot;

pub(crate) type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const SCHEMA: &str = "
    create table if not exists accounts (name text primary key, balance bigint not null);
    create table if not exists deposits (account text, id text, amount bigint not null, primary key (account, id));
    create table if not exists totals (taken_at timestamptz not null default now(), total bigint not null)";

/// How long running work may continue at shutdown.
const GRACE: Duration = Duration::from_secs(20);

#[derive(Clone)]
pub(crate) struct App {
    pool: PgPool,
    locks: FencedLocks,
    fence: FenceCondition,
}

impl App {
    /// Creates the missing tables, and connects. The locks share the application's pool.
    pub(crate) async fn connect(url: &str) -> Result<App> {
        leasehold::registry().init(&url.parse()?).await?;
        let pool = PgPoolOptions::new().max_connections(10).connect(url).await?;
        sqlx::raw_sql(SCHEMA).execute(&pool).await?;
        let store = PostgresStore::from_pool(pool.clone(), PostgresConfig::default()).await?;
        let fence = store.fence_condition();
        // The wait limit applies to the handlers' locks. A standby ignores it.
        let locks = Locks::builder(store).wait(Duration::from_secs(5)).build().for_correctness()?;
        Ok(App { pool, locks, fence })
    }

    /// Serves requests and competes for leadership until `shutdown` completes or the campaign fails.
    pub(crate) async fn serve(
        self,
        listener: TcpListener,
        shutdown: impl Future<Output = ()> + Send + 'static,
    ) -> Result {
        let app = self.clone();
        let address = listener.local_addr()?.to_string();
        let (campaigning, campaign_ended) = oneshot::channel::<()>();
        let leader = tokio::spawn(async move {
            let _campaigning = campaigning; // dropped when this task ends, also by a panic
            app.locks.election("totals").repeat(address, |leader| app.record_totals(leader)).await
        });
        // Without a candidate, the service would look healthy while nobody records the totals.
        let stop = async move {
            tokio::select! {
                () = shutdown => {}
                _ = campaign_ended => {}
            }
        };

        let routes = Router::new().route("/accounts/{account}/deposits/{id}", put(deposit)).with_state(self.clone());
        // Finish the open requests first: `Locks::shutdown` would fail those that still wait for their lock.
        let served = axum::serve(listener, routes).with_graceful_shutdown(stop).await;

        // The leader finishes its step, and the deposits of clients that hung up finish. Both still need the pool.
        self.locks.shutdown(GRACE).await;
        let led = leader.await;
        self.pool.close().await;
        led??;
        Ok(served?)
    }

    /// Books a deposit unless its ID is known, and returns the balance.
    async fn book(&self, guard: &FencedGuard, account: &str, id: &str, amount: u32) -> Result<i64> {
        let mut transaction = self.pool.begin().await?;
        self.fence.admit(&mut transaction, guard).await?; // fails if another holder has taken over
        let insert = sqlx::query("insert into deposits values ($1, $2, $3) on conflict do nothing");
        let inserted = insert.bind(account).bind(id).bind(i64::from(amount)).execute(&mut *transaction).await?;
        // Only the lock keeps two of these read-modify-write steps from losing an update.
        let read = sqlx::query_scalar("select balance from accounts where name = $1").bind(account);
        let mut balance: i64 = read.fetch_optional(&mut *transaction).await?.unwrap_or(0);
        if inserted.rows_affected() == 1 {
            balance += i64::from(amount);
            let write =
                sqlx::query("insert into accounts values ($1, $2) on conflict (name) do update set balance = $2");
            write.bind(account).bind(balance).execute(&mut *transaction).await?;
        }
        transaction.commit().await?;
        Ok(balance)
    }

    /// The leader's work. It is cancelled when leadership is lost, and returns between two totals at shutdown. After an
    /// error, `repeat` resigns and campaigns again.
    async fn record_totals(&self, leader: Arc<FencedLeader>) -> Result {
        let mut minutes = tokio::time::interval(Duration::from_secs(60));
        loop {
            tokio::select! {
                biased;
                () = self.locks.shutting_down() => return Ok(()),
                _ = minutes.tick() => {}
            }
            self.record_total(&leader).await?;
        }
    }

    async fn record_total(&self, guard: &FencedGuard) -> Result {
        let mut transaction = self.pool.begin().await?;
        self.fence.admit(&mut transaction, guard).await?;
        let insert = sqlx::query("insert into totals (total) select coalesce(sum(balance), 0) from accounts");
        insert.execute(&mut *transaction).await?;
        Ok(transaction.commit().await?)
    }
}

/// Handles a deposit, whose body is the amount. A client may repeat the request, because the ID is booked once.
async fn deposit(
    State(app): State<App>,
    Path((account, id)): Path<(String, String)>,
    amount: String,
) -> (StatusCode, String) {
    let Ok(amount) = amount.trim().parse() else {
        return (StatusCode::BAD_REQUEST, "the body must be a whole amount, such as 100".to_owned());
    };
    let lock = app.locks.lock(format!("account/{account}")).class("account");
    // axum drops this handler if the client hangs up. The work then continues, and keeps the lock until it ends.
    let booked = lock.run_to_completion(async move |guard| app.book(&guard, &account, &id, amount).await).await;
    // Behind the fence, the work's own result says whether it committed, even if the lease was lost meanwhile.
    let error = match booked.or_else(leasehold::Error::into_output) {
        Ok(Ok(balance)) => return (StatusCode::OK, balance.to_string()),
        Err(error) if error.kind() == ErrorKind::InvalidName => return (StatusCode::BAD_REQUEST, error.to_string()),
        Ok(Err(error)) => error,
        Err(error) => error.into(),
    };
    eprintln!("a deposit failed: {error}");
    (StatusCode::SERVICE_UNAVAILABLE, "the deposit may not have been booked; repeat the request".to_owned())
}
