//! Tokens of batched requests.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use lock_core::{Attempt, Claim, LockStore};

use crate::batch::{at_once, counter, numbered, release_together, request_together, set_counter, token};
use crate::fixture::{LONG_TTL, grant, name, open, server};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_are_exact_beyond_lua_precision() {
    let server = server();
    let store = open(&server.url()).await;
    grant(&store, &Claim::new(name("first"), LONG_TTL)).await;
    const EXACT: u64 = 1 << 53;
    for before in [EXACT - 30, EXACT - 5, EXACT + 20, EXACT + 99] {
        set_counter(&server, before);
        let all = numbered(10);
        let tokens: Vec<_> = request_together(&server, &store, &all).await.iter().map(token).collect();
        assert_eq!(tokens, (before + 1..=before + 10).collect::<Vec<_>>());
        assert_eq!(grant(&store, &all[0]).await.number(), tokens[0], "the stored token differs");
        release_together(&server, &store, &all).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_tokens_are_issued_once() {
    let server = server();
    let store = open(&server.url()).await;
    grant(&store, &Claim::new(name("first"), LONG_TTL)).await;
    const LAST: u64 = i64::MAX as u64;
    set_counter(&server, LAST - 2);
    let answers = request_together(&server, &store, &numbered(4)).await;
    assert_eq!(answers[..2].iter().map(token).collect::<Vec<_>>(), [LAST - 1, LAST]);
    for answer in &answers[2..] {
        assert!(answer.as_ref().is_err_and(|error| !error.may_have_taken_effect()), "{answer:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lowered_counter_is_raised_above_seen_tokens() {
    let server = server();
    let store = open(&server.url()).await;
    grant(&store, &Claim::new(name("first"), LONG_TTL)).await;
    set_counter(&server, 99);
    assert_eq!(grant(&store, &Claim::new(name("second"), LONG_TTL)).await.number(), 100);
    for fallen_by in [90, 2] {
        let known: u64 = server.cli(&["GET", &counter(&server)]).parse().unwrap();
        set_counter(&server, known - fallen_by);
        let all = numbered(5);
        let tokens: Vec<_> = request_together(&server, &store, &all).await.iter().map(token).collect();
        assert_eq!(tokens, (known + 1..=known + 5).collect::<Vec<_>>(), "the counter was lowered by {fallen_by}");
        release_together(&server, &store, &all).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_counter_serves_a_batch() {
    let server = server();
    let store = open(&server.url()).await;
    let answers = request_together(&server, &store, &numbered(10)).await;
    let tokens: BTreeSet<_> = answers.iter().map(token).collect();
    assert_eq!(tokens, (1..=10).collect());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_adopts_a_new_realm() {
    let server = server();
    let (store, other) = (open(&server.url()).await, open(&server.url()).await);
    let before = grant(&store, &Claim::new(name("first"), LONG_TTL)).await;
    let realm = other.new_realm().await.unwrap();
    for answer in request_together(&server, &store, &numbered(5)).await {
        assert!(token(&answer) > before.number());
        let Ok(Attempt::Granted(lease)) = answer else { unreachable!() };
        assert_eq!(lease.token.unwrap().realm(), &realm);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_batches_of_two_stores_share_no_token() {
    let server = server();
    let (a, b) = (open(&server.url()).await, open(&server.url()).await);
    grant(&a, &Claim::new(name("first"), LONG_TTL)).await;
    let all = numbered(100);
    let both = all.iter().enumerate().map(|(at, claim)| if at % 2 == 0 { a.request(claim) } else { b.request(claim) });
    let tokens: BTreeSet<_> = at_once(&server, join_all(both)).await.iter().map(token).collect();
    assert_eq!(tokens.len(), 100);
}
