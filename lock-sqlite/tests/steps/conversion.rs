//! Downgrades and upgrades.

use std::time::Duration;

use lock_core::{Claim, Converter, LockStore, ReleaseOutcome, Share};
use lock_sqlite::SqliteStore;

use crate::fixture::{
    TTL, TestDir, acquire, claim, expect_held, holders, is_renewed, permit, reader, share, token, waiting_writer,
};
use crate::steps::within;

/// Returns the token after the conversion, or `None` if it is refused.
async fn convert(store: &SqliteStore, claim: &Claim, to: Share) -> Option<u64> {
    let converter: &dyn Converter = store.converter().unwrap();
    let own = holders(store, claim).await.into_iter().find(|by| by.holder == Some(claim.holder()));
    let token = own.and_then(|by| by.token).map_or(0, |token| token.number());
    let lease = converter.convert(claim, token, to).await.unwrap()?;
    assert_eq!(lease.ttl, TTL);
    Some(lease.token.unwrap().number())
}

#[tokio::test]
async fn downgrade_keeps_the_token_and_admits_no_writer() {
    let dir = TestDir::new();
    let (a, b) = (dir.open().await, dir.open().await);
    // The claim is a reader's, so renewal and release must find its lease in either mode, as after a lost reply.
    let mine = reader("x");
    acquire(&a, &mine).await;
    assert!(convert(&a, &mine, Share::Write).await.is_some());
    let number = token(&a, &mine).await;
    let (next, late) = (waiting_writer("x", TTL).for_member(false), reader("x"));
    expect_held(&b, &next).await;
    let waiting = expect_held(&b, &late).await;
    let (waited, converted) =
        within(async { tokio::join!(b.wait(&late, &waiting), convert(&a, &mine, Share::Read)) }).await;
    waited.unwrap();
    assert_eq!(converted, Some(number));
    acquire(&b, &late).await;
    expect_held(&b, &next).await;
    assert_eq!(
        convert(&a, &mine, Share::Read).await,
        Some(number),
        "a repeated conversion should return the same token"
    );
    assert!(is_renewed(&a, &mine).await);
    assert_eq!(holders(&a, &mine).await.iter().filter(|by| by.share == Share::Read).count(), 2);
    assert_eq!(a.release(&mine, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    b.release(&late, Duration::ZERO).await.unwrap();
    assert!(token(&b, &next).await > number);
}

#[tokio::test]
async fn sole_reader_upgrades_with_a_greater_token() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let (mine, other) = (reader("x"), reader("x"));
    let first = token(&store, &mine).await;
    let second = token(&store, &other).await;
    for claim in [&mine, &other] {
        assert_eq!(convert(&store, claim, Share::Write).await, None, "another reader should prevent the upgrade");
        assert!(is_renewed(&store, claim).await, "a refused upgrade should keep the lease");
    }
    store.release(&other, Duration::ZERO).await.unwrap();
    let upgraded = convert(&store, &mine, Share::Write).await.unwrap();
    assert!(upgraded > second && second > first);
    assert_eq!(
        convert(&store, &mine, Share::Write).await,
        Some(upgraded),
        "a repeated conversion should return the same token"
    );
    assert_eq!(expect_held(&store, &other).await.by.share, Share::Write);
    let shown = holders(&store, &mine).await;
    assert!(shown.len() == 1 && shown[0].info.is_some() && shown[0].holder == Some(mine.holder()));
    assert!(is_renewed(&store, &mine).await);
    assert_eq!(store.release(&mine, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    assert!(token(&store, &other).await > upgraded);
}

#[tokio::test]
async fn conversion_requires_a_held_lock() {
    let dir = TestDir::new();
    let store = dir.open().await;
    assert_eq!(convert(&store, &claim("x"), Share::Read).await, None);
    acquire(&store, &share("x", Share::Write)).await;
    assert_eq!(convert(&store, &claim("x"), Share::Read).await, None);
    let permit = permit("x", 2);
    acquire(&store, &permit).await;
    assert_eq!(convert(&store, &permit, Share::Write).await, None, "a permit should not be convertible");
    assert!(is_renewed(&store, &permit).await);
}

/// Gives the lease of `from` to the holder of `to`, as if both claims had used `as_holder`.
fn reassign(dir: &TestDir, from: &Claim, to: &Claim) {
    let [from, to] = [from, to].map(|claim| format!("x'{:032x}'", claim.holder().as_u128()));
    for table in ["lease", "share"] {
        dir.write(&format!("update {table} set holder = {to} where holder = {from}"));
    }
}

#[tokio::test]
async fn a_holder_with_a_share_is_not_granted_a_stricter_one() {
    for (held, asked) in [(reader("x"), claim("x")), (permit("x", 3), permit("x", 1)), (permit("x", 3), permit("x", 2))]
    {
        let dir = TestDir::new();
        let store = dir.open().await;
        for claim in [&held, &share("x", held.share()), &share("x", held.share())] {
            acquire(&store, claim).await;
        }
        reassign(&dir, &held, &asked);
        expect_held(&store, &asked).await;
        assert_eq!(holders(&store, &held).await.len(), 3);
    }
}

#[tokio::test]
async fn late_release_spares_a_newer_lease() {
    for kind in [Share::Lock, Share::Read, permit("x", 2).share()] {
        let dir = TestDir::new();
        let (store, old) = (dir.open().await, share("x", kind));
        old.set_token(Some(token(&store, &old).await));
        assert_eq!(store.release(&old, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
        let new = share("x", kind);
        let newer = token(&store, &new).await;
        reassign(&dir, &new, &old);
        for linger in [Duration::ZERO, TTL] {
            assert_eq!(store.release(&old, linger).await.unwrap(), ReleaseOutcome::NotHeld, "{kind:?}");
        }
        old.set_token(Some(newer));
        assert_eq!(store.release(&old, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    }
}
