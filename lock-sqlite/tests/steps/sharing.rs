//! Which readers and permit holders can share a name.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{BreakMode, Claim, LockName, LockStore, ReleaseOutcome, Share, Space};
use lock_testkit::eventually;

use crate::fixture::{TTL, TestDir, acquire, claim, expect_held, holders, is_renewed, permit, reader, share, token};
use crate::steps::within;

const MOMENT: Duration = Duration::from_millis(20);

#[tokio::test]
async fn readers_exclude_writers_until_the_last_release() {
    let dir = TestDir::new();
    let (a, b) = (dir.open().await, dir.open().await);
    let (first, second) = (reader("x"), reader("x"));
    acquire(&a, &first).await;
    acquire(&b, &second).await;
    for exclusive in [claim("x"), share("x", Share::Write)] {
        assert_eq!(expect_held(&a, &exclusive).await.by.share, Share::Read);
    }
    assert_eq!(a.release(&first, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    assert_eq!(a.release(&first, Duration::ZERO).await.unwrap(), ReleaseOutcome::NotHeld);
    expect_held(&a, &claim("x")).await;
    assert_eq!(a.release(&second, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    let writer = share("x", Share::Write);
    acquire(&a, &writer).await;
    assert_eq!(expect_held(&b, &first).await.by.share, Share::Write);
    assert_eq!(holders(&b, &writer).await[0].share, Share::Write);
    a.release(&writer, Duration::ZERO).await.unwrap();
    acquire(&b, &first).await;
}

#[tokio::test]
async fn holder_count_respects_the_smallest_limit() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let three: Vec<_> = (0..3).map(|_| permit("x", 3)).collect();
    for claim in &three {
        acquire(&store, claim).await;
    }
    // The smallest limit applies, whether it is a holder's or the requester's.
    expect_held(&store, &permit("x", 3)).await;
    expect_held(&store, &permit("x", 1000)).await;
    store.release(&three[0], Duration::ZERO).await.unwrap();
    expect_held(&store, &permit("x", 2)).await;
    expect_held(&store, &permit("x", 1)).await;
    acquire(&store, &permit("x", 1000)).await;
    expect_held(&store, &permit("x", 1000)).await;
    // A higher limit takes effect once the holders with the old limit have left.
    for claim in &three[1..] {
        store.release(claim, Duration::ZERO).await.unwrap();
    }
    for _ in 0..9 {
        acquire(&store, &permit("x", 1000)).await;
    }
    let drain = permit("y", 1);
    acquire(&store, &drain).await;
    assert_eq!(expect_held(&store, &permit("y", 5)).await.by.share, drain.share());
}

#[tokio::test]
async fn repeated_share_request_counts_once() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let (mine, theirs) = (permit("x", 2), permit("x", 2));
    let first = token(&store, &mine).await;
    for _ in 0..3 {
        assert_eq!(token(&store, &mine).await, first);
    }
    assert_ne!(token(&store, &theirs).await, first);
    assert_eq!(token(&store, &mine).await, first, "a holder should get its own permit from a full semaphore");
    assert_eq!(holders(&store, &mine).await.len(), 2);
}

#[tokio::test]
async fn expired_shares_block_nobody_and_are_deleted() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let short = |share| Claim::new(LockName::new("x").unwrap(), MOMENT).with_share(share);
    for _ in 0..5 {
        acquire(&store, &short(Share::Read)).await;
    }
    let late = short(Share::Read);
    let last = token(&store, &late).await;
    eventually("no holders", async || holders(&store, &late).await.is_empty()).await;
    assert!(!is_renewed(&store, &late).await);
    assert_eq!(store.release(&late, Duration::ZERO).await.unwrap(), ReleaseOutcome::NotHeld);
    assert!(token(&store, &claim("x")).await > last);
    assert_eq!(dir.number("select count(*) from share"), 0);
    assert_eq!(dir.number("select flags from lease"), 0, "the shared flag should be cleared");
}

#[tokio::test]
async fn renewal_and_release_affect_only_their_share() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let (mine, theirs, stranger) = (reader("x"), reader("x"), reader("x"));
    acquire(&store, &mine).await;
    acquire(&store, &theirs).await;
    let ends = || dir.number("select count(distinct expires_at) from share");
    assert_eq!(ends(), 2);
    assert!(is_renewed(&store, &mine).await && !is_renewed(&store, &stranger).await);
    let end_of_theirs = format!("select expires_at from share where holder = x'{:032x}'", theirs.holder().as_u128());
    let before = dir.number(&end_of_theirs);
    assert!(is_renewed(&store, &mine).await);
    assert_eq!(dir.number(&end_of_theirs), before);
    assert_eq!(store.release(&stranger, Duration::ZERO).await.unwrap(), ReleaseOutcome::NotHeld);
    store.release(&mine, Duration::ZERO).await.unwrap();
    assert!(!is_renewed(&store, &mine).await && is_renewed(&store, &theirs).await);
}

#[tokio::test]
async fn semaphore_and_lock_of_one_name_are_independent() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let (lock, permits) = (claim("x"), [permit("x", 2), permit("x", 2)]);
    acquire(&store, &lock).await;
    for permit in &permits {
        acquire(&store, permit).await;
    }
    acquire(&store, &permit("a", 1)).await;
    let listed = store.list(Space::Permits, None, 10).await.unwrap();
    let shown: Vec<_> = listed.iter().map(|(name, holders)| (name.as_str(), holders.len())).collect();
    assert_eq!(shown, [("a", 1), ("x", 2)]);
    let listed = store.list(Space::Locks, None, 10).await.unwrap();
    assert_eq!(listed.len(), 1);
    assert_eq!(listed[0].1[0].holder, Some(lock.holder()));
    store.release(&lock, Duration::ZERO).await.unwrap();
    assert_eq!(holders(&store, &permits[0]).await.len(), 2);
    assert!(store.list(Space::Locks, None, 10).await.unwrap().is_empty());
}

#[tokio::test]
async fn breaking_evicts_the_one_holder_that_was_seen() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let claims = [permit("x", 2), permit("x", 2)];
    acquire(&store, &claims[0]).await;
    let last = token(&store, &claims[1]).await;
    let seen = holders(&store, &claims[0]).await.remove(0);
    assert_eq!(seen.holder, Some(claims[0].holder()));
    let broken = store.break_lock(claims[0].name(), &seen, BreakMode::Revoke).await.unwrap().unwrap();
    assert_eq!(broken.evicted.holder, Some(claims[0].holder()));
    assert_eq!(broken.token.unwrap().number(), last + 1);
    assert!(broken.free_in > Duration::ZERO && broken.free_in <= TTL);
    assert!(!is_renewed(&store, &claims[0]).await && is_renewed(&store, &claims[1]).await);
    // The permit stays blocked, without a holder.
    let vacant = holders(&store, &claims[0]).await.into_iter().find(|by| by.vacant).unwrap();
    expect_held(&store, &permit("x", 2)).await;
    assert!(store.break_lock(claims[0].name(), &seen, BreakMode::Now).await.unwrap().is_none());
    let broken = store.break_lock(claims[0].name(), &vacant, BreakMode::Now).await.unwrap().unwrap();
    assert_eq!(broken.free_in, Duration::ZERO);
    assert!(token(&store, &permit("x", 2)).await > broken.token.unwrap().number());
}

#[tokio::test]
async fn tokens_increase_between_readers_and_writers() {
    let dir = TestDir::new();
    let mut last = 0;
    for round in 0..3 {
        let store = dir.open().await;
        let readers = [reader("x"), reader("x"), reader("x")];
        let mut highest = last;
        for reader in &readers {
            let number = token(&store, reader).await;
            assert!(number > last, "round {round}: a reader after a writer has {number} after {last}");
            highest = highest.max(number);
        }
        for reader in &readers {
            store.release(reader, Duration::ZERO).await.unwrap();
        }
        let writer = claim("x");
        last = token(&store, &writer).await;
        assert!(last > highest, "round {round}: a writer after readers has {last} after {highest}");
        store.release(&writer, Duration::ZERO).await.unwrap();
    }
}

#[tokio::test]
async fn last_release_of_many_readers_wakes_a_writer() {
    let dir = TestDir::new();
    let (store, other) = (Arc::new(dir.open().await), dir.open().await);
    let readers: Vec<_> = (0..1000).map(|_| reader("x")).collect();
    let entering = readers.iter().map(|reader| {
        let (store, reader) = (store.clone(), reader.clone());
        tokio::spawn(async move { token(&store, &reader).await })
    });
    let mut tokens = Vec::new();
    for reader in entering.collect::<Vec<_>>() {
        tokens.push(reader.await.unwrap());
    }
    tokens.sort_unstable();
    tokens.dedup();
    assert_eq!(tokens.len(), readers.len(), "tokens should be distinct");
    assert!(store.commits() < 250, "{} transactions", store.commits());
    let (last, others) = readers.split_last().unwrap();
    for reader in others {
        store.release(reader, Duration::ZERO).await.unwrap();
    }
    let writer = claim("x");
    let waiting = expect_held(&other, &writer).await;
    assert_eq!(waiting.by.holder, Some(last.holder()));
    let released = store.release(last, Duration::ZERO);
    let (waited, released) = within(async { tokio::join!(other.wait(&writer, &waiting), released) }).await;
    waited.unwrap();
    assert_eq!(released.unwrap(), ReleaseOutcome::Held);
    acquire(&other, &writer).await;
}

#[tokio::test]
async fn lingering_name_is_vacant_and_then_free() {
    let dir = TestDir::new();
    let store = dir.open().await;
    for (claim, beside, excluded) in [
        (claim("x"), None, reader("x")),
        (reader("y"), Some(reader("y")), claim("y")),
        (permit("z", 2), Some(permit("z", 2)), permit("z", 1)),
    ] {
        let number = token(&store, &claim).await;
        assert_eq!(store.release(&claim, TTL).await.unwrap(), ReleaseOutcome::Held);
        assert_eq!(store.release(&claim, TTL).await.unwrap(), ReleaseOutcome::NotHeld);
        let shown = holders(&store, &claim).await.remove(0);
        assert!(shown.vacant && shown.holder != Some(claim.holder()) && shown.remaining.unwrap() <= TTL);
        assert_eq!(shown.share, claim.share());
        expect_held(&store, &excluded).await;
        // Claims that could share the name with the released lease are still granted.
        if let Some(beside) = beside {
            acquire(&store, &beside).await;
            store.release(&beside, Duration::ZERO).await.unwrap();
        }
        store.break_lock(claim.name(), &shown, BreakMode::Now).await.unwrap().unwrap();
        acquire(&store, &claim).await;
        store.release(&claim, MOMENT).await.unwrap();
        eventually("no holders", async || holders(&store, &claim).await.is_empty()).await;
        assert!(token(&store, &excluded).await > number);
    }
}

#[tokio::test]
async fn release_without_a_lease_blocks_nothing() {
    let dir = TestDir::new();
    let store = dir.open().await;
    for (claim, next) in [(claim("x"), claim("x")), (reader("x"), reader("x"))] {
        assert_eq!(store.release(&claim, TTL).await.unwrap(), ReleaseOutcome::NotHeld);
        acquire(&store, &next).await;
        assert_eq!(store.release(&claim, TTL).await.unwrap(), ReleaseOutcome::NotHeld);
        store.release(&next, Duration::ZERO).await.unwrap();
    }
}

#[tokio::test]
async fn waiter_wakes_when_a_release_shortens_the_block() {
    let dir = TestDir::new();
    let store = dir.open().await;
    for mine in [claim("x"), reader("y")] {
        let waiter = claim(mine.name().as_str());
        acquire(&store, &mine).await;
        let waiting = expect_held(&store, &waiter).await;
        let releasing = store.release(&mine, TTL / 2);
        let (waited, released) = within(async { tokio::join!(store.wait(&waiter, &waiting), releasing) }).await;
        waited.unwrap();
        assert_eq!(released.unwrap(), ReleaseOutcome::Held);
        assert!(expect_held(&store, &waiter).await.retry_after <= TTL / 2);
    }
}
