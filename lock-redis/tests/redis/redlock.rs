//! A quorum of real servers under partitions, data loss, failover and clock steps.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{
    Attempt, Claim, Driver, ErrorKind, Fault, Fence, FencingToken, Guarantees, LeaseLimits, LockStore, Locks, Quorum,
    QuorumDriver,
};
use lock_testkit::{Proxy, RedisServer, WAIT_TIMEOUT, equal, wait_until};

use crate::fixture::{LONG_TTL, SYNCED, name, open, server};

const DAY: i64 = 24 * 3600;
/// Generous, for a busy machine.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(4);

/// Members, each with a proxy that one holder uses.
struct Members {
    servers: Vec<RedisServer>,
    proxies: Vec<Proxy>,
}

impl Members {
    fn of(servers: Vec<RedisServer>) -> Members {
        let proxies = servers.iter().map(|server| Proxy::to(server.port())).collect();
        Members { servers, proxies }
    }

    /// A quorum that reaches its members directly.
    async fn direct(&self) -> Quorum {
        quorum(self.servers.iter().map(RedisServer::url)).await
    }

    /// A quorum that reaches its members through the proxies.
    async fn proxied(&self) -> Quorum {
        quorum(self.proxies.iter().map(|proxy| format!("redis://127.0.0.1:{}", proxy.port()))).await
    }

    /// Number of members at which the lock is held.
    fn holding(&self) -> usize {
        self.servers.iter().filter(|server| server.cli(&["EXISTS", "lock:job"]) == "1").count()
    }
}

async fn quorum(urls: impl Iterator<Item = String>) -> Quorum {
    let mut stores: Vec<Arc<dyn LockStore>> = Vec::new();
    for url in urls {
        stores.push(open(&format!("{url}?response_timeout=5s&connect_timeout=2s")).await);
    }
    Quorum::open(stores).await.unwrap().member_timeout(MEMBER_TIMEOUT).longest_ttl(LONG_TTL)
}

fn locks(quorum: Quorum, ttl: Duration) -> Locks {
    Locks::builder_of(Arc::new(quorum)).ttl(ttl).build()
}

/// Checks that a fence that has seen the new token refuses the old one.
async fn is_fenced(new: &FencingToken, old: &FencingToken) {
    let resource = Fence::in_memory();
    drop(resource.enter(&name("job"), new).await.unwrap());
    assert_eq!(resource.enter(&name("job"), old).await.err().unwrap().kind(), ErrorKind::Fenced);
}

fn five() -> Vec<RedisServer> {
    (0..5).map(|_| server()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quorum_is_for_correctness_only_if_all_members_sync() {
    let members = Members::of((0..3).map(|_| server()).collect());
    let promised = members.direct().await.guarantees();
    assert_eq!(promised.shortfalls(&Guarantees::FOR_CORRECTNESS), []);
    let at_best = QuorumDriver::redlock().kind().at_best.limits(LeaseLimits::NONE.longest_ttl(LONG_TTL));
    assert_eq!(promised, at_best, "the guarantees should match the driver's best case");
    let weak = RedisServer::start(&[]);
    let mixed = quorum(members.servers[..2].iter().chain([&weak]).map(RedisServer::url)).await;
    assert!(!mixed.guarantees().shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty());
}

/// A majority does not respond. Every partial grant is released, including those whose reply never arrived.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partial_grants_are_released_without_a_majority() {
    let members = Members::of(five());
    let impatient = members.direct().await.member_timeout(Duration::from_millis(300));
    let locks = locks(impatient, LONG_TTL);
    members.servers[2..].iter().for_each(RedisServer::pause);
    let error = locks.lock("job").try_acquire().await.err().unwrap();
    assert!(error.is_retryable(), "{error:?}");
    members.servers[2..].iter().for_each(RedisServer::resume);
    wait_until("the release at all members", || equal(members.holding(), 0));
    let other = self::locks(members.direct().await, LONG_TTL);
    other.lock("job").wait(WAIT_TIMEOUT).acquire().await.unwrap().release().await.unwrap();
    wait_until("the release at all members", || equal(members.holding(), 0));
}

/// Concurrent requests split the votes, and each is eventually granted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn split_votes_resolve_to_successive_grants() {
    let members = Members::of(five());
    let mut asking = Vec::new();
    for _ in 0..4 {
        let lock = locks(members.direct().await, LONG_TTL).lock("job").wait(WAIT_TIMEOUT);
        asking.push(tokio::spawn(async move {
            let guard = lock.acquire().await.unwrap();
            let token = guard.token_if_any().unwrap().number();
            guard.release().await.unwrap();
            token
        }));
    }
    let mut tokens = Vec::new();
    for asked in asking {
        tokens.push(asked.await.unwrap());
    }
    tokens.sort_unstable();
    tokens.dedup();
    assert_eq!(tokens.len(), 4, "tokens should be distinct");
}

/// The clock of one of five servers steps forward while two others are unreachable. Two clients hold the lock, and the
/// fence refuses the first.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forward_clock_step_admits_two_holders_but_is_fenced() {
    let mut servers: Vec<_> = (0..4).map(|_| server()).collect();
    servers.insert(0, RedisServer::start_with_clock(&SYNCED));
    let members = Members::of(servers);
    let (near, far) = (members.proxied().await, members.direct().await);
    members.proxies[3..].iter().for_each(Proxy::cut);
    let first = locks(near, LONG_TTL).lock("job").wait(WAIT_TIMEOUT).acquire().await.unwrap();
    assert_eq!(members.holding(), 3);
    assert!(
        locks(far, LONG_TTL).lock("job").try_acquire().await.unwrap().is_none(),
        "the lock should be held at a majority"
    );
    members.servers[0].set_clock(DAY);
    let second = locks(members.direct().await, LONG_TTL).lock("job").wait(WAIT_TIMEOUT).acquire().await.unwrap();
    assert!(first.is_valid(), "the first guard should still be valid");
    is_fenced(second.token_if_any().unwrap(), first.token_if_any().unwrap()).await;
}

/// The clock of one of five servers steps back. Its lease ends late, but the majority does not wait for it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backward_clock_step_on_one_member_delays_nobody() {
    let mut servers: Vec<_> = (0..4).map(|_| server()).collect();
    servers.insert(0, RedisServer::start_with_clock(&SYNCED));
    let members = Members::of(servers);
    // This lease is never released.
    let first = Claim::new(name("job"), Duration::from_secs(2));
    let Attempt::Granted(lease) = members.direct().await.request(&first).await.unwrap() else {
        panic!("the lock should be free");
    };
    members.servers[0].set_clock(-DAY);
    let second = locks(members.direct().await, LONG_TTL).lock("job").wait(WAIT_TIMEOUT).acquire().await.unwrap();
    assert!(second.token_if_any() > lease.token.as_ref());
}

/// A server without persistence is killed and restarted. It has no vote until the leases that it lost have expired.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_member_cannot_vote_until_lost_leases_expire() {
    const TTL: Duration = Duration::from_secs(4);
    let mut members = Members::of((0..3).map(|_| RedisServer::start(&[])).collect());
    let (near, far) = (members.proxied().await.longest_ttl(TTL), members.direct().await.longest_ttl(TTL));
    let lock = locks(near, TTL).lock("job").fixed().wait(WAIT_TIMEOUT);
    members.proxies[2].cut();
    // New servers have no vote either.
    let first = lock.acquire().await.unwrap();
    members.servers[1].restart();
    assert_eq!(members.servers[1].cli(&["EXISTS", "lock:job"]), "0", "the restart should lose the lock");
    let others = locks(far, TTL);
    let second = others.lock("job").wait(WAIT_TIMEOUT).acquire().await.unwrap();
    assert!(!first.is_valid(), "the lock was granted twice");
    assert!(second.is_valid());
}

/// A member fails over to a lagging replica. Two clients hold the lock, with tokens that no fence can order. This is
/// why a quorum of replicated members has no stronger guarantees than its members.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_failover_admits_two_holders_despite_fencing() {
    let members = Members::of((0..3).map(|_| server()).collect());
    let to_replica = Proxy::to(members.servers[1].port());
    let replica =
        RedisServer::start(&[&["--replicaof", "127.0.0.1", &to_replica.port().to_string()], &SYNCED[..]].concat());
    replica.wait_until_synced();
    let near = members.proxied().await;
    let survived = near.guarantees().tokens_survive.unwrap();
    assert!(!survived.contains(Fault::FailOver.into()), "{survived:?}");
    // The replica has the realm and the quorum record, and nothing later.
    let quorum_at = |server: &RedisServer| server.cli(&["GET", "lock:\u{1f}quorum"]);
    wait_until("the quorum record at the replica", || equal(quorum_at(&replica), quorum_at(&members.servers[1])));
    assert_eq!(replica.cli(&["DBSIZE"]), "2");
    to_replica.cut();
    members.proxies[2].cut();
    let near = locks(near, Duration::from_secs(10));
    for _ in 0..3 {
        near.lock("job").wait(WAIT_TIMEOUT).acquire().await.unwrap().release().await.unwrap();
    }
    let first = near.lock("job").wait(WAIT_TIMEOUT).acquire().await.unwrap();
    members.proxies.iter().for_each(Proxy::cut);
    replica.cli(&["REPLICAOF", "NO", "ONE"]);
    let urls = [members.servers[0].url(), replica.url(), members.servers[2].url()];
    let second = quorum(urls.into_iter()).await;
    let Attempt::Granted(second) = second.request(&Claim::new(name("job"), LONG_TTL)).await.unwrap() else {
        panic!("two of three members lack the first lease, so this should be granted");
    };
    assert!(first.is_valid(), "the first guard should still be valid");
    let (first_token, second_token) = (first.token_if_any().unwrap(), second.token.unwrap());
    assert!(second_token.number() <= first_token.number(), "{first_token}, then {second_token}");
    tokio::time::timeout(WAIT_TIMEOUT, first.lost()).await.expect("the stale holder should be notified");
}

/// The holder is partitioned from all members, but not from the resource.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitioned_holder_expires_first_and_is_fenced() {
    let members = Members::of(five());
    let (near, far) = (members.proxied().await, members.direct().await);
    let first = locks(near, Duration::from_secs(2)).lock("job").acquire().await.unwrap();
    members.proxies.iter().for_each(Proxy::hold);
    let second = locks(far, LONG_TTL).lock("job").wait(WAIT_TIMEOUT).acquire().await.unwrap();
    assert!(!first.is_valid(), "the old guard was still valid at the next grant");
    is_fenced(second.token_if_any().unwrap(), first.token_if_any().unwrap()).await;
    members.proxies.iter().for_each(Proxy::forward);
    assert!(second.is_valid() && second.renew().await.is_ok());
}
