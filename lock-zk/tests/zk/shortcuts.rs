//! A session skips reading the queue after a local handover, or if its node must be alone. These tests build the
//! situations that look the same, while the lock is not free.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_core::{Attempt, BreakMode, Claim, Converter, LockName, LockStore, Share, Space};
use lock_testkit::eventually;
use lock_zk::ZkStore;
use zookeeper_client::Error as ZkError;

use crate::fixture::{client, nodes, session_of, shared_server, unique_name};
use crate::relay::{Kind, Loss};
use crate::rivals::{Rivals, TTL, break_lease, claim, enqueue, hold, is_granted, release, token_of};

/// Returns a name whose lock node the store watches. Its next entry has the number 3.
async fn warm_name(store: &ZkStore) -> LockName {
    let name = unique_name("warm");
    for _ in 0..3 {
        let holder = hold(store, &name, Share::Lock).await;
        release(store, &holder).await;
    }
    name
}

/// Deletes the lock node once it is empty, as the server does. Its numbers then restart.
async fn sweep(name: &LockName) {
    let client = client(shared_server()).await;
    eventually("an empty lock node", async || match client.delete(&format!("/app/{name}"), None).await {
        Err(ZkError::NoNode) => Ok(()),
        deleted => deleted,
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiter_that_leaves_hands_nothing_over() {
    let Rivals { ours, .. } = Rivals::connect().await;
    let name = unique_name("left");
    let _holder = hold(&ours, &name, Share::Lock).await;
    let first = enqueue(&ours, &name, Share::Lock).await;
    let second = enqueue(&ours, &name, Share::Lock).await;
    assert!(!is_granted(&ours, &first).await, "granted before the holder's release");
    release(&ours, &first).await;
    assert!(!is_granted(&ours, &second).await, "granted beside the holder");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_two_readers_hands_nothing_over() {
    let Rivals { ours, theirs, .. } = Rivals::connect().await;
    let name = unique_name("readers");
    let _first = hold(&theirs, &name, Share::Read).await;
    let second = hold(&ours, &name, Share::Read).await;
    let writer = enqueue(&ours, &name, Share::Write).await;
    release(&ours, &second).await;
    assert!(!is_granted(&ours, &writer).await, "a writer was granted beside a reader");
}

#[tokio::test(flavor = "multi_thread")]
async fn minimum_hold_blocks_the_same_session() {
    let Rivals { ours, .. } = Rivals::connect().await;
    for has_waited in [true, false] {
        let name = warm_name(&ours).await;
        let holder = hold(&ours, &name, Share::Lock).await;
        let next = if has_waited { enqueue(&ours, &name, Share::Lock).await } else { claim(&name, Share::Lock) };
        ours.release(&holder, TTL).await.unwrap();
        assert!(!is_granted(&ours, &next).await, "granted during a minimum hold; waited: {has_waited}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_lock_blocks_the_same_session() {
    let Rivals { ours, theirs, .. } = Rivals::connect().await;
    for has_waited in [true, false] {
        for releases in 0..=2 {
            let name = warm_name(&ours).await;
            let holder = hold(&ours, &name, Share::Lock).await;
            let next = if has_waited { enqueue(&ours, &name, Share::Lock).await } else { claim(&name, Share::Lock) };
            break_lease(&theirs, &holder, BreakMode::Revoke).await;
            for _ in 0..releases {
                release(&ours, &holder).await;
            }
            drop(holder);
            assert!(!is_granted(&ours, &next).await, "granted after {releases} releases; waited: {has_waited}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn try_that_loses_a_race_is_refused_and_hands_nothing_over() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    let name = unique_name("raced");
    let late = Claim::new(name.clone(), TTL);
    let mut trying = ours.request(&late);
    let creation = relay.pause_before(Kind::Write, &mut trying).await;
    let _holder = hold(&theirs, &name, Share::Lock).await;
    drop(creation);
    drop(relay.pause_before(Kind::Delete, &mut trying).await);
    let waiter = enqueue(&ours, &name, Share::Lock).await;
    assert!(matches!(trying.await.unwrap(), Attempt::Held(_)), "the try was granted beside the holder");
    assert!(!is_granted(&ours, &waiter).await, "the waiter was granted beside the holder");
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_release_hands_nothing_over_in_a_recreated_lock_node() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    let name = unique_name("recreated");
    let former = hold(&ours, &name, Share::Lock).await;
    let mut releasing = ours.release(&former, Duration::ZERO);
    drop(relay.pause_before(Kind::Delete, &mut releasing).await);
    sweep(&name).await;
    // Both holders have the number 0, so the waiter seems to follow the former one.
    let _holder = hold(&theirs, &name, Share::Lock).await;
    let waiter = enqueue(&ours, &name, Share::Lock).await;
    releasing.await.unwrap();
    assert!(!is_granted(&ours, &waiter).await, "granted beside the holder");
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_release_does_not_make_a_recreated_lock_node_look_empty() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    let name = warm_name(&ours).await;
    let former = hold(&ours, &name, Share::Lock).await;
    let mut releasing = ours.release(&former, Duration::ZERO);
    drop(relay.pause_before(Kind::Delete, &mut releasing).await);
    sweep(&name).await;
    // Our reader watches the new lock node, and the last reader has the former holder's number.
    let mut readers = Vec::new();
    for store in [&theirs, &ours, &theirs, &theirs] {
        readers.push(hold(store, &name, Share::Read).await);
    }
    releasing.await.unwrap();
    enqueue(&ours, &name, Share::Write).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn handover_is_not_repeated_after_a_downgrade() {
    let Rivals { ours, theirs, .. } = Rivals::connect().await;
    let name = unique_name("downgraded");
    let former = hold(&ours, &name, Share::Write).await;
    let writer = enqueue(&ours, &name, Share::Write).await;
    release(&ours, &former).await;
    ours.convert(&writer, token_of(&ours, &writer).await, Share::Read).await.unwrap().unwrap();
    let _reader = hold(&theirs, &name, Share::Read).await;
    assert!(!is_granted(&ours, &writer).await, "a writer was granted beside a reader");
}

#[tokio::test(flavor = "multi_thread")]
async fn handover_does_not_apply_to_a_later_node() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    for step in 0.. {
        let name = unique_name("requeued");
        let former = hold(&ours, &name, Share::Lock).await;
        let waiter = enqueue(&ours, &name, Share::Lock).await;
        release(&ours, &former).await;
        break_lease(&theirs, &waiter, BreakMode::Now).await;
        let _holder = hold(&theirs, &name, Share::Lock).await;
        let Some(_) = relay.disconnect(step, Loss::Request, ours.request(&waiter)).await else { break };
        assert!(!is_granted(&ours, &waiter).await, "step {step}: granted beside the holder");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leaving_a_queue_of_two_does_not_make_it_look_empty() {
    let Rivals { ours, theirs, .. } = Rivals::connect().await;
    for share in [Share::Write, Share::Read] {
        let name = warm_name(&ours).await;
        let _holder = hold(&theirs, &name, Share::Read).await;
        let second = claim(&name, share);
        assert_eq!(is_granted(&ours, &second).await, share == Share::Read);
        release(&ours, &second).await;
        enqueue(&ours, &name, Share::Write).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn try_does_not_assume_that_it_created_the_lock_node() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    let client = client(shared_server()).await;
    let other = hold(&ours, &unique_name("other"), Share::Lock).await;
    // Every transaction writes to the session's node. Once one has missed it, the nodes are created separately.
    let session = session_of(&client, &nodes(&client, other.name().as_str()).await[0]).await;
    client.delete(&format!("/app/%sessions/{session:016x}"), None).await.unwrap();
    hold(&ours, &unique_name("other"), Share::Lock).await;

    let late = Claim::new(unique_name("raced"), TTL);
    let mut trying = ours.request(&late);
    let creation = relay.pause_before(Kind::Write, &mut trying).await;
    let _holder = hold(&theirs, late.name(), Share::Lock).await;
    drop(creation);
    assert!(matches!(trying.await.unwrap(), Attempt::Held(_)), "granted beside the holder");
}

#[tokio::test(flavor = "multi_thread")]
async fn burst_on_one_lock_gets_increasing_tokens() {
    let Rivals { relay, ours, .. } = Rivals::connect().await;
    let name = warm_name(&ours).await;
    let claims: Vec<_> = (0..16).map(|_| claim(&name, Share::Lock)).collect();
    let mut requests = pin!(try_join_all(claims.iter().map(|claim| ours.request(claim))));
    // The creations gather in a batch while the first is unanswered.
    drop(relay.pause_before(Kind::Write, &mut requests).await);
    let attempts = requests.await.unwrap();
    assert_eq!(attempts.iter().filter(|attempt| matches!(attempt, Attempt::Granted(_))).count(), 1);

    let mut previous = 0;
    for _ in &claims {
        let head = ours.inspect(&name, Space::Locks).await.unwrap().remove(0);
        let holder = claims.iter().find(|claim| head.holder == Some(claim.holder())).unwrap();
        let token = token_of(&ours, holder).await;
        assert!(token > previous, "token {token} followed {previous}");
        previous = token;
        release(&ours, holder).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn request_does_not_share_a_read_that_was_sent_before_it() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    let name = unique_name("stale");
    let first = hold(&ours, &name, Share::Read).await;
    let second = hold(&ours, &name, Share::Read).await;
    let mut stalled = ours.request(&first);
    drop(relay.pause_before(Kind::Read, &mut stalled).await);
    // These calls follow the stalled read on its session.
    break_lease(&ours, &first, BreakMode::Now).await;
    break_lease(&ours, &second, BreakMode::Now).await;
    let _writer = hold(&theirs, &name, Share::Write).await;
    assert!(!is_granted(&ours, &second).await, "a reader was granted beside a writer");
}
