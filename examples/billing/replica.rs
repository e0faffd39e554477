//! One replica of the service. It charges the accounts that are named on its standard input, and may lead the sending of
//! receipts.

use std::env;
use std::sync::Arc;
use std::time::Duration;

use leasehold::locking::FencedLeader;
use leasehold::postgres::{FENCE_SQL, enter_fence};
use leasehold::{FencedGuard, FencedLocks, Locks};
use sqlx::PgPool;
use sqlx::postgres::PgConnectOptions;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines, Stdin};
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::Result;

/// Short, so that the rehearsal is. Keep the default in production.
const TTL: Duration = Duration::from_secs(3);
const GRACE: Duration = Duration::from_secs(10);

struct Replica {
    pool: PgPool,
    /// Locks that protect data.
    ledger: FencedLocks,
    /// Locks that only limit load.
    cache: Locks,
    input: Mutex<Lines<BufReader<Stdin>>>,
}

#[tokio::main]
pub(super) async fn run(name: &str) -> Result {
    // A replica that is paused in a fenced transaction keeps the next holder waiting, until the server ends it.
    let database: PgConnectOptions = env::var("DATABASE_URL")?.parse()?;
    let pool = PgPool::connect_with(database.options([("idle_in_transaction_session_timeout", "60s")])).await?;
    sqlx::raw_sql(FENCE_SQL).execute(&pool).await?; // all replicas may do this at once
    let ledger = leasehold::connect(env::var("LEDGER_LOCKS")?).ttl(TTL).wait(20 * TTL).for_correctness().await?;
    // An outage of Redis delays the receipts, but must not keep the service from starting.
    let cache = leasehold::connect(env::var("CACHE_LOCKS")?).defer_if_unavailable().await?;
    let input = Mutex::new(BufReader::new(tokio::io::stdin()).lines());
    let replica = Arc::new(Replica { pool, ledger, cache, input });

    // If the leader's work fails, it resigns and campaigns again, so the receipts always have a sender.
    let receipts = replica.ledger.election("receipts").repeat(name, |leader| replica.send_receipts(name, leader));
    let service = async {
        let served = replica.serve().await;
        // Work under a lock of the ledger takes permits of the cache, so the ledger's must end first.
        replica.ledger.shutdown(GRACE).await;
        replica.cache.shutdown(GRACE).await;
        served
    };
    tokio::try_join!(async { Ok(receipts.await?) }, service)?;
    Ok(())
}

impl Replica {
    /// Charges one account for each line, until the input ends.
    async fn serve(self: &Arc<Self>) -> Result {
        while let Some(account) = self.read_line().await? {
            let replica = self.clone();
            let lock = self.ledger.lock(format!("account/{account}"));
            let charged = lock.run_to_completion(async move |guard| replica.charge(&guard, &account).await).await;
            // Behind the fence, the work's own result says whether it committed, even if the lease was lost meanwhile.
            match charged.or_else(leasehold::Error::into_output)? {
                Ok(balance) => println!("charged; the balance is {balance}"),
                Err(error) => println!("not charged: {error}"),
            }
        }
        Ok(())
    }

    /// Reads the balance, asks for the amount, and books it. The lock spans both transactions.
    async fn charge(&self, guard: &FencedGuard, account: &str) -> Result<i64> {
        let mut transaction = self.pool.begin().await?;
        enter_fence(&mut transaction, guard).await?; // from now on, no earlier holder can write
        let read = sqlx::query_scalar("select balance from accounts where name = $1").bind(account);
        let balance: i64 = read.fetch_one(&mut *transaction).await?;
        transaction.commit().await?;

        // This stands for a slow call to another service.
        println!("amount?");
        let amount: u32 = self.read_line().await?.ok_or("the input has ended")?.parse()?;
        let balance = balance + i64::from(amount);

        let mut transaction = self.pool.begin().await?;
        enter_fence(&mut transaction, guard).await?; // fails if a later holder may have changed the balance
        let entry = sqlx::query("insert into entries (account, amount) values ($1, $2)");
        entry.bind(account).bind(i64::from(amount)).execute(&mut *transaction).await?;
        let write = sqlx::query("update accounts set balance = $2 where name = $1");
        write.bind(account).bind(balance).execute(&mut *transaction).await?;
        transaction.commit().await?;
        Ok(balance)
    }

    /// The leader's work. It returns at shutdown, or with its first error.
    async fn send_receipts(&self, name: &str, leader: Arc<FencedLeader>) -> Result {
        sqlx::query("insert into terms (leader) values ($1)").bind(name).execute(&self.pool).await?;
        // Other services share the mail server, which takes five clients at a time.
        let mail_server = self.cache.semaphore("mail", 5).wait(Duration::from_millis(200));
        while !self.ledger.is_shutting_down() {
            let permit = mail_server.acquire().await?;
            let mut transaction = self.pool.begin().await?;
            enter_fence(&mut transaction, &leader).await?;
            sqlx::query("update entries set is_sent = true where not is_sent").execute(&mut *transaction).await?;
            transaction.commit().await?;
            permit.release().await?;
            let _ = timeout(Duration::from_millis(200), self.ledger.shutting_down()).await;
        }
        Ok(())
    }

    async fn read_line(&self) -> Result<Option<String>> {
        Ok(self.input.lock().await.next_line().await?)
    }
}
