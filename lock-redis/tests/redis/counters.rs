//! Each script that takes a token protects the counter in the same way.
//!
//! A store repairs the counter from the highest token that it has seen. So the tests open a new store wherever that
//! could hide a wrong counter on the server.

use std::sync::Arc;

use lock_core::{
    Attempt, BreakMode, Claim, Converter, FencingToken, LockStore, RaiseOutcome, Share, Space, TokenRaiser,
};
use lock_redis::RedisStore;
use lock_testkit::{Proxy, RedisServer, eventually};

use crate::batch::{counter, request_together, set_counter};
use crate::fixture::{grant, is_held, leader, open, proxy_url, reader, writer};

/// An operation that takes a token.
#[derive(Clone, Copy, Debug)]
enum Operation {
    Lock,
    Batch,
    Read,
    Campaign,
    Upgrade,
    Break,
}

impl Operation {
    const ALL: [Operation; 6] = [Self::Lock, Self::Batch, Self::Read, Self::Campaign, Self::Upgrade, Self::Break];

    /// Returns a claim for the operation, which is already granted if the operation needs a lease.
    async fn prepare(self, store: &RedisStore, label: &str) -> Claim {
        let text = format!("{self:?} {label}");
        let claim = match self {
            Self::Lock | Self::Batch | Self::Break => writer(&text),
            Self::Read | Self::Upgrade => reader(&text),
            Self::Campaign => leader(&text),
        };
        if matches!(self, Self::Upgrade | Self::Break) {
            claim.set_token(Some(grant(store, &claim).await.number()));
        }
        claim
    }

    async fn take_token(self, server: &RedisServer, store: &Arc<RedisStore>, claim: &Claim) -> FencingToken {
        match self {
            Self::Lock | Self::Read | Self::Campaign => grant(store, claim).await,
            Self::Batch => match request_together(server, store, std::slice::from_ref(claim)).await.remove(0) {
                Ok(Attempt::Granted(lease)) => lease.token.unwrap(),
                other => panic!("expected a grant: {other:?}"),
            },
            Self::Upgrade => {
                let lease = store.convert(claim, claim.token().unwrap(), Share::Write).await.unwrap();
                lease.unwrap().token.unwrap()
            }
            Self::Break => {
                let seen = store.inspect(claim.name(), Space::Locks).await.unwrap();
                let eviction = store.break_lock(claim.name(), &seen[0], BreakMode::Now).await.unwrap();
                eviction.unwrap().token.unwrap()
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_operation_repeats_a_token_that_the_server_has_lost() {
    let server = RedisServer::start(&[]);
    let store = open(&server.url()).await;
    grant(&store, &writer("start")).await;
    for operation in Operation::ALL {
        let first = operation.prepare(&store, "first").await;
        let second = operation.prepare(&store, "second").await;
        let lost = operation.take_token(&server, &store, &first).await;
        set_counter(&server, lost.number() - 1);

        let next = operation.take_token(&server, &store, &second).await;
        assert!(next > lost, "{operation:?} got {next} after {lost}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_operation_restarts_the_tokens_of_an_ended_realm() {
    let server = RedisServer::start(&[]);
    let operator = open(&server.url()).await;
    grant(&operator, &writer("start")).await;
    for operation in Operation::ALL {
        let claim = operation.prepare(&operator, "first").await;
        let first = open(&server.url()).await;
        let second = open(&server.url()).await;
        let realm = operator.new_realm().await.unwrap();

        assert_eq!(operation.take_token(&server, &first, &claim).await.realm(), &realm, "{operation:?}");
        assert_eq!(grant(&second, &reader("next")).await.realm(), &realm, "{operation:?} left a counter behind");
    }

    let claim = writer("raised");
    let number = grant(&operator, &claim).await.number();
    let store = open(&server.url()).await;
    let realm = operator.new_realm().await.unwrap();
    store.raise(&claim, number).await.unwrap();
    assert_eq!(grant(&store, &reader("next")).await.realm(), &realm, "a raise left a counter behind");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_lease_does_not_lower_the_highest_known_token() {
    let server = RedisServer::start(&[]);
    let store = open(&server.url()).await;
    let old = writer("old");
    grant(&store, &old).await;
    let highest = grant(&store, &writer("new")).await;

    // Both replies show the older token.
    grant(&store, &old).await;
    assert!(is_held(&store, "old").await);
    set_counter(&server, 1);
    let next = grant(&store, &writer("next")).await;
    assert!(next > highest, "{next} after {highest}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn raised_token_outlives_a_lost_counter() {
    let server = RedisServer::start(&[]);
    let store = open(&server.url()).await;
    let claim = writer("raised");
    grant(&store, &claim).await;
    server.cli(&["DEL", &counter(&server)]);
    assert_eq!(store.raise(&claim, 100).await.unwrap(), RaiseOutcome::Raised);
    let next = grant(&*open(&server.url()).await, &reader("next")).await;
    assert!(next.number() > 100, "the raise did not restore the counter: {next}");

    set_counter(&server, 1);
    let next = grant(&store, &reader("next")).await;
    assert!(next.number() > 100, "the store forgot its raise: {next}");

    // An operator who has seen no token still needs one that fences the evicted holder.
    set_counter(&server, 1);
    let next = Operation::Break.take_token(&server, &open(&server.url()).await, &claim).await;
    assert!(next.number() > 100, "the break got {next}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counter_that_moves_late_does_not_lower_that_of_the_new_realm() {
    let server = RedisServer::start(&[]);
    let running = open(&server.url()).await;
    grant(&running, &reader("job")).await;
    let proxy = Proxy::to(server.port());
    let operator = open(&proxy_url(&proxy)).await;
    proxy.hold_at("\u{1f}token:");
    let starting = tokio::spawn(async move { operator.new_realm().await });
    eventually("the call that moves the counter", async || proxy.is_holding()).await;

    let newcomer = open(&server.url()).await;
    grant(&newcomer, &reader("job")).await;
    let highest = grant(&newcomer, &reader("job")).await;
    proxy.forward();
    starting.await.unwrap().unwrap();

    let next = grant(&running, &reader("job")).await;
    assert!(next > highest, "{next} after {highest}");
}
