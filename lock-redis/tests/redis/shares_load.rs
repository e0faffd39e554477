//! Holders of all kinds on one name, beside clients that know nothing of shares.

use std::num::NonZeroU32;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use lock_core::{Attempt, Claim, LockStore, Locks, Share, random};
use lock_redis::RedisStore;
use lock_testkit::{RedisServer, WAIT_TIMEOUT, until};

use crate::fixture::{locks, name, open, server};

const ROUNDS: usize = 40;
/// TTL of the leases that nobody releases.
const SHORT: Duration = Duration::from_millis(60);
/// The part of a TTL that the core treats as expired, because servers count in whole milliseconds.
const MARGIN: Duration = Duration::from_millis(3);

/// The leases that their holders consider valid, and the highest tokens so far.
#[derive(Default)]
struct Holders {
    leases: Vec<ValidLease>,
    highest: u64,
    highest_exclusive: u64,
    /// Leases of each kind: exclusive, shared, and of other programs.
    counts: [usize; 3],
    last: u64,
}

struct ValidLease {
    id: u64,
    limit: u32,
    until: Option<Instant>,
}

type SharedHolders = Arc<Mutex<Holders>>;

impl Holders {
    /// Adds a lease, checks the limits and the token order, and returns the lease's ID.
    fn enter(&mut self, share: Share, token: Option<u64>, until: Option<Instant>) -> u64 {
        let now = Instant::now();
        self.leases.retain(|lease| lease.until.is_none_or(|until| until > now));
        self.last += 1;
        if until.is_some_and(|until| until <= now) {
            // The reply came so late that the lease was never valid.
            return self.last;
        }
        self.leases.push(ValidLease { id: self.last, limit: share.limit(), until });
        self.check();
        if let Some(token) = token {
            let before = if share.is_exclusive() { self.highest } else { self.highest_exclusive };
            assert!(token > before, "{share} has token {token} after {before}");
            self.highest = self.highest.max(token);
            self.highest_exclusive = if share.is_exclusive() { token } else { self.highest_exclusive };
        }
        self.counts[if token.is_none() { 2 } else { usize::from(!share.is_exclusive()) }] += 1;
        self.last
    }

    fn check(&self) {
        let limits: Vec<_> = self.leases.iter().map(|lease| lease.limit).collect();
        assert!(
            limits.iter().all(|limit| limits.len() <= *limit as usize),
            "too many concurrent holders for their limits: {limits:?}"
        );
    }

    fn leave(&mut self, id: u64) {
        self.leases.retain(|lease| lease.id != id);
    }
}

fn below(limit: u32) -> u32 {
    (random::bits128() % u128::from(limit)) as u32
}

async fn hold() {
    tokio::time::sleep(Duration::from_millis(u64::from(below(4)))).await;
}

/// Reads and writes, with upgrades and downgrades.
async fn read_and_write(locks: Locks, holders: SharedHolders) {
    let lock = locks.rw_lock("job");
    let number = |token: Option<&lock_core::FencingToken>| token.map(|token| token.number());
    for _ in 0..ROUNDS {
        let (reader, id) = if below(3) == 0 {
            let writer = lock.write().await.unwrap();
            let id = holders.lock().unwrap().enter(Share::Write, number(writer.token_if_any()), None);
            hold().await;
            // From here on, readers may be admitted.
            holders.lock().unwrap().leases.iter_mut().for_each(|lease| lease.limit = u32::MAX);
            (writer.downgrade().await.unwrap(), id)
        } else {
            let reader = lock.read().await.unwrap();
            let id = holders.lock().unwrap().enter(Share::Read, number(reader.token_if_any()), None);
            (reader, id)
        };
        hold().await;
        let upgraded = reader.try_upgrade().await.unwrap();
        holders.lock().unwrap().leave(id);
        match upgraded {
            Ok(writer) => {
                let id = holders.lock().unwrap().enter(Share::Write, number(writer.token_if_any()), None);
                hold().await;
                holders.lock().unwrap().leave(id);
                writer.release().await.unwrap();
            }
            Err(reader) => reader.release().await.unwrap(),
        }
    }
}

/// Makes raw store requests, sometimes gives up, and lets some leases expire.
async fn contend_with_raw_requests(store: Arc<RedisStore>, holders: SharedHolders, shares: &[Share]) {
    for _ in 0..ROUNDS {
        let share = shares[below(shares.len() as u32) as usize];
        let claim = Claim::queueing(name("job"), SHORT).with_share(share);
        let mut attempts_left = 20 + below(200);
        while attempts_left > 0 {
            let sent = Instant::now();
            if let Attempt::Granted(lease) = store.request(&claim).await.unwrap() {
                let until = sent + SHORT - MARGIN;
                let id = holders.lock().unwrap().enter(share, Some(lease.token.unwrap().number()), Some(until));
                hold().await;
                if below(4) == 0 {
                    break;
                }
                holders.lock().unwrap().leave(id);
                attempts_left = 1;
            } else {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
            attempts_left -= 1;
        }
        if attempts_left == 0 {
            store.release(&claim, Duration::ZERO).await.unwrap();
        }
    }
}

/// A client that locks with `SET NX PX` and unlocks with `DEL`.
async fn contend_with_plain_set(server: &RedisServer, holders: SharedHolders) {
    let client = redis::Client::open(server.url()).unwrap();
    let timeouts = redis::AsyncConnectionConfig::new()
        .set_connection_timeout(Some(WAIT_TIMEOUT))
        .set_response_timeout(Some(WAIT_TIMEOUT));
    let mut connection = client.get_multiplexed_async_connection_with_config(&timeouts).await.unwrap();
    let mut rounds = 0;
    while rounds < ROUNDS {
        let mut set = redis::cmd("SET");
        set.arg("lock:job").arg("another program").arg("NX").arg("PX").arg(600_000);
        let answer: Option<String> = set.query_async(&mut connection).await.unwrap();
        if answer.is_some() {
            let id = holders.lock().unwrap().enter(Share::Lock, None, None);
            hold().await;
            holders.lock().unwrap().leave(id);
            let _: i64 = redis::cmd("DEL").arg("lock:job").query_async(&mut connection).await.unwrap();
            rounds += 1;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// The remaining keys, except the permanent ones and the tombstones.
fn leases_left(server: &RedisServer) -> Vec<String> {
    let keys = server.cli(&["--scan"]);
    let kinds = ["realm", "token:", "withdrawn:"].map(|kind| format!("lock:\u{1f}{kind}"));
    keys.lines().filter(|key| !kinds.iter().any(|kind| key.starts_with(kind))).map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn readers_writers_and_plain_clients_respect_limits() {
    let server = server();
    let holders = SharedHolders::default();
    let (mut guards, mut steps) = (Vec::new(), Vec::new());
    for _ in 0..3 {
        guards.push(read_and_write(locks(&open(&server.url()).await), holders.clone()));
        steps.push(contend_with_raw_requests(
            open(&server.url()).await,
            holders.clone(),
            &[Share::Lock, Share::Read, Share::Read],
        ));
    }
    let all =
        async { tokio::join!(join_all(guards), join_all(steps), contend_with_plain_set(&server, holders.clone())) };
    tokio::time::timeout(2 * WAIT_TIMEOUT, all).await.expect("all clients should finish");
    let counts = holders.lock().unwrap().counts;
    assert!(counts.iter().all(|count| *count >= ROUNDS), "{counts:?}");
    until("the expiry of the last lease", || leases_left(&server).is_empty().then_some(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn permits_with_mixed_limits_respect_the_smallest() {
    let server = server();
    let holders = SharedHolders::default();
    let permits = [1, 2, 3, 5].map(|number| Share::Permit(NonZeroU32::new(number).unwrap()));
    let mut steps = Vec::new();
    for _ in 0..6 {
        steps.push(contend_with_raw_requests(open(&server.url()).await, holders.clone(), &permits));
    }
    tokio::time::timeout(2 * WAIT_TIMEOUT, join_all(steps)).await.expect("all clients should finish");
    assert!(holders.lock().unwrap().counts[1] >= ROUNDS);
    until("the expiry of the last lease", || leases_left(&server).is_empty().then_some(()));
}
