//! The forms that the guides give for programs whose first attempt tends not to compile, or to surprise.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, SystemTime};

use leasehold::connecting::MemoryStore;
use leasehold::locking::LossReason;
use leasehold::store::{
    Attempt, BreakMode, Claim, Contention, Eviction, Guarantees, HeldBy, LockName, LockStore, Realm, ReleaseOutcome,
    RenewalBatch, Space, async_trait,
};
use leasehold::testing::{Call, Disturbance, TestStore};
use leasehold::{ErrorKind, Locks, Result, Schedule};
use tokio::time::sleep;

const HOUR: Duration = Duration::from_secs(3600);

#[tokio::test]
async fn faulty_store_opens_from_a_url_with_the_builders_settings() -> Result<()> {
    let url = "memory:faulty-from-a-url";
    let (locks, faults) = leasehold::connect(url).ttl(HOUR).faulty().await?;
    let rival = leasehold::connect(url).await?;

    faults.script(Call::Request, [Disturbance::Fail]);
    assert_eq!(locks.lock("export").try_acquire().await.unwrap_err().kind(), ErrorKind::Unavailable);
    let guard = locks.lock("export").acquire().await?;
    assert_eq!(guard.ttl(), HOUR);
    assert!(rival.lock("export").try_acquire().await?.is_none());

    let refused = leasehold::connect(url).for_correctness().faulty().await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::TooWeak);
    Ok(())
}

/// An application's error, with the conversion that `thiserror` derives from `#[from]`.
#[derive(Debug)]
struct AppError(leasehold::Error);

impl From<leasehold::Error> for AppError {
    fn from(error: leasehold::Error) -> AppError {
        AppError(error)
    }
}

#[tokio::test(start_paused = true)]
async fn loss_converts_into_an_error_type_that_wraps_ours() {
    async fn export(store: &TestStore) -> Result<(), AppError> {
        let guard = store.locks().lock("export").acquire().await?;
        guard.while_held(sleep(HOUR)).await.map_err(leasehold::Error::from)?;
        assert!(store.lose("export", LossReason::NotHeld));
        guard.check().map_err(leasehold::Error::from)?;
        Ok(())
    }

    let AppError(error) = export(&TestStore::new()).await.unwrap_err();
    assert_eq!(error.loss(), Some(LossReason::NotHeld));
}

#[tokio::test(start_paused = true)]
async fn job_runs_in_a_named_time_zone() -> Result<()> {
    // 2027-01-15T08:00:00Z
    let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000);
    let locks = TestStore::new().at_time(now).locks();
    let schedule = "0 3 * * *".parse::<Schedule>()?.in_time_zone("Europe/Berlin")?;
    let job = locks.lock("report").on_schedule(schedule);

    let mut period = String::new();
    let ran = job.run_once(async |run| -> io::Result<()> {
        period.push_str(run.period());
        Ok(())
    });
    ran.await?.transpose().unwrap();
    assert_eq!(period, "2027-01-15T03:00:00+01:00");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn leaders_address_is_read_as_text() -> Result<()> {
    let election = TestStore::new().locks().election("scheduler");
    let _leader = election.campaign("10.0.0.7:8080").await?;

    let leader = election.observe().await?;
    let value = leader.borrow().as_ref().and_then(|leader| leader.value.clone());
    assert_eq!(String::from_utf8_lossy(&value.unwrap_or_default()), "10.0.0.7:8080");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn work_that_runs_to_completion_captures_a_number() -> Result<()> {
    let locks = TestStore::new().locks();
    let order = 42_u64;
    let next = locks.lock("order").run_to_completion(move |_| async move { order + 1 }).await?;
    assert_eq!(next, 43);
    Ok(())
}

#[derive(Default)]
struct App {
    calls: AtomicU32,
}

impl App {
    async fn work(&self) -> io::Result<()> {
        self.calls.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn repeated_work_and_leaders_use_a_clone_of_shared_state() -> Result<()> {
    let locks = TestStore::new().at_time(SystemTime::UNIX_EPOCH + 500_000 * HOUR + HOUR / 2).locks();
    let shared = Arc::new(App::default());

    let app = shared.clone();
    let lead = locks.election("scheduler").lead_owned("10.0.0.7", move |_| {
        let app = app.clone();
        async move { app.work().await }
    });
    tokio::spawn(lead).await.unwrap()?.unwrap();
    assert_eq!(shared.calls.load(Ordering::Relaxed), 1);

    let app = shared.clone();
    let hourly = "0 * * * *".parse::<Schedule>()?.in_time_zone("UTC")?;
    let repeating = tokio::spawn(locks.lock("report").on_schedule(hourly).repeat(move |_| {
        let app = app.clone();
        async move { app.work().await }
    }));
    sleep(2 * HOUR).await;
    locks.shutdown(HOUR).await;
    repeating.await.unwrap()?;
    assert_eq!(shared.calls.load(Ordering::Relaxed), 3);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn sleeping_renews_leases_and_advancing_the_clock_does_not() -> Result<()> {
    let guard = TestStore::new().locks().lock("export").acquire().await?;
    sleep(HOUR).await;
    assert_eq!(guard.check(), Ok(()));
    tokio::time::advance(HOUR).await;
    assert_eq!(guard.check(), Err(LossReason::Expired));
    Ok(())
}

/// A store with only the methods that `docs/guides/writing-a-store.md` lists.
#[derive(Debug)]
struct SmallestStore(MemoryStore);

#[async_trait]
impl LockStore for SmallestStore {
    fn guarantees(&self) -> Guarantees {
        Guarantees::NONE
    }

    fn realm(&self) -> Realm {
        self.0.realm()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        self.0.request(claim).await
    }

    async fn wait(&self, _claim: &Claim, _held: &Contention) -> Result<()> {
        std::future::pending().await
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        self.0.renew(batch).await
    }

    async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        self.0.release(claim, linger).await
    }

    async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        self.0.inspect(name, space).await
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        self.0.list(space, after, limit).await
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        self.0.break_lock(name, seen, how).await
    }

    async fn new_realm(&self) -> Result<Realm> {
        self.0.new_realm().await
    }
}

#[tokio::test(start_paused = true)]
async fn store_needs_only_the_methods_in_the_guide() -> Result<()> {
    let guide = include_str!("../docs/guides/writing-a-store.md");
    let (_, store) = include_str!("first_attempts.rs").split_once("impl LockStore for").unwrap();
    let (store, _) = store.split_once("\n}\n").unwrap();
    for signature in store.split("fn ").skip(1) {
        let (method, _) = signature.split_once('(').unwrap();
        assert!(guide.contains(&format!("`{method}`")), "the guide does not name {method}");
    }

    let locks = Locks::new(SmallestStore(MemoryStore::new()));
    let guard = locks.lock("deploy").acquire().await?;
    sleep(HOUR).await;
    assert!(locks.lock("deploy").try_acquire().await?.is_none());
    guard.release().await
}
