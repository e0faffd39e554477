//! A writer that becomes a reader, and a reader that becomes a writer.

use std::time::Duration;

use lock_core::{Claim, Converter, LockStore, ReleaseOutcome, Share};
use lock_sqlite::SqliteStore;

use crate::fixture::{
    Folder, TTL, acquire, claim, expect_held, holders, is_renewed, permit, reader, share, token, waiting_writer,
};
use crate::within;

/// The token after the conversion; `None` if others are in the way.
async fn convert(store: &SqliteStore, claim: &Claim, to: Share) -> Option<u64> {
    let converter: &dyn Converter = store.converter().unwrap();
    let own = holders(store, claim).await.into_iter().find(|by| by.holder == Some(claim.holder()));
    let token = own.and_then(|by| by.token).map_or(0, |token| token.number());
    let lease = converter.convert(claim, token, to).await.unwrap()?;
    assert_eq!(lease.ttl, TTL);
    Some(lease.token.unwrap().number())
}

#[tokio::test]
async fn a_writer_becomes_a_reader_with_the_same_token_and_lets_no_writer_in_between() {
    let folder = Folder::new();
    let (a, b) = (folder.open().await, folder.open().await);
    // It is renewed and released as the reader that it may be, as after a lost answer.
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
    assert_eq!(convert(&a, &mine, Share::Read).await, Some(number), "asking again is the same");
    assert!(is_renewed(&a, &mine).await);
    assert_eq!(holders(&a, &mine).await.iter().filter(|by| by.share == Share::Read).count(), 2);
    assert_eq!(a.release(&mine, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    b.release(&late, Duration::ZERO).await.unwrap();
    assert!(token(&b, &next).await > number);
}

#[tokio::test]
async fn a_reader_that_is_alone_becomes_a_writer_with_a_greater_token() {
    let folder = Folder::new();
    let store = folder.open().await;
    let (mine, other) = (reader("x"), reader("x"));
    let first = token(&store, &mine).await;
    let second = token(&store, &other).await;
    for claim in [&mine, &other] {
        assert_eq!(convert(&store, claim, Share::Write).await, None, "two who want it are both refused");
        assert!(is_renewed(&store, claim).await, "and nothing has changed");
    }
    store.release(&other, Duration::ZERO).await.unwrap();
    let upgraded = convert(&store, &mine, Share::Write).await.unwrap();
    assert!(upgraded > second && second > first);
    assert_eq!(convert(&store, &mine, Share::Write).await, Some(upgraded), "asking again is the same");
    assert_eq!(expect_held(&store, &other).await.by.share, Share::Write);
    let shown = holders(&store, &mine).await;
    assert!(shown.len() == 1 && shown[0].info.is_some() && shown[0].holder == Some(mine.holder()));
    assert!(is_renewed(&store, &mine).await);
    assert_eq!(store.release(&mine, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    assert!(token(&store, &other).await > upgraded);
}

#[tokio::test]
async fn what_is_not_held_is_not_converted() {
    let folder = Folder::new();
    let store = folder.open().await;
    assert_eq!(convert(&store, &claim("x"), Share::Read).await, None);
    acquire(&store, &share("x", Share::Write)).await;
    assert_eq!(convert(&store, &claim("x"), Share::Read).await, None);
    let permit = permit("x", 2);
    acquire(&store, &permit).await;
    assert_eq!(convert(&store, &permit, Share::Write).await, None, "a permit is no lock");
    assert!(is_renewed(&store, &permit).await);
}

/// Gives the lease of `from` to the holder of `to`, as if both claims had used `as_holder`.
fn reassign(folder: &Folder, from: &Claim, to: &Claim) {
    let [from, to] = [from, to].map(|claim| format!("x'{:032x}'", claim.holder().as_u128()));
    for table in ["lease", "share"] {
        folder.write(&format!("update {table} set holder = {to} where holder = {from}"));
    }
}

#[tokio::test]
async fn a_holder_with_a_share_is_not_granted_a_stricter_one() {
    for (held, asked) in [(reader("x"), claim("x")), (permit("x", 3), permit("x", 1)), (permit("x", 3), permit("x", 2))]
    {
        let folder = Folder::new();
        let store = folder.open().await;
        for claim in [&held, &share("x", held.share()), &share("x", held.share())] {
            acquire(&store, claim).await;
        }
        reassign(&folder, &held, &asked);
        expect_held(&store, &asked).await;
        assert_eq!(holders(&store, &held).await.len(), 3);
    }
}

#[tokio::test]
async fn a_late_release_leaves_a_newer_lease_of_its_holder_alone() {
    for kind in [Share::Lock, Share::Read, permit("x", 2).share()] {
        let folder = Folder::new();
        let (store, old) = (folder.open().await, share("x", kind));
        old.set_token(Some(token(&store, &old).await));
        assert_eq!(store.release(&old, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
        let new = share("x", kind);
        let newer = token(&store, &new).await;
        reassign(&folder, &new, &old);
        for linger in [Duration::ZERO, TTL] {
            assert_eq!(store.release(&old, linger).await.unwrap(), ReleaseOutcome::NotHeld, "{kind:?}");
        }
        old.set_token(Some(newer));
        assert_eq!(store.release(&old, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    }
}
