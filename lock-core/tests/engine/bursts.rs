//! Calls that wait behind each other, on a healthy store that serves a hundred a second.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::*;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::engine::watched::SECOND;

const CALL_TIME: Duration = Duration::from_millis(10);
const CALL_TIMEOUT: Duration = Locks::DEFAULT_CALL_TIMEOUT;
const LONG_TTL: Duration = Duration::from_secs(300);

/// Serves requests, releases and calls about run records one after the other. It never answers a request for `lost`.
#[derive(Debug)]
struct OneConnection {
    memory: MemoryStore,
    turn: Mutex<()>,
}

impl OneConnection {
    async fn serve(&self) {
        let _turn = self.turn.lock().await;
        sleep(CALL_TIME).await;
    }

    fn runs(&self) -> &dyn RunStore {
        self.memory.run_store().unwrap()
    }
}

#[async_trait]
impl LockStore for OneConnection {
    fn guarantees(&self) -> Guarantees {
        self.memory.guarantees()
    }

    fn realm(&self) -> Realm {
        self.memory.realm()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        if claim.name().as_str() == "lost" {
            return std::future::pending().await;
        }
        self.serve().await;
        self.memory.request(claim).await
    }

    async fn wait(&self, claim: &Claim, held: &Contention) -> Result<()> {
        self.memory.wait(claim, held).await
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        self.memory.renew(batch).await
    }

    async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        self.serve().await;
        self.memory.release(claim, linger).await
    }

    async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        self.memory.inspect(name, space).await
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        self.memory.list(space, after, limit).await
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        self.memory.break_lock(name, seen, how).await
    }

    async fn new_realm(&self) -> Result<Realm> {
        self.memory.new_realm().await
    }

    fn run_store(&self) -> Option<&dyn RunStore> {
        Some(self)
    }
}

#[async_trait]
impl RunStore for OneConnection {
    async fn read_runs(&self, name: &LockName) -> Result<Option<StoredRuns>> {
        self.serve().await;
        self.runs().read_runs(name).await
    }

    async fn replace_runs(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: Option<&StoredRuns>,
        text: Option<&str>,
    ) -> Result<bool> {
        self.serve().await;
        self.runs().replace_runs(name, holder, before, text).await
    }

    async fn list_runs(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
        self.runs().list_runs(after, limit).await
    }
}

fn locks() -> Locks {
    Locks::builder_of(Arc::new(OneConnection { memory: MemoryStore::new(), turn: Mutex::new(()) })).build()
}

fn order(locks: &Locks, number: usize) -> Lock {
    locks.lock(format!("order/{number}"))
}

/// The longest time that `call` takes, while twice as many arrive as the store serves.
async fn longest_under_overload<F: Future<Output = ()> + Send + 'static>(call: impl Fn(Lock) -> F) -> Duration {
    let locks = locks();
    let mut calls = JoinSet::new();
    for number in 0..3000 {
        let call = call(order(&locks, number).ttl(LONG_TTL));
        calls.spawn(async {
            let started = Instant::now();
            call.await;
            started.elapsed()
        });
        sleep(CALL_TIME / 2).await;
    }
    calls.join_all().await.into_iter().max().unwrap()
}

#[tokio::test(start_paused = true)]
async fn burst_of_tries_outlasts_the_call_timeout() {
    let locks = locks();
    let started = Instant::now();
    let tries: JoinSet<_> = (0..1000).map(|number| order(&locks, number).try_acquire()).collect();
    for result in tries.join_all().await {
        assert!(result.unwrap().is_some());
    }
    assert_eq!(started.elapsed(), 1000 * CALL_TIME);
}

#[tokio::test(start_paused = true)]
async fn burst_of_waiters_sends_each_request_once() {
    let locks = locks();
    let started = Instant::now();
    let waiters: JoinSet<_> = (0..1000).map(|number| order(&locks, number).acquire()).collect();
    assert!(waiters.join_all().await.iter().all(Result::is_ok));
    assert_eq!(started.elapsed(), 1000 * CALL_TIME);
}

#[tokio::test(start_paused = true)]
async fn lost_request_times_out_while_later_ones_are_answered() {
    let locks = locks();
    let started = Instant::now();
    let later = async {
        for number in 0..1000 {
            sleep(10 * CALL_TIME).await;
            order(&locks, number).run(async |_| ()).await.unwrap();
        }
    };
    tokio::select! {
        lost = locks.lock("lost").try_acquire() => assert_eq!(lost.unwrap_err().kind(), ErrorKind::TimedOut),
        () = later => {}
    }
    assert_eq!(started.elapsed(), CALL_TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn lost_request_times_out_after_the_last_answer_to_its_burst() {
    let locks = locks();
    let started = Instant::now();
    let _burst: JoinSet<_> = (0..300).map(|number| order(&locks, number).try_acquire()).collect();
    let lost = locks.lock("lost").try_acquire().await;
    assert_eq!(lost.unwrap_err().kind(), ErrorKind::TimedOut);
    assert_eq!(started.elapsed(), 300 * CALL_TIME + CALL_TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn try_under_lasting_overload_waits_only_for_its_own_burst() {
    let longest = longest_under_overload(async |lock| drop(lock.try_acquire().await)).await;
    assert!(longest <= 3 * CALL_TIMEOUT, "{longest:?}");
}

#[tokio::test(start_paused = true)]
async fn wait_under_lasting_overload_ends_one_call_timeout_after_its_limit() {
    let limit = SECOND / 5;
    let longest = longest_under_overload(move |lock| async move { drop(lock.wait(limit).acquire().await) }).await;
    assert!(longest <= limit + CALL_TIMEOUT, "{longest:?}");
}

#[tokio::test(start_paused = true)]
async fn lease_from_a_burst_has_half_of_its_validity() {
    let locks = locks();
    let ttl = 14 * SECOND;
    let tries = (0..1000).map(|number| {
        let attempt = order(&locks, number).ttl(ttl).try_acquire();
        async { attempt.await.ok().flatten().map(|guard| guard.remaining()) }
    });
    let remaining = tries.collect::<JoinSet<_>>().join_all().await;
    let least = remaining.into_iter().flatten().min().unwrap();
    // The margin accounts for the difference.
    assert!((ttl / 2 - SECOND..=ttl / 2).contains(&least), "{least:?}");
}

#[tokio::test(start_paused = true)]
async fn shutdown_ends_the_wait_behind_a_burst() {
    let locks = locks();
    let started = Instant::now();
    let tries: JoinSet<_> = (0..1200).map(|number| order(&locks, number).ttl(LONG_TTL).try_acquire()).collect();
    sleep(SECOND).await;
    let ended = async {
        tries.join_all().await;
        started.elapsed()
    };
    let (_, ended) = tokio::join!(locks.shutdown(2 * SECOND), ended);
    assert_eq!(ended, CALL_TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn end_of_a_job_waits_behind_a_burst_of_requests() {
    let locks = locks();
    let Start::Started(run) = locks.lock("job").ttl(3 * SECOND).once_for("monday").start().await.unwrap() else {
        panic!("the job was skipped");
    };
    let _burst: JoinSet<_> = (0..1400).map(|number| order(&locks, number).try_acquire()).collect();
    sleep(CALL_TIME).await;
    run.succeed().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn release_waits_behind_the_records_of_other_jobs() {
    let locks = locks();
    let guard = locks.lock("job").acquire().await.unwrap();
    let reads = join_all((0..1000).map(|number| locks.runs(number.to_string())));
    let release = async {
        sleep(CALL_TIME).await;
        guard.release().await
    };
    let (_, released) = tokio::join!(reads, release);
    released.unwrap();
}
