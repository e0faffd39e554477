//! Servers, stores and claims that the tests share.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU16, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use lock_conformance::steps;
pub(crate) use lock_conformance::steps::{codes, name};
use lock_core::{
    Attempt, Claim, Clock, Error, ErrorKind, FencingToken, Finding, LockStore, Locks, QuorumDriver, Registry,
    RenewalBatch, RenewalOutcome, Result, Share,
};
use lock_redis::{RedisConfig, RedisDriver, RedisStore};
pub(crate) use lock_testkit::fixture::LONG_TTL;
use lock_testkit::fixture::retry;
use lock_testkit::{RedisServer, WAIT_TIMEOUT};

const LONG_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) const SYNCED: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

/// Connects with timeouts for a busy machine, unless the URL sets others.
pub(crate) async fn try_open(url: &str) -> Result<Arc<RedisStore>> {
    let mut config = RedisConfig::from_url(&url.parse()?)?;
    if config.connect_timeout == RedisConfig::DEFAULT_CONNECT_TIMEOUT {
        config.connect_timeout = LONG_TIMEOUT;
    }
    if config.response_timeout == RedisConfig::DEFAULT_RESPONSE_TIMEOUT {
        config.response_timeout = LONG_TIMEOUT;
    }
    Ok(Arc::new(RedisStore::connect(config).await?))
}

pub(crate) async fn open(url: &str) -> Arc<RedisStore> {
    retry(|| try_open(url)).await
}

/// Opens a store of any Redis scheme, Redlock included, with the timeouts of its URL.
pub(crate) async fn open_any(url: &str) -> Result<Arc<dyn LockStore>> {
    Registry::new().with(RedisDriver).with(QuorumDriver::redlock()).open(&url.parse()?, &Clock::system()).await
}

pub(crate) fn reader(text: &str) -> Claim {
    Claim::new(name(text), LONG_TTL).with_share(Share::Read)
}

pub(crate) async fn renews(store: &RedisStore, claim: &Claim) -> bool {
    let batch = RenewalBatch::new(&Clock::system(), [claim.clone()]);
    store.renew(&batch).await.unwrap();
    matches!(batch.iter().next().unwrap().outcome(), Some(RenewalOutcome::HeldFor(_)))
}

/// Orders `FAILOVER`, and waits until the two have swapped roles. Connections stay open.
pub(crate) fn swap_roles(master: &RedisServer, replica: &RedisServer) {
    lock_testkit::until("an accepted failover", || (master.cli(&["FAILOVER"]) == "OK").then_some(()));
    lock_testkit::until("the promotion", || replica.cli(&["ROLE"]).starts_with("master").then_some(()));
    master.wait_until_synced();
}

pub(crate) fn locks(store: &Arc<RedisStore>) -> Locks {
    Locks::builder_of(store.clone()).ttl(LONG_TTL).build()
}

pub(crate) async fn warnings(store: &RedisStore) -> Vec<Finding> {
    steps::warnings(store).await
}

pub(crate) async fn request(store: &RedisStore, claim: &Claim) -> Attempt {
    steps::request(store, claim).await
}

pub(crate) async fn grant(store: &RedisStore, claim: &Claim) -> FencingToken {
    steps::grant(store, claim).await
}

pub(crate) fn server() -> RedisServer {
    RedisServer::start(&SYNCED)
}

pub(crate) async fn is_held(store: &RedisStore, text: &str) -> bool {
    matches!(request(store, &Claim::new(name(text), LONG_TTL)).await, Attempt::Held(_))
}

/// Returns the error of a request, after retrying the timeouts of a busy machine.
pub(crate) async fn refusal(store: &RedisStore, claim: &Claim) -> Error {
    let started = Instant::now();
    loop {
        let error = store.request(claim).await.expect_err("the request should fail");
        if error.kind() != ErrorKind::TimedOut || started.elapsed() > WAIT_TIMEOUT {
            return error;
        }
    }
}

/// Number of calls of a command at the server, by clients and scripts; `evalsha` counts scripts.
pub(crate) fn calls(server: &RedisServer, command: &str) -> u64 {
    let stats = server.cli(&["INFO", "commandstats"]);
    let line = stats.lines().find_map(|line| line.strip_prefix("cmdstat_")?.strip_prefix(command)?.strip_prefix(':'));
    line.map_or(0, |line| line.split(['=', ',']).nth(1).unwrap().parse().unwrap())
}

/// A proxy that counts script calls, and can hold back all replies.
pub(crate) struct CountingProxy {
    port: u16,
    state: Arc<ProxyState>,
}

#[derive(Default)]
struct ProxyState {
    target: AtomicU16,
    scripts: AtomicUsize,
    holds: Mutex<bool>,
    changed: Condvar,
}

impl CountingProxy {
    pub(crate) fn to(server: &RedisServer) -> CountingProxy {
        let (listener, state) = (TcpListener::bind(("127.0.0.1", 0)).unwrap(), Arc::<ProxyState>::default());
        let (port, counting) = (listener.local_addr().unwrap().port(), state.clone());
        state.target.store(server.port(), Ordering::SeqCst);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let target = counting.target.load(Ordering::SeqCst);
                let Ok(server) = TcpStream::connect(("127.0.0.1", target)) else { continue };
                drop((client.set_nodelay(true), server.set_nodelay(true)));
                let (asks, answers) = (counting.clone(), counting.clone());
                let (from, to) = (client.try_clone().unwrap(), server.try_clone().unwrap());
                thread::spawn(move || copy(from, to, |bytes, before| asks.count(bytes, before)));
                thread::spawn(move || copy(server, client, |_, _| answers.wait()));
            }
        });
        CountingProxy { port, state }
    }

    pub(crate) fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port)
    }

    /// Sends new connections to this server and leaves the open ones alone, as a changed DNS name does.
    pub(crate) fn point_to(&self, server: &RedisServer) {
        self.state.target.store(server.port(), Ordering::SeqCst);
    }

    /// Number of scripts called since the last call of this function.
    pub(crate) fn scripts(&self) -> usize {
        self.state.scripts.swap(0, Ordering::SeqCst)
    }

    pub(crate) fn hold_replies(&self, holds: bool) {
        *self.state.holds.lock().unwrap() = holds;
        self.state.changed.notify_all();
    }
}

impl ProxyState {
    /// Counts the scripts in `bytes`, of which the first `before` were counted already.
    fn count(&self, bytes: &[u8], before: usize) {
        const COMMAND: &[u8] = b"EVALSHA";
        let is_new = |at: &usize| at + COMMAND.len() > before;
        let ends = bytes.windows(COMMAND.len()).enumerate().filter(|(_, word)| *word == COMMAND).map(|(at, _)| at);
        self.scripts.fetch_add(ends.filter(is_new).count(), Ordering::SeqCst);
    }

    fn wait(&self) {
        let mut holds = self.holds.lock().unwrap();
        while *holds {
            holds = self.changed.wait(holds).unwrap();
        }
    }
}

/// Copies between two streams. `inspect` first sees each chunk, preceded by the last few bytes of the previous one.
fn copy(mut from: TcpStream, mut to: TcpStream, inspect: impl Fn(&[u8], usize)) {
    const BEFORE: usize = 6;
    let (mut bytes, mut before) = ([0; BEFORE + (16 << 10)], 0);
    while let Ok(size @ 1..) = from.read(&mut bytes[before..]) {
        inspect(&bytes[..before + size], before);
        if to.write_all(&bytes[before..before + size]).is_err() {
            break;
        }
        let (end, kept) = (before + size, BEFORE.min(before + size));
        bytes.copy_within(end - kept..end, 0);
        before = kept;
    }
    drop((from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both)));
}
