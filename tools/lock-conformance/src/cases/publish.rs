//! Published values: data that a holder shows to everyone while it holds the lock.

use std::sync::Arc;

use lock_core::{Claim, LockName, LockStore, Offer, Publisher, Space};

use crate::case::cases;
use crate::context::{Context, name};
use crate::ensure::{CaseResult, ensure};
use crate::factory::Failure;
use crate::faults::{Call, Faulty};
use crate::precondition::{expect_valid, while_renewed};
use crate::requirement::Requirement;

cases! { "publish";
    [Requirement::Offers(Offer::Publish)] {
        shows_the_value_with_the_grant,
        lets_the_holder_alone_change_the_value,
        ends_the_value_with_the_lease,
        keeps_every_byte_of_four_kilobytes,
        misses_no_change_that_came_after_what_was_seen,
        shows_observers_each_leader_with_a_greater_epoch,
    }
    [Requirement::Offers(Offer::Publish), Requirement::TimedExpiry] { keeps_the_value_while_the_lease_is_renewed }
}

fn publisher(store: &Arc<dyn LockStore>) -> Result<&dyn Publisher, Failure> {
    store.publisher().ok_or_else(|| "the store offers published values, and has no publisher".into())
}

/// Checks that the name has one holder, which shows this value.
async fn expect_value(store: &Arc<dyn LockStore>, name: &LockName, value: Option<&[u8]>) -> CaseResult {
    let shown = store.inspect(name, Space::Locks).await?;
    ensure!(shown.len() == 1, "\"{name}\" has one holder, and is shown with {shown:?}");
    let found = shown[0].value.as_deref();
    let text = |value: Option<&[u8]>| value.map(|value| value.escape_ascii().to_string());
    ensure!(found == value, "expected the value {:?}, got {:?}", text(value), text(found));
    Ok(())
}

async fn shows_the_value_with_the_grant(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let claim = cx.claim(&job).with_value(&b"10.0.0.7:8080"[..]);
    // The value also survives a repeated request.
    for _ in 0..2 {
        cx.expect_granted(&a, &claim).await?;
        for handle in [&a, &b] {
            expect_value(handle, &job, Some(b"10.0.0.7:8080")).await?;
        }
    }
    cx.release_held(&a, &claim).await
}

async fn lets_the_holder_alone_change_the_value(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (holder, non_holder) = (cx.claim(&job).with_value(&b"first"[..]), cx.claim(&job));
    ensure!(!publisher(&a)?.publish(&non_holder, b"nobody").await?, "a value was published for a free name");
    cx.expect_free(&b, &job).await?;
    cx.expect_granted(&a, &holder).await?;
    ensure!(!publisher(&b)?.publish(&non_holder, b"stranger").await?, "a non-holder's publish succeeded");
    expect_value(&b, &job, Some(b"first")).await?;
    for value in [&b"second"[..], b"second", b"third"] {
        ensure!(publisher(&a)?.publish(&holder, value).await?, "the holder's publish was refused");
        expect_value(&b, &job, Some(value)).await?;
    }
    cx.release_held(&a, &holder).await
}

async fn ends_the_value_with_the_lease(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let earlier = cx.claim(&job).with_value(&b"earlier"[..]);
    cx.expect_granted(&a, &earlier).await?;
    publisher(&a)?.publish(&earlier, b"still earlier").await?;
    cx.release_held(&a, &earlier).await?;
    let now = cx.claim(&job);
    cx.expect_granted(&b, &now).await?;
    expect_value(&a, &job, None).await?;
    ensure!(!publisher(&a)?.publish(&earlier, b"late").await?, "a former holder's publish succeeded");
    expect_value(&a, &job, None).await?;
    cx.release_held(&b, &now).await
}

async fn keeps_every_byte_of_four_kilobytes(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let value: Vec<u8> = (0..4096_u32).map(|i| (i ^ (i >> 8)) as u8).collect();
    let claim = cx.claim(&job).with_value(value.clone());
    cx.expect_granted(&a, &claim).await?;
    expect_value(&b, &job, Some(&value)).await?;
    let reversed: Vec<u8> = value.into_iter().rev().collect();
    publisher(&a)?.publish(&claim, &reversed).await?;
    expect_value(&b, &job, Some(&reversed)).await?;
    cx.release_held(&a, &claim).await
}

async fn keeps_the_value_while_the_lease_is_renewed(cx: Context) -> CaseResult {
    let (counted, b) = (Faulty::new(cx.open().await?), cx.open().await?);
    let leader = cx.locks_on(counted.clone()).election("job").ttl(cx.ttl).campaign("first").await?;
    leader.proclaim("second").await?;
    tokio::time::sleep(cx.ttl * 2).await;
    expect_valid(&leader.validity(), "the leader")?;
    while_renewed(&leader.validity(), expect_value(&b, &name("job"), Some(b"second")).await)?;
    // A leader that finds another value publishes its own again, which would hide the fault.
    ensure!(counted.calls(Call::Publish) == 1, "a renewal changed the value");
    leader.release().await?;
    Ok(())
}

async fn misses_no_change_that_came_after_what_was_seen(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let [one, other] = [(); 2].map(|()| cx.claim(&job).with_value(&b"the same"[..]));
    let expect_notification = async |change: &str, seen: &[lock_core::HeldBy]| -> CaseResult {
        let hint = publisher(&b)?.changed(&job, seen);
        let hint = tokio::time::timeout(cx.prompt_timeout(), hint).await;
        Ok(hint.map_err(|_| format!("no change notification after {change}"))??)
    };
    let seen = b.inspect(&job, Space::Locks).await?;
    cx.expect_granted(&a, &one).await?;
    expect_notification("a grant", &seen).await?;
    let seen = b.inspect(&job, Space::Locks).await?;
    publisher(&a)?.publish(&one, b"another").await?;
    expect_notification("a new value", &seen).await?;
    let seen = b.inspect(&job, Space::Locks).await?;
    cx.release_held(&a, &one).await?;
    expect_notification("a release", &seen).await?;
    let first: Claim = cx.claim(&job).with_value(&b"the same"[..]);
    cx.expect_granted(&a, &first).await?;
    let seen = b.inspect(&job, Space::Locks).await?;
    cx.release_held(&a, &first).await?;
    cx.expect_granted(&a, &other).await?;
    expect_notification("a new holder with the same value", &seen).await
}

async fn shows_observers_each_leader_with_a_greater_epoch(cx: Context) -> CaseResult {
    let (a, b) = (cx.locks().await?, cx.locks().await?);
    let mut seen = b.election("job").observe().await?;
    let mut last = None;
    for value in ["first", "second", "third"] {
        let leader = a.election("job").campaign(value).await?;
        let is_shown = seen.wait_for(|by| by.as_ref().is_some_and(|by| by.value.as_deref() == Some(value.as_bytes())));
        let shown = tokio::time::timeout(cx.prompt_timeout(), is_shown).await;
        let shown = shown.map_err(|_| format!("an observer did not see the {value} leader"))??.clone();
        let epoch = shown.and_then(|by| by.token);
        ensure!(epoch.is_some() || !cx.has_tokens(), "the {value} leader is shown without an epoch");
        ensure!(last.is_none() || epoch > last, "after {last:?} came {epoch:?}");
        last = epoch;
        leader.release().await?;
    }
    Ok(())
}
