//! Servers, stores and claims that the tests share.

use std::sync::Arc;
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
use lock_testkit::{Proxy, RedisServer, WAIT_TIMEOUT};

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

pub(crate) fn writer(text: &str) -> Claim {
    Claim::new(name(text), LONG_TTL).with_share(Share::Write)
}

/// An exclusive claim that publishes a value.
pub(crate) fn leader(text: &str) -> Claim {
    writer(text).with_value(*b"address")
}

/// Checks that renewing these claims together fails, and extends the validity of none.
pub(crate) async fn assert_renewal_fails(store: &RedisStore, claims: &[Claim], kind: ErrorKind) {
    let batch = RenewalBatch::new(&Clock::system(), claims.iter().cloned());
    let error = store.renew(&batch).await.expect_err("the renewal should fail");
    assert_eq!(error.kind(), kind, "{error}");
    for (entry, claim) in batch.leases() {
        assert!(!matches!(entry.outcome(), Some(RenewalOutcome::HeldFor(_))), "{claim:?} counts as renewed");
    }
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

pub(crate) fn proxy_url(proxy: &Proxy) -> String {
    format!("redis://127.0.0.1:{}", proxy.port())
}
