//! A release that passes the lock on: the tokens that it may issue, and the notifications that a waiter believes.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, FencingToken, LockStore, PassedLease, Space};
use lock_redis::RedisStore;
use lock_testkit::{RedisServer, WAIT_TIMEOUT, equal, wait_until};

use crate::batch::{counter, release_together, request_together, set_counter};
use crate::fixture::{LONG_TTL, grant, name, open, request};

/// A held lock, and a waiter of another store that listens to its inbox.
struct Contest {
    server: RedisServer,
    holders: Arc<RedisStore>,
    waiters: Arc<RedisStore>,
    holder: Claim,
    waiter: Claim,
}

/// A claim whose entry and ask outlast a stall.
fn claim() -> Claim {
    Claim::queueing(name(Contention::LONG_ENTRY_MARKER), LONG_TTL)
}

async fn ask(store: &RedisStore, claim: &Claim) -> Contention {
    claim.ask_again();
    match request(store, claim).await {
        Attempt::Held(held) => held,
        granted => panic!("{granted:?}"),
    }
}

async fn wait(store: &RedisStore, claim: &Claim, held: &Contention) -> Option<PassedLease> {
    let waiting = store.lease_passer().unwrap().wait_for_lease(claim, held);
    tokio::time::timeout(WAIT_TIMEOUT, waiting).await.expect("a wake-up").unwrap()
}

impl Contest {
    async fn start() -> Contest {
        let server = RedisServer::start(&[]);
        let (holders, waiters) = (open(&server.url()).await, open(&server.url()).await);
        grant(&holders, &Claim::new(name("other"), LONG_TTL)).await;
        set_counter(&server, 99);
        let contest = Contest { server, holders, waiters, holder: claim(), waiter: claim() };
        grant(&contest.holders, &contest.holder).await;
        // A new subscription ends the first wait.
        let held = contest.ask().await;
        wait(&contest.waiters, &contest.waiter, &held).await;
        contest
    }

    async fn ask(&self) -> Contention {
        ask(&self.waiters, &self.waiter).await
    }

    /// Releases the lock, and returns true if that has passed it on.
    async fn release(&self) -> bool {
        self.holders.release(&self.holder, Duration::ZERO).await.unwrap();
        self.is_held().await
    }

    async fn is_held(&self) -> bool {
        !self.holders.inspect(self.holder.name(), Space::Locks).await.unwrap().is_empty()
    }

    async fn grant_waiter(&self) -> FencingToken {
        grant(&self.waiters, &self.waiter).await
    }

    fn inbox(&self) -> String {
        self.server.cli(&["PUBSUB", "CHANNELS", "*inbox*"])
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn passed_token_is_exact_and_leaves_no_queue() {
    let contest = Contest::start().await;
    let large = (1 << 60) + 1;
    set_counter(&contest.server, large);
    grant(&contest.waiters, &Claim::new(name("another"), LONG_TTL)).await;
    let held = contest.ask().await;
    assert!(contest.release().await);
    let passed = wait(&contest.waiters, &contest.waiter, &held).await.unwrap();
    assert_eq!(passed.lease.token, Some(FencingToken::new(contest.waiters.realm(), large + 2)));
    assert_eq!(contest.server.cli(&["KEYS", "*queue*"]), "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_ask_and_pass() {
    let contest = Contest::start().await;
    contest.waiter.ask_again();
    let asking = [Claim::new(name("free"), LONG_TTL), contest.waiter.clone()];
    let answers = request_together(&contest.server, &contest.waiters, &asking).await;
    let Ok(Attempt::Held(held)) = &answers[1] else { panic!("{answers:?}") };
    release_together(&contest.server, &contest.holders, &[claim(), contest.holder.clone()]).await;
    assert_eq!(wait(&contest.waiters, &contest.waiter, held).await.map(|passed| passed.ask), Some(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn granted_waiter_wakes_the_next_so_that_it_asks() {
    let contest = Contest::start().await;
    let second = claim();
    let held = ask(&contest.waiters, &second).await;
    contest.server.cli(&["DEL", &format!("lock:{}", Contention::LONG_ENTRY_MARKER)]);
    contest.grant_waiter().await;
    assert!(wait(&contest.waiters, &second, &held).await.is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn later_waiter_does_not_replace_the_ask_of_the_first() {
    let contest = Contest::start().await;
    contest.ask().await;
    ask(&contest.waiters, &claim()).await;
    assert!(contest.release().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ask_without_its_entry_passes_the_lock_to_nobody() {
    let contest = Contest::start().await;
    contest.ask().await;
    ask(&contest.waiters, &claim()).await;
    // A client that does not know asks removes only the entry.
    let queue = format!("lock:\u{1f}queue:{}", Contention::LONG_ENTRY_MARKER);
    let entry = contest.server.cli(&["ZRANGEBYSCORE", &queue, "0", "+inf", "LIMIT", "0", "1"]);
    assert_eq!(contest.server.cli(&["ZREM", &queue, &entry, &format!("-{entry}")]), "2");
    assert!(!contest.release().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_is_not_passed_into_another_realm() {
    let contest = Contest::start().await;
    contest.ask().await;
    let realm = contest.holders.new_realm().await.unwrap();
    assert!(!contest.release().await);
    assert_eq!(*contest.grant_waiter().await.realm(), realm);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_is_not_passed_in_a_realm_that_has_ended() {
    let contest = Contest::start().await;
    contest.ask().await;
    let realm = open(&contest.server.url()).await.new_realm().await.unwrap();
    assert!(!contest.release().await);
    assert_eq!(*contest.grant_waiter().await.realm(), realm);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_is_not_passed_below_a_token_that_the_waiter_has_had() {
    let contest = Contest::start().await;
    set_counter(&contest.server, 500);
    let highest = grant(&contest.waiters, &Claim::new(name("another"), LONG_TTL)).await;
    contest.ask().await;
    set_counter(&contest.server, 200);
    assert!(!contest.release().await);
    assert!(contest.grant_waiter().await > highest);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_is_not_passed_below_the_token_of_its_holder() {
    let contest = Contest::start().await;
    // The waiter has seen the token 100, and sees the next holder's only after it has asked.
    let value = format!("{}.300", contest.holder.holder());
    contest.server.cli(&["SET", &format!("lock:{}", Contention::LONG_ENTRY_MARKER), &value, "KEEPTTL"]);
    contest.ask().await;
    assert!(!contest.release().await);
    assert_eq!(contest.grant_waiter().await.number(), 301);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_is_not_passed_to_a_process_that_has_disconnected() {
    let contest = Contest::start().await;
    contest.ask().await;
    contest.server.cli(&["CLIENT", "KILL", "TYPE", "pubsub"]);
    wait_until("the end of the subscription", || equal(contest.inbox(), ""));
    assert!(!contest.release().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_memory_a_release_still_wakes_the_waiter() {
    let contest = Contest::start().await;
    let held = contest.ask().await;
    contest.server.cli(&["CONFIG", "SET", "maxmemory", "1"]);
    assert!(!contest.release().await);
    assert!(wait(&contest.waiters, &contest.waiter, &held).await.is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn notification_that_cannot_be_true_is_only_a_hint() {
    let contest = Contest::start().await;
    let key = counter(&contest.server);
    let realm = key.rsplit(':').next().unwrap();
    let other_realm = "0".repeat(32);
    let notices = [(1, 5000, realm), (0, 100, realm), (0, 1_u64 << 62, realm), (0, 5000, &*other_realm)];
    for (requests_ago, token, realm) in notices {
        let held = contest.ask().await;
        let number = contest.waiter.ask().unwrap() - requests_ago;
        let message = format!("@{}={number}.{token}.{realm}", contest.waiter.holder());
        assert_eq!(contest.server.cli(&["PUBLISH", &contest.inbox(), &message]), "1");
        assert!(wait(&contest.waiters, &contest.waiter, &held).await.is_none(), "{message} was accepted");
    }
    let token = grant(&contest.waiters, &Claim::new(name("another"), LONG_TTL)).await;
    assert_eq!(token.number(), 101, "a token from a message has raised the counter");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_that_can_rely_only_on_replies_is_passed_nothing() {
    let server = RedisServer::start(&[]);
    let _replica = RedisServer::replica_of(&server, &[]);
    for parameter in ["wait=1", "durable=true", "failover=synchronous"] {
        let store = open(&format!("{}?{parameter}", server.url())).await;
        assert!(store.lease_passer().is_none(), "{parameter}");
    }
}
