//! A break evicts only the holder that was seen, and a revoked lock stays blocked while its lease may be valid.

use lock_core::{Attempt, BreakMode, Claim, Clock, Converter, ErrorKind, LockStore, Publisher, Share, Space};
use lock_testkit::fixture::retry;
use lock_testkit::{Server as _, ZooKeeper};
use zookeeper_client::{Acls, CreateMode};

use crate::fixture::{client, locks_on, secs, shared_server, unique_name};
use crate::relay::{Kind, Relay};
use crate::rivals::{
    LONG_TICK, Rivals, TTL, break_lease, claim, enqueue, hold, is_granted, patient_store, release, token_of,
};

#[tokio::test(flavor = "multi_thread")]
async fn revoked_lock_is_blocked_for_the_granted_ttl() {
    let ours = patient_store(shared_server().endpoints(), LONG_TICK, &Clock::system()).await;
    // Its shortest block is less than our shortest lease.
    let operator = patient_store(shared_server().endpoints(), secs(5), &Clock::system()).await;
    let raised = Claim::new(unique_name("raised"), secs(1));
    let candidate = claim(&unique_name("candidate"), Share::Lock).with_value(&b"here"[..]);
    let downgraded = claim(&unique_name("downgraded"), Share::Write);
    for holder in [raised, candidate, downgraded] {
        let Attempt::Granted(lease) = ours.request(&holder).await.unwrap() else { panic!("not granted") };
        if holder.share() == Share::Write {
            ours.convert(&holder, lease.token.unwrap().number(), Share::Read).await.unwrap().unwrap();
        }
        let free_in = break_lease(&operator, &holder, BreakMode::Revoke).await.free_in;
        assert!(free_in >= lease.ttl, "{} is blocked for {free_in:?} of {:?}", holder.name(), lease.ttl);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn renewal_does_not_shorten_a_later_block() {
    let ours = patient_store(shared_server().endpoints(), ZooKeeper::TICK, &Clock::system()).await;
    let guard = locks_on(&ours, TTL).lock(unique_name("renewed")).acquire().await.unwrap();
    // The first renewal rewrites the record.
    retry(|| guard.renew()).await;
    let seen = ours.inspect(guard.name(), Space::Locks).await.unwrap().remove(0);
    let eviction = retry(|| ours.break_lock(guard.name(), &seen, BreakMode::Revoke)).await.unwrap();
    assert!(eviction.free_in >= TTL, "{eviction:?}");
}

/// The block counts from the opening of its session, but the holder can renew until its node is replaced.
#[tokio::test(flavor = "multi_thread")]
async fn slow_revocation_outlasts_the_lease_or_is_refused() {
    let Rivals { theirs, .. } = Rivals::connect().await;
    let relay = Relay::to(shared_server().ports()[0]).await;
    let (clock, suspender) = Clock::for_tests();
    let operator = patient_store(relay.endpoints(), LONG_TICK, &clock).await;
    let ttl = secs(60);
    let revoke_after = async |delay| {
        let holder = Claim::new(unique_name("slow"), ttl);
        assert!(is_granted(&theirs, &holder).await);
        let seen = theirs.inspect(holder.name(), Space::Locks).await.unwrap().remove(0);
        let mut revocation = operator.break_lock(holder.name(), &seen, BreakMode::Revoke);
        let opening = relay.pause_before(Kind::Handshake, &mut revocation).await;
        suspender.suspend(delay);
        drop(opening);
        revocation.await
    };

    // The block allows two ticks for the opening.
    let free_in = revoke_after(LONG_TICK).await.expect("a short delay is allowed for").unwrap().free_in;
    assert!(free_in >= ttl + LONG_TICK, "blocked for only {free_in:?}");
    let error = revoke_after(LONG_TICK * 3).await.expect_err("the block could end before the lease");
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn waiter_stays_out_at_every_step_of_a_revocation_or_downgrade() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    for is_revoked in [true, false] {
        for step in 0.. {
            let name = unique_name("atomic");
            let holder = claim(&name, Share::Write);
            let token = token_of(&ours, &holder).await;
            let waiter = enqueue(&theirs, &name, Share::Write).await;
            let seen = theirs.inspect(&name, Space::Locks).await.unwrap().remove(0);
            let replace = async {
                if is_revoked {
                    ours.break_lock(&name, &seen, BreakMode::Revoke).await.map(drop)
                } else {
                    ours.convert(&holder, token, Share::Read).await.map(drop)
                }
            };
            let Some((replaced, has_entered)) = relay.interrupt(step, replace, is_granted(&theirs, &waiter)).await
            else {
                break;
            };
            replaced.unwrap();
            assert!(!has_entered, "step {step}: the waiter was granted; revoked: {is_revoked}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_holder_is_identified_by_its_node_and_blocked_for_the_longest_session() {
    let operator = patient_store(shared_server().endpoints(), LONG_TICK, &Clock::system()).await;
    let client = client(shared_server()).await;
    let name = unique_name("foreign");
    client.mkdir(&format!("/app/{name}"), &CreateMode::Container.with_acls(Acls::anyone_all())).await.unwrap();
    let mode = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());
    for _ in 0..2 {
        client.create(&format!("/app/{name}/lock-"), b"", &mode).await.unwrap();
    }
    let waiter = operator.waiters(&name, Space::Locks).await.unwrap().remove(0);
    let refusal = operator.break_lock(&name, &waiter, BreakMode::Now).await.unwrap_err();
    assert_eq!(refusal.kind(), ErrorKind::InvalidConfig, "{refusal}");

    let first = operator.inspect(&name, Space::Locks).await.unwrap().remove(0);
    operator.break_lock(&name, &first, BreakMode::Now).await.unwrap().unwrap();
    let again = operator.break_lock(&name, &first, BreakMode::Now).await.unwrap();
    assert!(again.is_none(), "the successor was evicted: {again:?}");

    let second = operator.inspect(&name, Space::Locks).await.unwrap().remove(0);
    assert_eq!(operator.break_lock(&name, &second, BreakMode::Revoke).await.unwrap().unwrap().free_in, TTL);
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_acts_as_the_holder_of_a_revoked_lock() {
    let Rivals { ours, theirs, .. } = Rivals::connect().await;
    let name = unique_name("revoked");
    let holder = claim(&name, Share::Lock).with_value(&b"first"[..]);
    assert!(is_granted(&ours, &holder).await);
    let waiter = enqueue(&ours, &name, Share::Lock).await;
    break_lease(&theirs, &holder, BreakMode::Revoke).await;
    for claim in [&holder, &waiter] {
        assert!(!ours.publish(claim, b"late").await.unwrap());
        assert!(!is_granted(&ours, claim).await);
        assert_eq!(ours.fence_condition(&name, claim.holder()).await.unwrap(), None);
    }
    let blocker = ours.inspect(&name, Space::Locks).await.unwrap()[0].holder.unwrap();
    assert_eq!(ours.fence_condition(&name, blocker).await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn claim_that_is_broken_before_it_reads_the_queue_is_not_granted() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    let name = unique_name("early");
    let former = hold(&theirs, &name, Share::Lock).await;
    let broken = claim(&name, Share::Lock);
    let mut request = ours.request(&broken);
    let listing = relay.pause_before(Kind::Read, &mut request).await;
    release(&theirs, &former).await;
    break_lease(&theirs, &broken, BreakMode::Now).await;
    let _holder = hold(&theirs, &name, Share::Lock).await;
    drop(listing);
    assert!(!matches!(request.await, Ok(Attempt::Granted(_))), "granted beside the holder");
}
