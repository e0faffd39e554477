//! An upgrade takes several requests. Whatever happens between them, a writer never holds the lock beside a reader.

use futures_util::future::{FutureExt as _, join, maybe_done};
use lock_core::{BreakMode, Converter, ErrorKind, LockStore, Share, Space};
use lock_testkit::fixture::retry;

use crate::fixture::unique_name;
use crate::relay::{Kind, Loss};
use crate::rivals::{Rivals, TTL, break_lease, claim, enqueue, hold, is_granted, release, token_of};

#[tokio::test(flavor = "multi_thread")]
async fn either_the_upgrade_or_a_new_reader_is_granted() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    for step in 0.. {
        let name = unique_name("arrival");
        let reader = claim(&name, Share::Read);
        let other = claim(&name, Share::Read);
        let upgrade = ours.convert(&reader, token_of(&ours, &reader).await, Share::Write);
        let Some((upgraded, is_reading)) = relay.interrupt(step, upgrade, is_granted(&theirs, &other)).await else {
            break;
        };
        assert_ne!(upgraded.unwrap().is_some(), is_reading, "step {step}");
    }
}

/// The other reader's new node is younger than the upgrade, like that of a waiter.
#[tokio::test(flavor = "multi_thread")]
async fn reader_whose_node_is_replaced_still_blocks_an_upgrade() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    for lingers in [true, false] {
        let name = unique_name("replaced");
        let reader = claim(&name, Share::Read);
        let mut upgrade = ours.convert(&reader, token_of(&ours, &reader).await, Share::Write);
        let other = claim(&name, Share::Read);
        let token = token_of(&theirs, &other).await;
        let listing = relay.pause_before(Kind::Read, &mut upgrade).await;
        if lingers {
            theirs.release(&other, TTL).await.unwrap();
        } else {
            assert!(theirs.convert(&other, token, Share::Write).await.unwrap().is_none());
        }
        drop(listing);
        assert!(upgrade.await.unwrap().is_none(), "upgraded beside a reader; it lingers: {lingers}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reader_that_is_revoked_meanwhile_still_blocks_an_upgrade() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    let name = unique_name("revoked");
    let reader = claim(&name, Share::Read);
    let mut upgrade = ours.convert(&reader, token_of(&ours, &reader).await, Share::Write);
    let _other = hold(&theirs, &name, Share::Read).await;
    let seen = theirs.inspect(&name, Space::Locks).await.unwrap().remove(1);
    // It writes on a dedicated connection, so pausing it does not delay the upgrade.
    let mut revocation = ours.break_lock(&name, &seen, BreakMode::Revoke);
    let replacement = relay.pause_before(Kind::Write, &mut revocation).await;
    let listing = relay.pause_before(Kind::Read, &mut upgrade).await;
    drop(replacement);
    revocation.await.unwrap().unwrap();
    drop(listing);
    assert!(upgrade.await.unwrap().is_none(), "upgraded while a revoked lease may be valid");
}

#[tokio::test(flavor = "multi_thread")]
async fn overlapping_upgrades_are_both_refused() {
    let one = Rivals::connect().await;
    let two = Rivals::connect().await;
    for is_in_queue_order in [true, false] {
        let name = unique_name("overlap");
        let first = claim(&name, Share::Read);
        let second = claim(&name, Share::Read);
        let mut upgrades = [
            (&one.relay, one.ours.convert(&first, token_of(&one.ours, &first).await, Share::Write)),
            (&two.relay, two.ours.convert(&second, token_of(&two.ours, &second).await, Share::Write)),
        ];
        if !is_in_queue_order {
            upgrades.reverse();
        }
        let mut paused = Vec::new();
        for (relay, mut upgrade) in upgrades {
            paused.push((relay.pause_before(Kind::Read, &mut upgrade).await, upgrade));
        }
        for (listing, upgrade) in paused {
            drop(listing);
            assert!(upgrade.await.unwrap().is_none(), "upgraded beside a reader; in queue order: {is_in_queue_order}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_is_refused_while_readers_keep_leaving() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    let name = unique_name("leaving");
    let reader = claim(&name, Share::Read);
    let token = token_of(&ours, &reader).await;
    let mut others = Vec::new();
    for _ in 0..30 {
        others.push(hold(&theirs, &name, Share::Read).await);
    }
    let mut others = others.iter();
    let _last = hold(&theirs, &name, Share::Read).await;

    let mut upgrade = ours.convert(&reader, token, Share::Write).inspect(|upgraded| {
        assert!(matches!(upgraded, Ok(None)), "beside a reader, the upgrade returned {upgraded:?}");
    });
    // The next reader in the queue leaves before each request.
    let mut paused = relay.pause_at(0, &mut upgrade).await;
    while let Some(request) = paused {
        release(&theirs, others.next().expect("the upgrade should give up")).await;
        let next = relay.pause_at(0, &mut upgrade);
        drop(request);
        paused = next.await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn broken_reader_is_not_upgraded() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    for step in 0.. {
        let reader = claim(&unique_name("broken"), Share::Read);
        let upgrade = ours.convert(&reader, token_of(&ours, &reader).await, Share::Write);
        let breaking = break_lease(&theirs, &reader, BreakMode::Now);
        let Some((upgraded, _)) = relay.interrupt(step, upgrade, breaking).await else { break };
        assert!(upgraded.unwrap().is_none(), "step {step}: a broken lease was upgraded");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_upgrade_is_refused_beside_a_reader() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    for loss in [Loss::Request, Loss::Reply] {
        for step in 0.. {
            let name = unique_name("repeated");
            let _other = hold(&theirs, &name, Share::Read).await;
            let reader = claim(&name, Share::Read);
            let token = token_of(&ours, &reader).await;
            let upgrade = || ours.convert(&reader, token, Share::Write);
            let Some(_) = relay.disconnect(step, loss, upgrade()).await else { break };
            assert!(retry(upgrade).await.is_none(), "{loss:?} {step}: upgraded beside a reader");
            let shown = theirs.inspect(&name, Space::Locks).await.unwrap().remove(1);
            assert_eq!(shown.token.unwrap().number(), token, "{loss:?} {step}: a refusal changed the token");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn late_downgrade_does_not_undo_an_upgrade_in_progress() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    for step in 0.. {
        let name = unique_name("late");
        let writer = claim(&name, Share::Write);
        let token = token_of(&ours, &writer).await;
        ours.convert(&writer, token, Share::Read).await.unwrap().unwrap();
        let mut upgrade = ours.convert(&writer, token, Share::Write);
        let Some(paused) = relay.pause_at(step, &mut upgrade).await else { break };
        let mut duplicate = maybe_done(ours.convert(&writer, token, Share::Read));
        _ = (&mut duplicate).now_or_never();
        drop(paused);
        let (upgraded, ()) = join(upgrade, duplicate).await;
        assert!(upgraded.unwrap().is_some(), "step {step}: the only reader was refused");
        enqueue(&theirs, &name, Share::Read).await;
    }
}

/// During an upgrade, the second of two readers looks like a waiter.
#[tokio::test(flavor = "multi_thread")]
async fn reader_is_not_evicted_as_a_waiter_during_an_upgrade() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    for upgrading in [0, 1] {
        let name = unique_name("evicted");
        let readers = [hold(&ours, &name, Share::Read).await, hold(&ours, &name, Share::Read).await];
        let reader = &readers[upgrading];
        let mut upgrade = ours.convert(reader, token_of(&ours, reader).await, Share::Write);
        let listing = relay.pause_before(Kind::Read, &mut upgrade).await;
        let seen = theirs.waiters(&name, Space::Locks).await.unwrap().remove(0);
        match theirs.break_lock(&name, &seen, BreakMode::Revoke).await {
            Ok(eviction) => assert!(eviction.is_none(), "a holder was evicted as a waiter: {eviction:?}"),
            Err(error) => assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}"),
        }
        drop(listing);
        assert!(upgrade.await.unwrap().is_none(), "upgraded beside a reader");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn release_during_an_upgrade_keeps_its_minimum_hold() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    for step in 0.. {
        let name = unique_name("released");
        let reader = claim(&name, Share::Read);
        let mut upgrade = ours.convert(&reader, token_of(&ours, &reader).await, Share::Write);
        // This reader makes the upgrade replace its node a second time.
        let _other = hold(&theirs, &name, Share::Read).await;
        let Some(paused) = relay.pause_at(step, &mut upgrade).await else { break };
        drop(upgrade);
        let (released, ()) = join(ours.release(&reader, TTL), async { drop(paused) }).await;
        released.unwrap();
        let shown = theirs.inspect(&name, Space::Locks).await.unwrap().remove(0);
        assert!(shown.vacant, "step {step}: the release left {shown:?}");
    }
}
