//! A lease that was confirmed does not end early.

use std::time::Duration;

use lock_conformance::steps::{grant, name};
use lock_core::{Claim, Clock, LockStore, Locks, RenewalBatch, RenewalOutcome, Space};
use serde_json::Value;

use crate::memory::Memory;
use crate::protocol::{LONG, claim, refusal};

fn lease(memory: &Memory) -> Value {
    serde_json::from_str::<Value>(&memory.state().records["job"].1).unwrap()["entries"][0].clone()
}

#[tokio::test]
async fn renewal_corrects_its_end_after_a_clock_step() {
    let (memory, holder) = (Memory::new(true), claim());
    let store = memory.open().await.unwrap();
    grant(&store, &holder).await;
    memory.state().clock_step = LONG * 2;
    let batch = RenewalBatch::new(&Clock::system(), [holder]);
    store.renew(&batch).await.unwrap();
    assert_eq!(batch.iter().next().unwrap().outcome(), Some(RenewalOutcome::HeldFor(LONG)));
    refusal(&memory.open().await.unwrap(), &claim()).await;
}

#[tokio::test]
async fn minimum_hold_corrects_its_end_after_a_clock_step() {
    let (memory, holder) = (Memory::new(true), claim());
    let store = memory.open().await.unwrap();
    grant(&store, &holder).await;
    memory.state().clock_step = LONG * 2;
    store.release(&holder, LONG).await.unwrap();
    assert!(refusal(&memory.open().await.unwrap(), &claim()).await.by.vacant);
}

/// Waiters count the TTL from the last beat, so an extension must replace it whatever time seems to remain.
#[tokio::test]
async fn extension_always_writes_and_never_shortens() {
    let (memory, holder) = (Memory::new(true), Claim::new(name("job"), LONG));
    grant(&memory.open().await.unwrap(), &holder).await;
    let (before, locks) = (lease(&memory), Locks::new(memory.open().await.unwrap()));
    locks.extend_holder("job", holder.holder(), Duration::from_secs(5)).await.unwrap();
    let after = lease(&memory);
    assert_ne!(after["beat"], before["beat"]);
    assert!(after["ends_at"].as_u64() >= before["ends_at"].as_u64(), "{before} became {after}");
    let shown = memory.open().await.unwrap().inspect(&name("job"), Space::Locks).await.unwrap();
    assert!(shown[0].remaining > Some(LONG / 2), "{shown:?}");
}
