//! The operations on one file, through stores of one process.

mod conversion;
mod edits;
mod file;
mod maintenance;
mod marks;
mod queue;
mod recipes;
mod sharing;
mod values;
mod waiting;

use std::time::{Duration, Instant};

use crate::fixture::{TTL, TestDir, acquire, claim, expect_held, free, token};
use lock_core::{
    Attempt, BreakMode, Claim, Clock, Holder, LockName, LockStore, ReleaseOutcome, RenewalBatch, RenewalOutcome, Space,
};
use lock_testkit::eventually;

#[tokio::test]
async fn lock_excludes_another_store_until_released() {
    let dir = TestDir::new();
    let (a, b) = (dir.open().await, dir.open().await);
    let (mine, theirs) = (claim("x"), claim("x"));
    acquire(&a, &mine).await;
    let waiting = expect_held(&b, &theirs).await;
    assert_eq!(waiting.by.holder, Some(mine.holder()));
    assert!(waiting.retry_after <= TTL && waiting.by.remaining.unwrap() <= TTL && !waiting.by.vacant);
    assert_eq!(a.release(&mine, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    assert_eq!(a.release(&mine, Duration::ZERO).await.unwrap(), ReleaseOutcome::NotHeld);
    acquire(&b, &theirs).await;
}

#[tokio::test]
async fn repeated_request_keeps_the_token_and_resets_the_ttl() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let claim = claim("x");
    let first = acquire(&store, &claim).await;
    let remaining =
        || async { store.inspect(claim.name(), Space::Locks).await.unwrap().pop().unwrap().remaining.unwrap() };
    let low = TTL - Duration::from_millis(500);
    eventually("a shorter remaining time", async || remaining().await < low).await;
    let asked = Instant::now();
    let again = acquire(&store, &claim).await;
    assert_eq!((again.token.clone(), again.ttl), (first.token, TTL));
    assert!(remaining().await + asked.elapsed() > low);
}

#[tokio::test]
async fn tokens_rise_across_release_expiry_and_reopening() {
    let dir = TestDir::new();
    let mut last = 0;
    for round in 0..4 {
        let store = dir.open().await;
        for _ in 0..3 {
            let claim = claim("x");
            let number = token(&store, &claim).await;
            assert!(number > last, "round {round}: {number} after {last}");
            last = number;
            store.release(&claim, Duration::ZERO).await.unwrap();
        }
        let short = Claim::new(LockName::new("x").unwrap(), Duration::from_millis(20));
        let number = token(&store, &short).await;
        assert!(number > last);
        last = number;
        eventually("a free lock", async || free(&store, "x").await).await;
    }
}

#[tokio::test]
async fn expired_lease_cannot_be_renewed_or_released() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let claim = Claim::new(LockName::new("x").unwrap(), Duration::from_millis(20));
    let first = token(&store, &claim).await;
    eventually("a free lock", async || free(&store, "x").await).await;
    let batch = RenewalBatch::new(&Clock::system(), [claim.clone()]);
    store.renew(&batch).await.unwrap();
    assert_eq!(batch.iter().next().unwrap().outcome(), Some(RenewalOutcome::NotHeld));
    assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::NotHeld);
    assert!(token(&store, &claim).await > first);
}

#[tokio::test]
async fn renewal_batch_uses_one_transaction() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let claims: Vec<_> = (0..20).map(|n| claim(&format!("r{n}"))).collect();
    for claim in claims.iter().step_by(2) {
        acquire(&store, claim).await;
    }
    let before = store.commits();
    let batch = RenewalBatch::new(&Clock::system(), claims);
    store.renew(&batch).await.unwrap();
    assert_eq!(store.commits(), before + 1);
    for (at, entry) in batch.iter().enumerate() {
        let expected = if at % 2 == 0 { RenewalOutcome::HeldFor(TTL) } else { RenewalOutcome::NotHeld };
        assert_eq!(entry.outcome(), Some(expected), "{at}");
    }
}

#[tokio::test]
async fn only_the_holder_can_release_or_renew() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let (mine, stranger) = (claim("x"), claim("x"));
    acquire(&store, &mine).await;
    assert_eq!(store.release(&stranger, Duration::ZERO).await.unwrap(), ReleaseOutcome::NotHeld);
    let batch = RenewalBatch::new(&Clock::system(), [stranger]);
    store.renew(&batch).await.unwrap();
    assert_eq!(batch.iter().next().unwrap().outcome(), Some(RenewalOutcome::NotHeld));
    assert_eq!(store.inspect(mine.name(), Space::Locks).await.unwrap().pop().unwrap().holder, Some(mine.holder()));
}

#[tokio::test]
async fn a_revoked_name_stays_blocked_and_uses_up_a_token() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let mine = claim("x");
    let first = token(&store, &mine).await;
    let seen = store.inspect(mine.name(), Space::Locks).await.unwrap().pop().unwrap();
    let broken = store.break_lock(mine.name(), &seen, BreakMode::Revoke).await.unwrap().unwrap();
    assert_eq!(broken.evicted.holder, Some(mine.holder()));
    assert_eq!(broken.token.unwrap().number(), first + 1);
    assert!(broken.free_in > Duration::ZERO && broken.free_in <= TTL);
    let by = expect_held(&store, &claim("x")).await.by;
    assert!(by.vacant && by.holder != Some(mine.holder()));
    // The evicted holder is not granted either, and has nothing to renew.
    expect_held(&store, &mine).await;
    let batch = RenewalBatch::new(&Clock::system(), [mine.clone()]);
    store.renew(&batch).await.unwrap();
    assert_eq!(batch.iter().next().unwrap().outcome(), Some(RenewalOutcome::NotHeld));
    assert!(
        store.break_lock(mine.name(), &seen, BreakMode::Now).await.unwrap().is_none(),
        "the evicted holder should not be broken twice"
    );
    let broken = store.break_lock(mine.name(), &by, BreakMode::Now).await.unwrap().unwrap();
    assert_eq!(broken.token.unwrap().number(), first + 2);
    assert_eq!(token(&store, &claim("x")).await, first + 3);
}

#[tokio::test]
async fn break_now_frees_the_lock_at_once() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let mine = claim("x");
    let first = token(&store, &mine).await;
    let seen = store.inspect(mine.name(), Space::Locks).await.unwrap().pop().unwrap();
    let broken = store.break_lock(mine.name(), &seen, BreakMode::Now).await.unwrap().unwrap();
    assert_eq!((broken.token.unwrap().number(), broken.free_in), (first + 1, Duration::ZERO));
    assert_eq!(token(&store, &claim("x")).await, first + 2);
    assert_eq!(store.release(&mine, Duration::ZERO).await.unwrap(), ReleaseOutcome::NotHeld);
}

#[tokio::test]
async fn list_pages_through_names_in_byte_order() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let mut names = ["b", "a", "B", "é", "e\u{301}", "a/b", "a b", "☃", "Z", "zz"];
    for name in names {
        acquire(&store, &claim(name)).await;
    }
    let released = claim("c");
    acquire(&store, &released).await;
    store.release(&released, Duration::ZERO).await.unwrap();
    names.sort_unstable();
    let mut found = Vec::new();
    let mut after: Option<LockName> = None;
    loop {
        let page = store.list(Space::Locks, after.as_ref(), 3).await.unwrap();
        assert!(page.len() <= 3);
        let Some((last, holders)) = page.last() else { break };
        let by = &holders[0];
        assert!(by.holder.is_some() && by.token.is_some() && by.info.is_some());
        after = Some(last.clone());
        found.extend(page.into_iter().map(|(name, _)| name.as_str().to_owned()));
    }
    assert_eq!(found, names);
    assert_eq!(store.list(Space::Locks, None, usize::MAX).await.unwrap().len(), names.len());
}

#[tokio::test]
async fn hostile_names_are_harmless() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let long = "ü".repeat(256);
    let names = [
        "'; drop table lease; --",
        "%",
        "_",
        "\"",
        "'",
        "`",
        "\\",
        "?1",
        ":a",
        "..",
        "/",
        "//",
        "a",
        "A",
        "a ",
        " a",
        "ａ",
        "é",
        "e\u{301}",
        "null",
        "0",
        "0.0",
        "1e1000",
        "\u{200b}",
        "\u{1f512}",
        &long,
    ];
    let mut claims = Vec::new();
    for name in names {
        let claim = claim(name);
        acquire(&store, &claim).await;
        claims.push(claim);
    }
    for claim in &claims {
        let by = store.inspect(claim.name(), Space::Locks).await.unwrap().pop().unwrap();
        assert_eq!(by.holder, Some(claim.holder()), "{}", claim.name());
    }
    assert_eq!(store.list(Space::Locks, None, 1000).await.unwrap().len(), names.len());
    for claim in &claims {
        assert_eq!(store.release(claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    }
}

#[tokio::test]
async fn a_new_realm_is_seen_by_every_open_store() {
    let dir = TestDir::new();
    let (a, b) = (dir.open().await, dir.open().await);
    let old = a.realm();
    assert_eq!(b.realm(), old);
    assert!(old.as_str().starts_with("sqlite:"));
    let new = a.new_realm().await.unwrap();
    assert!(new != old && a.realm() == new);
    let lease = acquire(&b, &claim("x")).await;
    assert_eq!(*lease.token.unwrap().realm(), new);
    assert_eq!(b.realm(), new);
    assert_eq!(dir.open().await.realm(), new);
}

#[tokio::test]
async fn concurrent_requests_share_transactions() {
    let dir = TestDir::new();
    let store = std::sync::Arc::new(dir.open().await);
    let requests = 400;
    let tasks: Vec<_> = (0..requests)
        .map(|n| {
            let store = store.clone();
            tokio::spawn(async move { token(&store, &claim(&format!("g{n}"))).await })
        })
        .collect();
    for task in tasks {
        assert!(task.await.unwrap() > 0);
    }
    assert!(store.commits() * 4 <= requests, "{} transactions for {requests} requests", store.commits());
    assert_eq!(store.list(Space::Locks, None, 1000).await.unwrap().len(), requests as usize);
}

#[tokio::test]
async fn renewal_overtakes_queued_requests() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let held = claim("held");
    acquire(&store, &held).await;
    let batch = RenewalBatch::new(&Clock::system(), [held]);
    let crowd: Vec<_> = (0..2_000).map(|number| claim(&format!("crowd {number}"))).collect();
    // While another program writes, all of them wait.
    let writer = dir.writer();
    let mut requests: Vec<_> = crowd.iter().map(|claim| store.request(claim)).collect();
    for request in &mut requests {
        assert!(is_pending(request.as_mut()).await);
    }
    let mut renewal = store.renew(&batch);
    assert!(is_pending(renewal.as_mut()).await);
    drop(writer);
    renewal.await.unwrap();
    assert!(matches!(batch.iter().next().unwrap().outcome(), Some(RenewalOutcome::HeldFor(_))));
    for request in requests {
        assert!(matches!(request.await.unwrap(), Attempt::Granted(_)));
    }
    // All operations of one transaction use the same timestamp.
    let expires_at = |name: &str| dir.number(&format!("select expires_at from lease where name = '{name}'"));
    assert!(expires_at("held") < expires_at("crowd 1999"), "the renewal should run in an earlier transaction");
}

#[tokio::test]
async fn lone_operation_costs_one_transaction() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let claim = claim("x");
    acquire(&store, &claim).await;
    assert_eq!(store.commits(), 1);
    store.release(&claim, Duration::ZERO).await.unwrap();
    assert_eq!(store.commits(), 2);
    store.inspect(claim.name(), Space::Locks).await.unwrap();
    store.list(Space::Locks, None, 1).await.unwrap();
    store.release(&claim, Duration::ZERO).await.unwrap();
    assert_eq!(store.commits(), 2, "operations without changes should not commit");
}

#[tokio::test]
async fn dropped_request_is_skipped_or_found_by_its_release() {
    let dir = TestDir::new();
    let store = dir.open().await;
    // While another program writes, the request waits.
    let writer = dir.writer();
    let dropped = claim("dropped");
    {
        let mut request = std::pin::pin!(store.request(&dropped));
        assert!(is_pending(request.as_mut()).await);
    }
    drop(writer);
    acquire(&store, &claim("other")).await;
    assert!(free(&store, "dropped").await);

    // A request that has run is found by the release that follows it.
    for round in 0..50 {
        let claim = claim(&format!("race-{round}"));
        {
            let mut request = std::pin::pin!(store.request(&claim));
            is_pending(request.as_mut()).await;
        }
        store.release(&claim, Duration::ZERO).await.unwrap();
        assert!(free(&store, claim.name().as_str()).await);
    }
}

/// Polls once; returns whether the future is still pending.
async fn is_pending<F: Future + ?Sized>(mut future: std::pin::Pin<&mut F>) -> bool {
    std::future::poll_fn(|cx| std::task::Poll::Ready(future.as_mut().poll(cx).is_pending())).await
}

#[tokio::test]
async fn holder_info_is_stored_with_the_lease() {
    let dir = TestDir::new();
    let locks = lock_core::Locks::builder_of(std::sync::Arc::new(dir.open().await)).holder_info("nightly'\"\\").build();
    let guard = locks.lock("x").acquire().await.unwrap();
    let by = dir.open().await.inspect(guard.name(), Space::Locks).await.unwrap().pop().unwrap();
    let info = by.info.unwrap();
    assert_eq!((info.pid, info.text.as_str()), (std::process::id(), "nightly'\"\\"));
    assert_ne!(by.holder, Some(Holder::from_u128(0)));
    guard.release().await.unwrap();
}

async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(30), future).await.expect("the future should finish within 30 s")
}
