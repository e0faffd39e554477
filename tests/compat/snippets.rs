//! The Rust snippets of the manual, named by page. Their test attributes are removed, so that none of them runs.
//!
//! Four are left out, because they need a client that this package lacks: the fences with `redis::Script` and
//! `mongodb`, and the fragment with `kube`. The last module has what they use of leasehold.

mod readme_1 {
    #[tokio::main]
    async fn main() -> leasehold::Result<()> {
        let locks = leasehold::connect("sqlite:locks.db").await?;
        let guard = locks.lock("report").acquire().await?;
        println!("I hold the lock");
        guard.release().await
    }
}

mod readme_2 {
    async fn fragment() -> Result<(), Box<dyn std::error::Error>> {
        let config: leasehold::Config = toml::from_str("locks.reports.url = 'sqlite:app.db'")?; // or 'redis://10.0.0.1'
        let locks = config.connect(&leasehold::registry(), "reports")?.await?;
        locks.lock("nightly").run(async |_guard| println!("cancelled if the lease is lost")).await?;
        Ok(())
    }
}

mod readme_3 {
    async fn fragment() -> Result<(), Box<dyn std::error::Error>> {
        for (url, keeps_token_order) in [("memory:", false), ("sqlite:test.db", true)] {
            let mut tokens = Vec::new();
            for _start in 0..2 {
                let locks = leasehold::connect(url).await?;
                tokens.push(locks.lock("nightly").run(async |guard| guard.token_if_any().cloned()).await?);
            }
            assert_eq!(tokens[0] < tokens[1], keeps_token_order, "{url}");
        }
        Ok(())
    }
}

mod guides_choosing_a_backend_1 {
    async fn connect(url: &str) -> leasehold::Result<leasehold::FencedLocks> {
        leasehold::connect(url).for_correctness().await
    }
}

mod guides_configuration_1 {
    use leasehold::{Config, FencedLocks, Locks};

    async fn open(text: &str) -> Result<(Locks, FencedLocks), Box<dyn std::error::Error>> {
        let config: Config = toml::from_str(text)?;
        let registry = leasehold::registry(); // the stores enabled by feature flags
        let reports = config.connect(&registry, "reports")?.await?;
        let ledger = config.connect(&registry, "ledger")?.for_correctness().await?;
        Ok((reports, ledger))
    }
}

mod guides_configuration_2 {
    #[derive(serde::Deserialize)]
    struct Settings {
        port: u16,
        #[serde(flatten)]
        locks: leasehold::Config,
    }
}

mod guides_configuration_3 {
    use config::{Environment, File};
    use leasehold::Locks;

    async fn open_reports() -> Result<Locks, Box<dyn std::error::Error>> {
        let settings = config::Config::builder()
            .add_source(File::with_name("service.toml"))
            .add_source(Environment::with_prefix("APP").prefix_separator("_").separator("__"))
            .build()?;
        let profiles: leasehold::Config = settings.try_deserialize()?;
        Ok(profiles.connect(&leasehold::registry(), "reports")?.await?)
    }
}

mod guides_errors_1 {
    use leasehold::Locks;

    async fn pay() -> std::io::Result<u64> { /* calls the payment provider */ Ok(7) }

    async fn pay_invoice(locks: &Locks) -> std::io::Result<u64> {
        let paid = locks.lock("invoice/42").run_to_completion(|_guard| pay()).await;
        paid.or_else(|error| {
            if error.work_finished() {
                // Do not pay again. Book the receipt, and ask the provider whether the payment was made twice.
                eprintln!("the payment needs a review: {error}");
            }
            error.into_output()
        })?
    }
}

mod guides_fencing_1 {
    use std::{fs, path::PathBuf};

    use leasehold::Fence;

    type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

    async fn write_ledger(url: &str, ledger: PathBuf) -> Result {
        let locks = leasehold::connect(url).for_correctness().await?;
        let fence = Fence::open(ledger.with_extension("fence"))?;
        let guard = locks.lock("ledger").acquire().await?;
        fence.write_blocking(guard.name(), guard.token(), || fs::write(ledger, "42")).await??;
        Ok(guard.release().await?)
    }
}

mod guides_fencing_2 {
    use std::{fs, path::Path};

    use leasehold::{Fence, locking::FencedGuard};

    type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

    async fn add_line(fence: &Fence, ledger: &Path, guard: &FencedGuard, line: &str) -> Result {
        let (ledger, line) = (ledger.to_owned(), line.to_owned());
        let write = move || {
            let text = fs::read_to_string(&ledger)? + &line;
            fs::write(ledger.with_extension("new"), text)?;
            fs::rename(ledger.with_extension("new"), ledger)
        };
        fence.write_blocking(guard.name(), guard.token(), write).await??; // fails if the token is stale
        Ok(())
    }
}

mod guides_fencing_3 {
    use sqlx::PgPool;

    async fn pay_invoice(etcd_url: &str, pool: &PgPool) -> Result<(), Box<dyn std::error::Error>> {
        let locks = leasehold::connect(etcd_url).for_correctness().await?;
        let guard = locks.lock("invoice/42").acquire().await?;
        let mut transaction = pool.begin().await?;
        leasehold::postgres::enter_fence(&mut transaction, &guard).await?; // fails if a later holder has entered
        sqlx::query("update invoice set payments = payments + 1 where id = 42").execute(&mut *transaction).await?;
        transaction.commit().await?;
        Ok(guard.release().await?)
    }
}

mod guides_fencing_4 {
    use leasehold::locking::FencedGuard;
    use sqlx::{Connection, PgConnection};

    type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

    async fn pay(database: &mut PgConnection, guard: &FencedGuard) -> Result {
        let mut transaction = database.begin().await?;
        let sequencer = guard.sequencer().to_string();
        let enter = sqlx::query("select enter_fence('invoice', $1)").bind(sequencer);
        enter.execute(&mut *transaction).await?; // fails if the token is stale
        sqlx::query("update invoice set payments = payments + 1").execute(&mut *transaction).await?;
        Ok(transaction.commit().await?)
    }
}

mod guides_fencing_5 {
    use leasehold::{locking::FencedGuard, postgres::FenceCondition};
    use sqlx::{PgPool, Postgres, Transaction};

    type Begun = Result<Transaction<'static, Postgres>, Box<dyn std::error::Error>>;

    /// The lock lasts until this transaction ends.
    async fn begin_locked(pool: &PgPool, account: i64) -> Begun {
        let mut transaction = pool.begin().await?;
        sqlx::query("select pg_advisory_xact_lock($1)").bind(account).execute(&mut *transaction).await?;
        Ok(transaction)
    }

    /// The guard can span many transactions. `fence` comes from `PostgresStore::fence_condition`.
    async fn begin_fenced(pool: &PgPool, fence: &FenceCondition, guard: &FencedGuard) -> Begun {
        let mut transaction = pool.begin().await?;
        fence.admit(&mut transaction, guard).await?; // fails if another holder has taken over
        Ok(transaction)
    }
}

mod guides_leader_election_1 {
    async fn serve(locks: &leasehold::Locks) -> leasehold::Result<()> {
        locks.election("scheduler").repeat("10.0.0.7:8080", |_leader| schedule()).await
    }

    async fn schedule() -> std::io::Result<()> {
        std::future::pending().await // your work
    }
}

mod guides_leader_election_2 {
    use std::io;

    use leasehold::Locks;

    /// Runs `service`, and ends it if the campaign or the observer fails.
    async fn serve(locks: &Locks, service: impl Future<Output = io::Result<()>>) -> io::Result<()> {
        let election = locks.election("scheduler");
        tokio::select! {
            ended = election.repeat("10.0.0.7:8080", |_leader| schedule()) => Ok(ended?),
            ended = follow(locks) => ended,
            ended = service => ended,
        }
    }

    async fn follow(locks: &Locks) -> io::Result<()> {
        let mut leader = locks.election("scheduler").observe().await?; // a tokio watch channel
        loop {
            let value = leader.borrow_and_update().as_ref().and_then(|leader| leader.value.clone());
            println!("{}", String::from_utf8_lossy(&value.unwrap_or_default())); // empty without a leader
            if leader.changed().await.is_err() {
                return Err(io::Error::other("the observer stopped: access was refused, or the handle was closed"));
            }
        }
    }

    async fn schedule() -> io::Result<()> {
        std::future::pending().await // your work, which runs while this process leads
    }
}

mod guides_leader_election_3 {
    use axum::{Router, extract::State, http::StatusCode, routing::get};
    use leasehold::{Locks, locking::Validity};
    use tokio::{net::TcpListener, sync::watch};

    async fn ready(State(term): State<watch::Receiver<Option<Validity>>>) -> StatusCode {
        let is_leader = term.borrow().as_ref().is_some_and(Validity::is_valid);
        if is_leader { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
    }

    async fn serve(locks: Locks, listener: TcpListener) -> std::io::Result<()> {
        let (sender, term) = watch::channel(None);
        let routes = Router::new().route("/ready", get(ready)).with_state(term);
        let leading = locks.election("api").lead_owned("10.0.0.7:8080", |leader| {
            sender.send_replace(Some(leader.validity()));
            std::future::pending() // lead for as long as possible
        });
        tokio::select! {
            failed = leading => failed?,
            served = axum::serve(listener, routes) => served,
        }
    }
}

mod guides_leader_election_4 {
    use std::time::Duration;

    use leasehold::Locks;
    use tokio::signal;
    use tokio::time::timeout;

    async fn schedule(locks: Locks) -> std::io::Result<()> {
        while !locks.is_shutting_down() {
            // One step of the work goes here, followed by a pause that a shutdown ends.
            let _ = timeout(Duration::from_secs(60), locks.shutting_down()).await;
        }
        Ok(())
    }

    async fn serve(locks: Locks) -> Result<(), Box<dyn std::error::Error>> {
        #[cfg(unix)]
        let mut stop = signal::unix::signal(signal::unix::SignalKind::terminate())?;
        #[cfg(windows)]
        let mut stop = signal::windows::ctrl_c()?;
        let shared = locks.clone();
        let lead = locks.election("scheduler").repeat("10.0.0.7", move |_leader| schedule(shared.clone()));
        let mut leader = tokio::spawn(lead);
        tokio::select! {
            ended = &mut leader => return Ok(ended??), // the store refused the candidate
            _ = stop.recv() => {}
        }
        locks.shutdown(Duration::from_secs(10)).await;
        Ok(leader.await??)
    }
}

mod guides_locks_in_rust_1 {
    #[tokio::main]
    async fn main() -> leasehold::Result<()> {
        let locks = leasehold::connect("memory:").await?; // or "redis://10.0.0.1"
        let guard = locks.lock("report").acquire().await?;
        println!("I hold the lock");
        guard.release().await
    }
}

mod guides_locks_in_rust_2 {
    async fn export(locks: &leasehold::Locks) -> std::io::Result<u32> {
        let rows = locks.lock("export").run(async |_guard| count_rows().await).await??;
        Ok(rows)
    }

    async fn count_rows() -> std::io::Result<u32> {
        Ok(1000)
    }
}

mod guides_locks_in_rust_3 {
    use std::time::Duration;

    async fn lock_report(locks: &leasehold::Locks) -> leasehold::Result<leasehold::LockGuard> {
        locks.lock("report").wait(Duration::from_secs(5)).acquire().await
    }
}

mod guides_locks_in_rust_4 {
    use leasehold::locking::MaybeRan;

    async fn refresh(locks: &leasehold::Locks) -> leasehold::Result<()> {
        match locks.lock("cache").run_or_skip(async |_guard| println!("refreshing")).await? {
            MaybeRan::Ran(()) => println!("done"),
            MaybeRan::Skipped => println!("somebody else is refreshing"),
        }
        Ok(())
    }
}

mod guides_locks_in_rust_5 {
    async fn back_up(locks: &leasehold::Locks) -> std::io::Result<std::process::ExitStatus> {
        let mut command = tokio::process::Command::new("./back-up.sh");
        locks.lock("backup").run_to_completion(async move |_guard| command.status().await).await?
    }
}

mod guides_locks_in_rust_6 {
    use std::time::Duration;

    async fn bounded(locks: &leasehold::Locks, work: impl Future<Output = ()>) -> leasehold::Result<()> {
        locks.lock("sync").at_most(Duration::from_secs(600)).run(async |_guard| work.await).await
    }
}

mod guides_locks_in_rust_7 {
    use std::time::Duration;

    async fn remind(locks: &leasehold::Locks) -> leasehold::Result<()> {
        let lock = locks.lock("reminder").hold_at_least(Duration::from_secs(600));
        if let Some(guard) = lock.try_acquire().await? {
            println!("sending the reminder");
            guard.release().await?;
        }
        Ok(())
    }
}

mod guides_locks_in_rust_8 {
    fn import(url: &str, files: &[&str]) -> leasehold::Result<()> {
        let locks = leasehold::blocking::connect(url)?;
        locks.lock("import").run(|guard| {
            for file in files {
                guard.check()?; // a thread cannot be cancelled, so check between steps
                println!("importing {file}");
            }
            Ok(())
        })?
    }
}

mod guides_other_fences_1 {
    use axum::http::HeaderMap;
    use leasehold::{http::set_sequencer, locking::FencedGuard};

    fn request(guard: &FencedGuard, url: &str, text: &'static str) -> reqwest::RequestBuilder {
        let mut headers = HeaderMap::new();
        set_sequencer(&mut headers, &guard.sequencer());
        reqwest::Client::new().put(url).headers(headers).body(text)
    }
}

mod guides_other_fences_2 {
    use std::sync::{Arc, Mutex};
    use std::time::Duration;

    use axum::{Router, http::StatusCode, routing::put};
    use leasehold::Fence;
    use leasehold::http::{FenceLayer, name_from_path};
    use tower_http::{limit::RequestBodyLimitLayer, timeout::TimeoutLayer};

    fn service(fence: Fence, ledger: Arc<Mutex<String>>) -> Router {
        // Each layer wraps those above it.
        Router::new()
            .route("/ledger", put(write))
            .layer(FenceLayer::new(fence, name_from_path)) // the lock "ledger" protects the path /ledger
            .layer(RequestBodyLimitLayer::new(1 << 20))
            .layer(TimeoutLayer::with_status_code(StatusCode::GATEWAY_TIMEOUT, Duration::from_secs(30)))
            .with_state(ledger)
    }

    async fn write() {}
}

mod guides_other_fences_6 {
    use leasehold::{locking::FencedGuard, object_store::FencedObjects};

    type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

    async fn publish(objects: &FencedObjects, guard: &FencedGuard, rows: u32) -> Result {
        let report = format!(r#"{{"rows": {rows}, "token": "{}"}}"#, guard.token());
        Ok(objects.put(&"report.json".into(), guard.token(), report).await?)
    }
}

mod guides_other_fences_7 {
    use leasehold::{Fence, fencing::Sequencer};
    use serde::{Deserialize, Serialize};

    type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

    #[derive(Serialize, Deserialize)]
    struct Order {
        lease: Sequencer, // the sender's guard.sequencer()
        amount: u32,
    }

    async fn consume<F>(fence: &Fence, message: &str, book: impl FnOnce(u32) -> F) -> Result
    where
        F: Future<Output = Result> + Send + 'static,
    {
        let Order { lease, amount } = serde_json::from_str(message)?;
        if lease.name().as_str() != "orders" {
            return Err("the message has the sequencer of another lock".into());
        }
        fence.write_to_completion(lease.name(), lease.token(), book(amount)).await? // fails if the token is stale
    }
}

mod guides_other_fences_8 {
    use leasehold::{fencing::FenceMarks, locking::FencedGuard};

    type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

    struct Record {
        version: u64,
        fence: String, // initially empty
        value: String,
    }

    fn replace(record: &Record, guard: &FencedGuard, value: &str) -> Result<Record> {
        let fence = record.fence.parse::<FenceMarks>()?.admit(guard.token())?; // fails if the token is stale
        Ok(Record { version: record.version + 1, fence: fence.to_string(), value: value.to_owned() })
    }
}

mod guides_other_fences_9 {
    use leasehold::{Fence, locking::FencedGuard};

    type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

    async fn send_mail(fence: &Fence, guard: &FencedGuard, call: impl Future<Output = Result> + Send + 'static) -> Result {
        fence.write_to_completion(guard.name(), guard.token(), call).await?
    }
}

mod guides_other_fences_10 {
    use leasehold::LockGuard;
    use sqlx::PgConnection;

    type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

    async fn add_fee(database: &mut PgConnection, guard: &LockGuard, fee: i32) -> Result {
        let holder = guard.holder().to_string();
        let claim = sqlx::query_scalar("update account set holder = $1 where id = 42 returning balance");
        let balance: i32 = claim.bind(&holder).fetch_one(&mut *database).await?;
        guard.check()?; // the ID was written while the lease was valid
        let write = sqlx::query("update account set balance = $2 where id = 42 and holder = $1");
        let written = write.bind(&holder).bind(balance - fee).execute(database).await?;
        if written.rows_affected() == 1 { Ok(()) } else { Err("another holder has claimed the row".into()) }
    }
}

mod guides_recipes_1 {
    async fn handle(
        locks: &leasehold::Locks,
        order: u64,
        ship_unless_shipped: impl Future<Output = std::io::Result<()>> + Send + 'static,
    ) -> std::io::Result<()> {
        let lock = locks.lock(format!("order/{order}")); // a duplicate waits for it
        let shipped = lock.run_to_completion(|_guard| ship_unless_shipped).await;
        shipped.or_else(leasehold::Error::into_output)? // acknowledge the message after this
    }
}

mod guides_recipes_2 {
    async fn append(locks: &leasehold::Locks) -> leasehold::Result<()> {
        let guard = locks.lock("ledger").detect_abandonment().acquire().await?;
        if let Some(previous) = guard.abandoned_by() {
            println!("repairing the ledger after {previous}");
        }
        guard.release().await
    }
}

mod guides_recipes_3 {
    use leasehold::{LockGuard, Locks, Result};
    use tokio::sync::Mutex;

    struct Shard {
        lease: LockGuard,
        mutexes: [Mutex<()>; 32],
    }

    impl Shard {
        async fn own(locks: &Locks, number: u32) -> Result<Shard> {
            let lease = locks.lock(format!("shard/{number}")).acquire().await?;
            Ok(Shard { lease, mutexes: Default::default() })
        }

        async fn with_key<T>(&self, key: usize, work: impl Future<Output = T>) -> Result<T> {
            let _turn = self.mutexes[key % self.mutexes.len()].lock().await;
            Ok(self.lease.while_held(work).await?) // cancels the work if the lease is lost
        }
    }
}

mod guides_recipes_4 {
    use apalis::prelude::{BoxDynError, Data, WorkerBuilder};
    use apalis_cron::{CronScheduler, Tick};
    use jiff_cron::{Schedule, jiff::tz::TimeZone};
    use leasehold::{Locks, locking::MaybeRan};

    async fn schedule_reports(locks: Locks, schedule: Schedule) -> Result<(), BoxDynError> {
        let ticks = CronScheduler::new(schedule).with_timezone(TimeZone::UTC);
        Ok(WorkerBuilder::new("reports").backend(ticks).data(locks).build(on_tick).run().await?)
    }

    async fn on_tick(tick: Tick<TimeZone>, locks: Data<Locks>) -> Result<(), BoxDynError> {
        let planned = tick.get_timestamp(); // the same on every host, even a late one
        let job = locks.lock("report").once_for(planned.to_string());
        match job.run_once(async move |_run| build_report(planned).await).await? {
            MaybeRan::Ran(result) => result,
            MaybeRan::Skipped => Ok(()), // another host has this tick
        }
    }

    async fn build_report(planned: u64) -> Result<(), BoxDynError> {
        println!("building the report for {planned}");
        Ok(())
    }
}

mod guides_recipes_5 {
    use leasehold::{Locks, Schedule};
    use tokio::task::JoinSet;

    async fn bill_nightly(locks: &Locks, tenants: Vec<u64>) -> Result<(), Box<dyn std::error::Error>> {
        let schedule: Schedule = "0 3 * * *".parse()?;
        let mut loops = JoinSet::new();
        for tenant in tenants {
            let job = locks.lock(format!("invoices/{tenant}")).on_schedule(schedule.clone());
            loops.spawn(job.repeat(move |_run| send_invoices(tenant)));
        }
        while let Some(ended) = loops.join_next().await {
            ended??; // each loop returns `Ok` at shutdown
        }
        Ok(())
    }

    async fn send_invoices(tenant: u64) -> std::io::Result<()> {
        println!("billing tenant {tenant}");
        Ok(())
    }
}

mod guides_replacing_your_lock_1 {
    use std::collections::HashMap;
    use std::sync::Mutex;
    use std::time::Duration;

    use leasehold::{LockGuard, Locks, Result};

    struct LocksById {
        locks: Locks,
        guards: Mutex<HashMap<String, LockGuard>>,
    }

    impl LocksById {
        /// Returns the ID to unlock with, or `None` if the lock is held.
        async fn lock(&self, name: &str, limit: Duration) -> Result<Option<String>> {
            let Some(guard) = self.locks.lock(name).at_most(limit).try_acquire().await? else { return Ok(None) };
            let id = guard.holder().to_string();
            let mut guards = self.guards.lock().unwrap();
            guards.retain(|_, guard| guard.check().is_ok()); // forget leases that ended without an unlock
            guards.insert(id.clone(), guard);
            Ok(Some(id))
        }

        /// Returns `false` if this ID no longer held its lock.
        async fn unlock(&self, id: &str) -> Result<bool> {
            let guard = self.guards.lock().unwrap().remove(id);
            match guard {
                Some(guard) if guard.check().is_ok() => guard.release().await.map(|()| true),
                _ => Ok(false),
            }
        }
    }
}

mod guides_scheduled_jobs_1 {
    use leasehold::{Locks, Schedule};

    async fn reports(locks: &Locks) -> leasehold::Result<()> {
        let schedule: Schedule = "0 3 * * *".parse()?;
        let job = locks
            .lock("nightly-report")
            .on_schedule(schedule.in_time_zone("Europe/Berlin")?)
            .catch_up();
        job.repeat(|run| async move { build_report(run.period()).await }).await
    }

    async fn build_report(period: &str) -> std::io::Result<()> {
        println!("building the report for {period}");
        Ok(())
    }
}

mod guides_semaphores_1 {
    async fn render(locks: &leasehold::Locks) -> std::io::Result<std::process::ExitStatus> {
        let mut command = tokio::process::Command::new("./render.sh");
        locks.semaphore("render", 3).run_to_completion(async move |_permit| command.status().await).await?
    }
}

mod guides_semaphores_2 {
    use leasehold::inspecting::Space;

    async fn show_workers(locks: &leasehold::Locks) -> leasehold::Result<()> {
        for holder in locks.inspect_in(Space::Permits, "render").await? {
            println!("{holder}");
        }
        Ok(())
    }
}

mod guides_semaphores_3 {
    use tokio::sync::mpsc::Receiver;

    async fn pool(locks: &leasehold::Locks, mut scenes: Receiver<u32>) -> leasehold::Result<()> {
        let slots = locks.semaphore("render", 3);
        while let Some(scene) = scenes.recv().await {
            let permit = slots.acquire().await?;
            tokio::spawn(async move {
                let rendered = permit.while_held(render(scene)).await;
                if let Err(loss) = rendered {
                    eprintln!("scene {scene} was cancelled: {loss}");
                }
            });
        }
        Ok(())
    }

    async fn render(scene: u32) {
        println!("rendering {scene}");
    }
}

mod guides_semaphores_4 {
    async fn render_large(locks: &leasehold::Locks) -> leasehold::Result<()> {
        let permits = locks.semaphore("cpus", 8).acquire_many(4).await?;
        println!("rendering on four CPUs");
        permits.release().await
    }
}

mod guides_semaphores_5 {
    async fn analyse(locks: &leasehold::Locks) -> leasehold::Result<()> {
        locks.rw_lock("dataset").run_read(async |_reader| println!("analysing")).await
    }

    async fn import(locks: &leasehold::Locks) -> leasehold::Result<()> {
        let writer = locks.rw_lock("dataset").write().await?;
        let reader = writer.downgrade().await?; // atomic: no other writer gets in between
        reader.release().await
    }
}

mod guides_semaphores_6 {
    async fn transfer(locks: &leasehold::Locks, work: impl Future<Output = ()> + Send + 'static) -> leasehold::Result<()> {
        locks.all(["account/ada", "account/ben"]).run_to_completion(|_both| work).await
    }
}

mod guides_semaphores_7 {
    async fn train(locks: &leasehold::Locks) -> std::io::Result<std::process::ExitStatus> {
        let gpus = locks.any_of(["gpu-0", "gpu-1"]);
        let mut command = tokio::process::Command::new("./train.sh");
        gpus.run_to_completion(async move |gpu| command.arg(gpu.name().as_str()).status().await).await?
    }
}

mod guides_services_1 {
    use std::time::Duration;

    use axum::{extract::{Path, State}, http::StatusCode};
    use leasehold::{Error, ErrorKind, Locks};

    async fn ship(State(locks): State<Locks>, Path(order): Path<u64>) -> StatusCode {
        let lock = locks.lock(format!("order/{order}")).wait(Duration::from_secs(2));
        let shipped = lock.run_to_completion(async move |_guard| println!("shipping {order}")).await;
        match shipped.or_else(Error::into_output) {
            Ok(()) => StatusCode::OK,
            Err(error) if error.kind() == ErrorKind::Contended => StatusCode::CONFLICT,
            Err(_) => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

mod guides_services_2 {
    async fn open_cache_locks() -> leasehold::Result<leasehold::Locks> {
        leasehold::connect("redis://10.0.0.1").defer_if_unavailable().await
    }
}

mod guides_services_3 {
    use std::time::Duration;

    #[tokio::main]
    async fn main() -> std::io::Result<()> {
        let locks = leasehold::connect("redis://10.0.0.1").await?;
        let lock = locks.lock("import");
        tokio::spawn(lock.run_owned(async |_guard| tokio::time::sleep(Duration::from_secs(60)).await));

        tokio::signal::ctrl_c().await?; // a service must also handle SIGTERM, as shown below
        locks.shutdown(Duration::from_secs(10)).await;
        Ok(())
    }
}

mod guides_services_4 {
    use std::time::Duration;

    use leasehold::Locks;
    use tokio::signal;
    use tokio::sync::mpsc::Receiver;
    use tokio::task::JoinSet;
    use tokio::time::sleep;

    const GRACE: Duration = Duration::from_secs(2);

    async fn work(locks: Locks, job: &'static str, time: Duration) -> leasehold::Result<()> {
        locks.lock(job).run(async |_guard| sleep(time).await).await
    }

    async fn serve(locks: Locks, mut jobs: Receiver<(&'static str, Duration)>) -> std::io::Result<usize> {
        #[cfg(unix)]
        let mut stop = signal::unix::signal(signal::unix::SignalKind::terminate())?;
        #[cfg(windows)]
        let mut stop = signal::windows::ctrl_c()?;
        let mut at_work = JoinSet::new();
        loop {
            tokio::select! {
                Some((job, time)) = jobs.recv() => { at_work.spawn(work(locks.clone(), job, time)); }
                Some(ended) = at_work.join_next() => ended?.unwrap_or_else(|error| eprintln!("{error}")),
                _ = stop.recv() => break, // no new work
            }
        }
        locks.shutdown(GRACE).await; // waits for the jobs, cancels the rest and releases their locks
        let results = at_work.join_all().await;
        Ok(results.iter().filter(|result| result.is_err()).count())
    }
}

mod guides_services_5 {
    use std::time::Duration;

    async fn stop(ledger: &leasehold::FencedLocks, cache: &leasehold::Locks) {
        ledger.shutdown(Duration::from_secs(20)).await; // its work can still use the cache
        cache.shutdown(Duration::from_secs(5)).await;
    }
}

mod guides_services_6 {
    use std::time::Duration;

    use leasehold::{Locks, Result};
    use tokio::sync::mpsc::Receiver;

    async fn dispatch(locks: &Locks, mut jobs: Receiver<Duration>) -> Result<()> {
        let gpus = locks.any_of(["gpu-0", "gpu-1", "gpu-2"]);
        while let Some(time) = jobs.recv().await {
            let gpu = gpus.acquire().await?;
            tokio::spawn(async move {
                if let Err(error) = gpu.while_held(tokio::time::sleep(time)).await {
                    eprintln!("the job on {} was cancelled: {error}", gpu.name());
                }
            });
        }
        Ok(())
    }

    async fn run_pool(locks: Locks, jobs: Receiver<Duration>, stop: impl Future) -> Result<()> {
        let result = tokio::select! {
            result = dispatch(&locks, jobs) => result,
            _ = stop => Ok(()), // drops `dispatch`, so no further job starts
        };
        locks.shutdown(Duration::from_secs(10)).await; // waits for the running jobs
        result
    }
}

mod guides_testing_1 {
    use std::time::Duration;

    use leasehold::locking::LossReason;
    use leasehold::testing::{Call, Disturbance, TestStore};
    use leasehold::{ErrorKind, Fence, FencedLocks, Result};

    const HOUR: Duration = Duration::from_secs(3600);

    /// The code under test. It takes its locks as a parameter, so tests can substitute them.
    async fn export(locks: &FencedLocks) -> Result<u32> {
        let guard = locks.lock("export").acquire().await?;
        let work = async {
            tokio::time::sleep(HOUR).await;
            1000 // rows
        };
        let rows = guard.while_held(work).await?;
        guard.release().await?;
        Ok(rows)
    }

    async fn an_hour_of_work_keeps_its_lock() -> Result<()> {
        assert_eq!(export(&TestStore::new().locks()).await?, 1000);
        Ok(())
    }

    async fn work_stops_when_an_operator_breaks_its_lock() {
        let store = TestStore::new();
        let locks = store.locks();
        let exported = tokio::spawn(async move { export(&locks).await });
        tokio::time::sleep(HOUR / 2).await; // the export is running
        assert!(store.lose("export", LossReason::NotHeld));
        let error = exported.await.expect("it does not panic").expect_err("it stopped");
        assert_eq!(error.loss(), Some(LossReason::NotHeld));
    }

    async fn work_outlives_a_short_outage_and_no_long_one() -> Result<()> {
        let store = TestStore::new();
        store.script(Call::Renew, [Disturbance::Fail, Disturbance::Hang]); // the next two renewals
        assert_eq!(export(&store.locks()).await?, 1000);
        store.always(Call::Renew, Disturbance::Hang); // every later renewal
        let error = export(&store.locks()).await.expect_err("it stopped");
        assert_eq!(error.loss(), Some(LossReason::Expired));
        Ok(())
    }

    async fn a_holder_that_comes_late_is_refused_by_the_fence() -> Result<()> {
        let (store, fence) = (TestStore::new(), Fence::in_memory());
        let late = store.locks().lock("export").acquire().await?;
        assert!(store.lose("export", LossReason::Expired));
        let next = store.locks().lock("export").acquire().await?;
        drop(fence.enter(next.name(), next.token()).await?);
        let error = fence.enter(late.name(), late.token()).await.expect_err("a later holder was here");
        assert_eq!(error.kind(), ErrorKind::Fenced);
        Ok(())
    }
}

mod guides_testing_2 {
    use std::time::Duration;

    use leasehold::inspecting::Space;
    use leasehold::testing::{Call, Disturbance};

    const TTL: Duration = Duration::from_secs(10);

    async fn compare(store: &str, url: &str) -> leasehold::Result<()> {
        let (ours, faults) = leasehold::connect(url).ttl(TTL).faulty().await?;
        let theirs = leasehold::connect(url).await?;
        let name = format!("compare/{store}");
        let rival = theirs.lock(&name).wait(6 * TTL);

        // Expiry: a fixed lock is not renewed.
        let expiring = ours.lock(&name).fixed().acquire().await?;
        let next = rival.acquire().await?;
        assert!(!expiring.is_valid(), "{store}: two holders after an expiry");

        // Tokens: `token_if_any` also works on a store that `for_correctness` refuses.
        assert!(next.token_if_any() > expiring.token_if_any(), "{store}: the token did not rise");
        next.release().await?;

        // Order: a holder that asks again comes after the waiter.
        let first = ours.lock(&name).acquire().await?;
        let waiter = tokio::spawn(rival.run_owned(async |guard| guard.token_if_any().cloned()));
        while ours.waiters_in(Space::Locks, &name).await?.is_empty() {
            assert!(!waiter.is_finished(), "{store}: the waiter was never in a queue");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        first.release().await?;
        let again = ours.lock(&name).run(async |guard| guard.token_if_any().cloned()).await?;
        assert!(waiter.await.expect("the waiter")? < again, "{store}: the waiter was overtaken");

        // A crash: no more calls arrive. `mem::forget` would keep renewing.
        let crashed = ours.lock(&name).acquire().await?;
        faults.always(Call::Renew, Disturbance::Hang);
        faults.always(Call::Release, Disturbance::Fail);
        let next = rival.acquire().await?;
        assert!(!crashed.is_valid(), "{store}: two holders after a crash");
        next.release().await
    }

    async fn stores_agree() -> leasehold::Result<()> {
        let stores = [
            ("memory", "memory:compare"),
            ("Redis", "redis://127.0.0.1"),
            ("PostgreSQL", "postgres://test@127.0.0.1/test"),
            ("etcd", "etcd://127.0.0.1/test"),
            ("ZooKeeper", "zk://127.0.0.1/test"),
        ];
        for (store, url) in stores {
            leasehold::registry().init(&url.parse()?).await?;
            compare(store, url).await?;
        }
        Ok(())
    }
}

mod reference_features_1 {
    #[tokio::main]
    async fn main() -> leasehold::Result<()> {
        let url = std::env::var("LOCKS_URL").expect("set LOCKS_URL");
        let locks = leasehold::connect(url).await?;
        locks.lock("report").run(async |_guard| println!("locked")).await
    }
}

mod reference_locks_1 {
    use leasehold::{Locks, Result};

    async fn add_item(locks: &Locks) -> Result<()> {
        locks.lock("order/7").reentrant().run(async |_guard| println!("adding an item")).await
    }

    async fn check_out(locks: &Locks) -> Result<()> {
        locks.lock("order/7").run(async |_guard| add_item(locks).await).await?
    }
}

mod reference_metrics_1 {
    use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder};

    fn export() -> Result<(), BuildError> {
        PrometheusBuilder::new()
            .with_http_listener(([0, 0, 0, 0], 9184))
            .set_buckets_for_metric(Matcher::Prefix("leasehold_".to_owned()), &[0.001, 0.01, 0.1, 1.0, 10.0, 60.0])?
            .install()
    }
}

mod stores_azure_1 {
    #[tokio::main]
    async fn main() -> leasehold::Result<()> {
        let locks = leasehold::connect("az://my-container/locks").await?;
        let guard = locks.lock("report").acquire().await?;
        println!("I hold the lock");
        guard.release().await
    }
}

mod stores_consul_1 {
    #[tokio::main]
    async fn main() -> leasehold::Result<()> {
        let locks = leasehold::connect("consul://10.0.0.1,10.0.0.2,10.0.0.3/app").await?;
        let guard = locks.lock("report").acquire().await?;
        println!("I hold the lock");
        guard.release().await
    }
}

mod stores_consul_2 {
    use std::sync::Arc;

    use leasehold::consul::{ConsulConfig, ConsulStore};
    use leasehold::{Locks, connecting::Clock};

    // Call this once, and keep both values.
    async fn connect(url: &str) -> Result<(Locks, Arc<ConsulStore>), Box<dyn std::error::Error>> {
        let config = ConsulConfig::from_url(&url.parse()?)?;
        let store = Arc::new(ConsulStore::connect(config, &Clock::system()).await?);
        Ok((Locks::builder_of(store.clone()).build(), store))
    }

    async fn write(locks: &Locks, store: &ConsulStore) -> Result<(), Box<dyn std::error::Error>> {
        let guard = locks.lock("ledger").acquire().await?;
        let fence = store.fence_condition(guard.name(), guard.holder()).await?.ok_or("lock lost")?;
        let checks = serde_json::json!([
            { "KV": { "Verb": "check-session", "Key": fence.key, "Session": fence.session } },
            { "KV": { "Verb": "check-index", "Key": fence.key, "Index": fence.index } },
        ]);
        // Send `checks`, followed by your writes, to /v1/txn.
        Ok(guard.release().await?)
    }
}

mod stores_etcd_1 {
    #[tokio::main]
    async fn main() -> leasehold::Result<()> {
        let locks = leasehold::connect("etcd://10.0.0.1,10.0.0.2,10.0.0.3/locks").await?;
        let guard = locks.lock("report").acquire().await?;
        println!("I hold the lock");
        guard.release().await
    }
}

mod stores_etcd_2 {
    use leasehold::etcd::{EtcdConfig, EtcdStore, etcd_client::Client};
    use leasehold::{Locks, connecting::Clock};

    async fn locks_on(client: Client) -> leasehold::Result<Locks> {
        let config = EtcdConfig::default().prefix("locks/");
        Ok(Locks::new(EtcdStore::from_client(client, config, &Clock::system()).await?))
    }
}

mod stores_etcd_3 {
    use std::sync::Arc;

    use leasehold::etcd::etcd_client::{Client, Compare, CompareOp, Txn, TxnOp};
    use leasehold::etcd::{EtcdConfig, EtcdStore};
    use leasehold::{Locks, connecting::Clock};

    // Call this once, and keep both values.
    async fn connect(url: &str) -> Result<(Locks, Arc<EtcdStore>), Box<dyn std::error::Error>> {
        let config = EtcdConfig::from_url(&url.parse()?)?;
        let store = Arc::new(EtcdStore::connect(config, &Clock::system()).await?);
        Ok((Locks::builder_of(store.clone()).build(), store))
    }

    async fn write(locks: &Locks, store: &EtcdStore, client: &mut Client) -> Result<(), Box<dyn std::error::Error>> {
        let guard = locks.lock("ledger").acquire().await?;
        let fence = store.holder_condition(guard.name(), guard.holder()).await?.ok_or("lock lost")?;
        let held = [
            Compare::create_revision(fence.key.clone(), CompareOp::Equal, fence.create_revision),
            Compare::value(fence.key, CompareOp::Equal, fence.value),
        ];
        let write = Txn::new().when(held).and_then([TxnOp::put("data/ledger", "42", None)]);
        if !client.txn(write).await?.succeeded() {
            return Err("lock lost".into());
        }
        Ok(guard.release().await?)
    }
}

mod stores_kubernetes_1 {
    #[tokio::main]
    async fn main() -> leasehold::Result<()> {
        let locks = leasehold::connect("kubernetes://locks").await?;
        let guard = locks.lock("report").acquire().await?;
        println!("I hold the lock");
        guard.release().await
    }
}

mod stores_memory_1 {
    #[tokio::main]
    async fn main() -> leasehold::Result<()> {
        let locks = leasehold::connect("memory:").await?;
        let guard = locks.lock("report").acquire().await?;
        assert!(locks.lock("report").try_acquire().await?.is_none());
        guard.release().await
    }
}

mod stores_mongodb_1 {
    #[tokio::main]
    async fn main() -> leasehold::Result<()> {
        let locks = leasehold::connect("mongodb://127.0.0.1/app").await?;
        let guard = locks.lock("report").acquire().await?;
        println!("I hold the lock");
        guard.release().await
    }
}

mod stores_mysql_1 {
    #[tokio::main]
    async fn main() -> leasehold::Result<()> {
        let url = "mysql://owner@10.0.0.1/orders";
        leasehold::registry().init(&url.parse()?).await?; // creates the tables: once, as the owner
        let locks = leasehold::connect(url).await?;
        let guard = locks.lock("report").acquire().await?;
        println!("I hold the lock");
        guard.release().await
    }
}

mod stores_mysql_2 {
    use leasehold::Locks;
    use leasehold::mysql::{MySqlConfig, MySqlStore, Table, sqlx};

    async fn locks_on(pool: sqlx::MySqlPool) -> leasehold::Result<Locks> {
        let config = MySqlConfig::new([], Table::parse("orders.leasehold", None)?);
        Ok(Locks::new(MySqlStore::from_pool(pool, config).await?))
    }
}

mod stores_mysql_3 {
    use leasehold::Locks;
    use leasehold::mysql::{MySqlConfig, MySqlStore, sqlx};

    async fn pay(url: &str, pool: &sqlx::MySqlPool) -> Result<(), Box<dyn std::error::Error>> {
        let store = MySqlStore::connect(MySqlConfig::from_url(&url.parse()?)?).await?;
        let fence = store.fence_condition();
        let locks = Locks::new(store).for_correctness()?;

        let guard = locks.lock("invoice/42").acquire().await?;
        let mut transaction = pool.begin().await?;
        fence.admit(&mut transaction, &guard).await?; // fails with `Fenced` after a takeover
        sqlx::query("update invoice set paid = true where id = 42").execute(&mut *transaction).await?;
        transaction.commit().await?;
        Ok(guard.release().await?)
    }
}

mod stores_nats_1 {
    #[tokio::main]
    async fn main() -> leasehold::Result<()> {
        let url = "nats://127.0.0.1/locks";
        leasehold::registry().init(&url.parse()?).await?; // creates the bucket
        let locks = leasehold::connect(url).await?;
        let guard = locks.lock("report").acquire().await?;
        println!("I hold the lock");
        guard.release().await
    }
}

mod stores_postgres_1 {
    #[tokio::main]
    async fn main() -> leasehold::Result<()> {
        let url = "postgres://owner@10.0.0.1/orders";
        leasehold::registry().init(&url.parse()?).await?; // creates the tables: once, as the owner
        let locks = leasehold::connect(url).await?;
        let guard = locks.lock("report").acquire().await?;
        println!("I hold the lock");
        guard.release().await
    }
}

mod stores_postgres_2 {
    use leasehold::Locks;
    use leasehold::postgres::{PostgresConfig, PostgresStore};

    async fn locks_on(pool: sqlx::PgPool) -> leasehold::Result<Locks> {
        Ok(Locks::new(PostgresStore::from_pool(pool, PostgresConfig::default()).await?))
    }
}

mod stores_postgres_3 {
    use leasehold::Locks;
    use leasehold::postgres::{PostgresConfig, PostgresStore};

    async fn pay(url: &str, pool: &sqlx::PgPool) -> Result<(), Box<dyn std::error::Error>> {
        let store = PostgresStore::connect(PostgresConfig::from_url(&url.parse()?)?).await?;
        let fence = store.fence_condition();
        let locks = Locks::new(store).for_correctness()?;

        let guard = locks.lock("invoice/42").acquire().await?;
        let mut transaction = pool.begin().await?;
        fence.admit(&mut transaction, &guard).await?; // fails with `Fenced` after a takeover
        sqlx::query("update invoice set paid = true where id = 42").execute(&mut *transaction).await?;
        transaction.commit().await?;
        Ok(guard.release().await?)
    }
}

mod stores_redis_1 {
    #[tokio::main]
    async fn main() -> leasehold::Result<()> {
        let locks = leasehold::connect("redis://10.0.0.1").await?;
        let guard = locks.lock("report").acquire().await?;
        println!("I hold the lock");
        guard.release().await
    }
}

mod stores_redis_2 {
    use leasehold::Locks;
    use leasehold::redis::{RedisConfig, RedisStore, redis::aio::ConnectionManager};

    async fn locks_on(connection: ConnectionManager) -> leasehold::Result<Locks> {
        Ok(Locks::new(RedisStore::from_connection(connection, RedisConfig::default()).await?))
    }
}

mod stores_redlock_1 {
    #[tokio::main]
    async fn main() -> leasehold::Result<()> {
        let locks = leasehold::connect("redlock://10.0.0.1,10.0.0.2,10.0.0.3").await?;
        let guard = locks.lock("report").acquire().await?;
        println!("I hold the lock");
        guard.release().await
    }
}

mod stores_s3_1 {
    #[tokio::main]
    async fn main() -> leasehold::Result<()> {
        let locks = leasehold::connect("s3://my-bucket/locks").await?;
        let guard = locks.lock("report").acquire().await?;
        println!("I hold the lock");
        guard.release().await
    }
}

mod stores_sqlite_1 {
    #[tokio::main]
    async fn main() -> leasehold::Result<()> {
        let locks = leasehold::connect("sqlite:/var/lib/app/locks.db").await?;
        let guard = locks.lock("report").acquire().await?;
        println!("I hold the lock");
        guard.release().await
    }
}

mod stores_zk_1 {
    #[tokio::main]
    async fn main() -> leasehold::Result<()> {
        let locks = leasehold::connect("zk://10.0.0.1,10.0.0.2,10.0.0.3/app").await?;
        let guard = locks.lock("report").acquire().await?;
        println!("I hold the lock");
        guard.release().await
    }
}

mod stores_zk_2 {
    use std::sync::Arc;

    use leasehold::zk::{ZkConfig, ZkStore};
    use leasehold::{Locks, connecting::Clock};

    // Call this once, and keep both values.
    async fn connect(url: &str) -> Result<(Locks, Arc<ZkStore>), Box<dyn std::error::Error>> {
        let config = ZkConfig::from_url(&url.parse()?)?;
        let store = Arc::new(ZkStore::connect(config, &Clock::system()).await?);
        Ok((Locks::builder_of(store.clone()).build(), store))
    }

    async fn write(locks: &Locks, store: &ZkStore) -> Result<(), Box<dyn std::error::Error>> {
        let guard = locks.lock("ledger").acquire().await?;
        let fence = store.fence_condition(guard.name(), guard.holder()).await?.ok_or("lock lost")?;
        let path = fence.path;
        // Send a multi with `check(path, -1)` and your writes.
        Ok(guard.release().await?)
    }
}

mod other_paths {
    use leasehold::kubernetes::{KubernetesConfig, connect_with};
    use leasehold::redis::FENCE_SCRIPT;
    use leasehold::{Clock, FencingToken, Pass};
}
