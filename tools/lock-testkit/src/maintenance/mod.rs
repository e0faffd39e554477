//! [`Maintenance`]: one scenario that runs during an operator's routine operation, on any store.

mod connections;
mod contest;
mod panics;

use std::sync::Arc;
use std::time::{Duration, Instant};

use lock_core::{LockStore, Locks, Offer, Result, Validity};
use tokio::time::{sleep, timeout};

use self::contest::{Contest, assert_rises};
use crate::WAIT_TIMEOUT;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The pause between two new processes. Opening a store is expensive on a small machine.
const ARRIVAL_INTERVAL: Duration = Duration::from_millis(500);
/// How many connections the scenario's three clients may add, for each server, to those open at the start.
const SPARE_CONNECTIONS: usize = 12;

/// Runs an operation, such as a switchover or a backup, while a store is in use.
///
/// A plain holder, a reader, two permit holders and a waiter are active, two clients take turns on another
/// lock, and new clients keep arriving. The scenario asserts that no leases overlap, tokens rise, nothing
/// panics, connections stay bounded, the leases survive, and the store works afterwards.
#[derive(Debug)]
#[must_use = "the scenario does nothing until `run` is awaited"]
pub struct Maintenance {
    ports: Vec<u16>,
    ttl: Duration,
    keeps_leases: bool,
    keeps_realm: bool,
    keeps_new_grants: bool,
}

impl Maintenance {
    /// Creates the scenario for servers on these loopback ports, with a TTL of 20 seconds.
    pub fn new(ports: impl IntoIterator<Item = u16>) -> Maintenance {
        let (ports, ttl) = (ports.into_iter().collect(), Duration::from_secs(20));
        Maintenance { ports, ttl, keeps_leases: true, keeps_realm: true, keeps_new_grants: true }
    }

    /// Sets the TTL, which must be well above the interruption that the operation causes.
    pub fn ttl(self, ttl: Duration) -> Maintenance {
        Maintenance { ttl, ..self }
    }

    /// For an operation that is documented to end leases. They must still not overlap.
    pub fn may_end_leases(self) -> Maintenance {
        Maintenance { keeps_leases: false, ..self }
    }

    /// For an operation that is documented to begin a new realm.
    pub fn may_change_realm(self) -> Maintenance {
        Maintenance { keeps_realm: false, ..self }
    }

    /// For asynchronous replication, which can lose a grant made during a switchover. The clients then take
    /// turns only before and after the operation.
    pub fn may_lose_new_grants(self) -> Maintenance {
        Maintenance { keeps_new_grants: false, ..self }
    }

    /// Runs the scenario. `open` connects as a new process would. `operation` runs on its own thread and
    /// returns when the maintenance is complete; its result is returned.
    ///
    /// # Panics
    ///
    /// If an assertion fails, or the runtime is not multi-threaded.
    pub async fn run<F, T>(self, open: impl Fn() -> F, operation: impl FnOnce() -> T + Send) -> T
    where
        F: Future<Output = Result<Arc<dyn LockStore>>>,
        T: Send,
    {
        let panics_before = panics::in_product();
        let open = async || open().await.map(|store| Locks::builder_of(store).ttl(self.ttl).build());
        let (first, second) = (retried("connecting", &open).await, retried("connecting", &open).await);
        let offers = |offer: Offer| first.guarantees().offers.contains(offer.into());

        let plain = first.lock("plain").acquire().await.expect("a free lock");
        let (mut reader, mut permits) = (None, Vec::new());
        if offers(Offer::Read) {
            reader = Some(first.rw_lock("shared").read().await.expect("a free lock"));
        }
        for locks in [&first, &second].into_iter().filter(|_| offers(Offer::Permits)) {
            permits.push(locks.semaphore("pool", 2).acquire().await.expect("a free permit"));
        }
        let mut leases = vec![plain.validity()];
        leases.extend(reader.iter().map(|reader| reader.validity()));
        leases.extend(permits.iter().map(|permit| permit.validity()));

        let waiter = tokio::spawn({
            let (lock, holder) = (second.lock("plain").wait(WAIT_TIMEOUT * 10), plain.validity());
            async move { lock.acquire().await.map(|guard| (holder.is_valid(), guard)) }
        });
        let contest = Contest::new(self.keeps_realm);
        for locks in [&first, &second] {
            retried("a turn before the operation", async || contest.take_turn(locks).await).await;
        }

        let connection_limit = connections::count(&self.ports) + SPARE_CONNECTIONS * self.ports.len();
        let count_connections = async {
            loop {
                let count = connections::count(&self.ports);
                assert!(count <= connection_limit, "{count} connections are open, above {connection_limit}");
                sleep(ARRIVAL_INTERVAL).await;
            }
        };
        // Calls may fail during the operation; only a wrong grant fails the test.
        let take_turns = async |locks: &Locks| {
            loop {
                if self.keeps_new_grants {
                    drop(contest.take_turn(locks).await);
                }
                sleep(POLL_INTERVAL).await;
            }
        };
        let arrive = async {
            loop {
                if let Ok(locks) = open().await {
                    drop(intrude(&locks, &leases).await);
                    if self.keeps_new_grants {
                        drop(contest.take_turn(&locks).await);
                    }
                }
                sleep(ARRIVAL_INTERVAL).await;
            }
        };
        let activity = async { tokio::join!(count_connections, take_turns(&first), take_turns(&second), arrive) };
        let result = while_running(operation, activity);

        for lease in &leases {
            self.outlast(lease).await;
        }
        let newcomer = retried("connecting after the operation", &open).await;
        retried("a request after the operation", async || intrude(&newcomer, &leases).await).await;
        for locks in [&first, &second, &newcomer] {
            retried("a turn after the operation", async || contest.take_turn(locks).await).await;
        }
        let lost: Vec<_> = leases.iter().filter(|lease| !lease.is_valid()).collect();
        assert!(lost.is_empty() || !self.keeps_leases, "leases were lost: {lost:?}");

        let token = plain.token_if_any().cloned();
        drop(plain);
        let waited = timeout(WAIT_TIMEOUT, waiter).await.expect("the waiter is served");
        let (overlapped, guard) =
            waited.expect("the waiter does not panic").expect("the waiter outlasts the operation");
        assert!(!overlapped, "the waiter got the lock while the holder's lease was valid");
        assert_rises(token.as_ref(), guard.token_if_any(), self.keeps_realm);
        assert_eq!(panics::in_product(), panics_before, "the library panicked");
        result
    }

    /// Waits until the lease is lost, or a background renewal that was sent from now on has succeeded.
    async fn outlast(&self, lease: &Validity) {
        let started = Instant::now();
        // The first renewal may have been in flight already.
        let renewed = async { lease.renewed().await.and(lease.renewed().await) };
        if let Err(reason) = timeout(WAIT_TIMEOUT, renewed).await.expect("a lease is renewed or lost") {
            let (name, after, failure) = (lease.name(), started.elapsed(), lease.renewal_failure());
            assert!(!self.keeps_leases, "{name} was lost within {after:?} of the operation: {reason}; {failure:?}");
        }
    }
}

/// Runs `operation` on another thread, and `activity` on this one until the operation returns.
fn while_running<T: Send>(operation: impl FnOnce() -> T + Send, activity: impl Future) -> T {
    let (done, is_done) = tokio::sync::oneshot::channel::<()>();
    std::thread::scope(|scope| {
        let operation = scope.spawn(move || {
            let _done = done;
            operation()
        });
        let until_done = async {
            tokio::select! {
                _ = is_done => {}
                _ = activity => {}
            }
        };
        tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(until_done));
        operation.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Asks for each name that `leases` hold, and asserts that none is granted while they are valid.
async fn intrude(locks: &Locks, leases: &[Validity]) -> Result<()> {
    let on = |name: &'static str| leases.iter().filter(move |lease| lease.name().as_str() == name);
    for name in ["plain", "shared"].into_iter().filter(|name| on(name).count() > 0) {
        let granted = locks.lock(name).try_acquire().await?;
        assert!(granted.is_none() || !on(name).all(Validity::is_valid), "{name} was granted to a second holder");
    }
    if on("pool").count() > 0 {
        let granted = locks.semaphore("pool", 2).try_acquire().await?;
        assert!(granted.is_none() || !on("pool").all(Validity::is_valid), "a third permit of two was granted");
    }
    Ok(())
}

async fn retried<T>(what: &str, attempt: impl AsyncFn() -> Result<T>) -> T {
    let started = Instant::now();
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => assert!(error.is_retryable() && started.elapsed() < WAIT_TIMEOUT, "{what}: {error}"),
        }
        sleep(POLL_INTERVAL).await;
    }
}
