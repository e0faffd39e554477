//! Holders of all kinds at one name, beside programs that know nothing of shares.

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
/// Part of a TTL in which the core no longer believes: servers count in whole milliseconds.
const MARGIN: Duration = Duration::from_millis(3);

/// The holders of a name, as they believe it themselves, and the tokens that they had.
#[derive(Default)]
struct Believers {
    beliefs: Vec<Belief>,
    highest: u64,
    highest_exclusive: u64,
    /// Leases of each kind: exclusive, shared, and of other programs.
    counts: [usize; 3],
    last: u64,
}

struct Belief {
    id: u64,
    limit: u32,
    until: Option<Instant>,
}

type Shown = Arc<Mutex<Believers>>;

impl Believers {
    /// Checks the rule with one holder more. Returns its id.
    fn enter(&mut self, share: Share, token: Option<u64>, until: Option<Instant>) -> u64 {
        let now = Instant::now();
        self.beliefs.retain(|belief| belief.until.is_none_or(|until| until > now));
        self.last += 1;
        if until.is_some_and(|until| until <= now) {
            // Its answer came so late that it never believed.
            return self.last;
        }
        self.beliefs.push(Belief { id: self.last, limit: share.limit(), until });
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
        let limits: Vec<_> = self.beliefs.iter().map(|belief| belief.limit).collect();
        assert!(limits.iter().all(|limit| limits.len() <= *limit as usize), "they hold together: {limits:?}");
    }

    fn leave(&mut self, id: u64) {
        self.beliefs.retain(|belief| belief.id != id);
    }
}

fn below(limit: u32) -> u32 {
    (random::bits128() % u128::from(limit)) as u32
}

async fn hold() {
    tokio::time::sleep(Duration::from_millis(u64::from(below(4)))).await;
}

/// Reads, writes, and changes between the two.
async fn read_and_write(locks: Locks, shown: Shown) {
    let lock = locks.rw_lock("job");
    let number = |token: Option<&lock_core::FencingToken>| token.map(|token| token.number());
    for _ in 0..ROUNDS {
        let (reader, id) = if below(3) == 0 {
            let writer = lock.write().await.unwrap();
            let id = shown.lock().unwrap().enter(Share::Write, number(writer.token_if_any()), None);
            hold().await;
            // From here on readers may come.
            shown.lock().unwrap().beliefs.iter_mut().for_each(|belief| belief.limit = u32::MAX);
            (writer.downgrade().await.unwrap(), id)
        } else {
            let reader = lock.read().await.unwrap();
            let id = shown.lock().unwrap().enter(Share::Read, number(reader.token_if_any()), None);
            (reader, id)
        };
        hold().await;
        let upgraded = reader.try_upgrade().await.unwrap();
        shown.lock().unwrap().leave(id);
        match upgraded {
            Ok(writer) => {
                let id = shown.lock().unwrap().enter(Share::Write, number(writer.token_if_any()), None);
                hold().await;
                shown.lock().unwrap().leave(id);
                writer.release().await.unwrap();
            }
            Err(reader) => reader.release().await.unwrap(),
        }
    }
}

/// Asks by single steps, gives up at times, and does not release every lease.
async fn come_and_go(store: Arc<RedisStore>, shown: Shown, shares: &[Share]) {
    for _ in 0..ROUNDS {
        let share = shares[below(shares.len() as u32) as usize];
        let claim = Claim::queueing(name("job"), SHORT).with_share(share);
        let mut patience = 20 + below(200);
        while patience > 0 {
            let sent = Instant::now();
            if let Attempt::Granted(lease) = store.request(&claim).await.unwrap() {
                let until = sent + SHORT - MARGIN;
                let id = shown.lock().unwrap().enter(share, Some(lease.token.unwrap().number()), Some(until));
                hold().await;
                if below(4) == 0 {
                    break;
                }
                shown.lock().unwrap().leave(id);
                patience = 1;
            } else {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
            patience -= 1;
        }
        if patience == 0 {
            store.release(&claim, Duration::ZERO).await.unwrap();
        }
    }
}

/// A program that does `SET NX PX`, and deletes what it has set.
async fn set_plainly(server: &RedisServer, shown: Shown) {
    let client = redis::Client::open(server.url()).unwrap();
    let patient = redis::AsyncConnectionConfig::new()
        .set_connection_timeout(Some(WAIT_TIMEOUT))
        .set_response_timeout(Some(WAIT_TIMEOUT));
    let mut connection = client.get_multiplexed_async_connection_with_config(&patient).await.unwrap();
    let mut rounds = 0;
    while rounds < ROUNDS {
        let mut set = redis::cmd("SET");
        set.arg("lock:job").arg("another program").arg("NX").arg("PX").arg(600_000);
        let answer: Option<String> = set.query_async(&mut connection).await.unwrap();
        if answer.is_some() {
            let id = shown.lock().unwrap().enter(Share::Lock, None, None);
            hold().await;
            shown.lock().unwrap().leave(id);
            let _: i64 = redis::cmd("DEL").arg("lock:job").query_async(&mut connection).await.unwrap();
            rounds += 1;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// The keys that are left, but for those that have to stay and the tombstones.
fn leases_left(server: &RedisServer) -> Vec<String> {
    let keys = server.cli(&["--scan"]);
    let kinds = ["realm", "token:", "withdrawn:"].map(|kind| format!("lock:\u{1f}{kind}"));
    keys.lines().filter(|key| !kinds.iter().any(|kind| key.starts_with(kind))).map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn readers_writers_and_plain_clients_never_hold_against_the_rule() {
    let server = server();
    let shown = Shown::default();
    let (mut guards, mut steps) = (Vec::new(), Vec::new());
    for _ in 0..3 {
        guards.push(read_and_write(locks(&open(&server.url()).await), shown.clone()));
        steps.push(come_and_go(open(&server.url()).await, shown.clone(), &[Share::Lock, Share::Read, Share::Read]));
    }
    let all = async { tokio::join!(join_all(guards), join_all(steps), set_plainly(&server, shown.clone())) };
    tokio::time::timeout(2 * WAIT_TIMEOUT, all).await.expect("everybody is served in the end");
    let counts = shown.lock().unwrap().counts;
    assert!(counts.iter().all(|count| *count >= ROUNDS), "{counts:?}");
    until("the end of the last lease", || leases_left(&server).is_empty().then_some(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn permits_of_different_numbers_never_hold_against_the_rule() {
    let server = server();
    let shown = Shown::default();
    let permits = [1, 2, 3, 5].map(|number| Share::Permit(NonZeroU32::new(number).unwrap()));
    let mut steps = Vec::new();
    for _ in 0..6 {
        steps.push(come_and_go(open(&server.url()).await, shown.clone(), &permits));
    }
    tokio::time::timeout(2 * WAIT_TIMEOUT, join_all(steps)).await.expect("everybody is served in the end");
    assert!(shown.lock().unwrap().counts[1] >= ROUNDS);
    until("the end of the last lease", || leases_left(&server).is_empty().then_some(()));
}
