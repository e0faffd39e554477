//! Stored records with parts that are no longer written.

use std::time::Duration;

use lock_conformance::steps::{grant, name};
use lock_core::{BreakMode, Claim, LockStore, Share, Space};
use serde_json::{Value, json};

use crate::memory::Memory;
use crate::protocol::{LONG, claim, refusal};

/// Two readers and the mark of a waiting writer, in the format of `c64a118`. All three last until 2100.
const WITH_MARK: &str = include_str!("fixtures/mark-c64a118.json");

fn record(memory: &Memory, key: &str) -> Value {
    serde_json::from_str(&memory.state().records[key].1).unwrap()
}

fn put(memory: &Memory, key: &str, body: &Value) {
    let mut state = memory.state();
    let version = state.records.get(key).map(|record| record.0);
    state.apply(key, version, &body.to_string()).unwrap();
}

#[tokio::test(start_paused = true)]
async fn record_with_a_mark_keeps_its_leases_and_tokens() {
    let memory = Memory::new(true);
    let stored: Value = serde_json::from_str(WITH_MARK).unwrap();
    put(&memory, "lh-realm", &json!({ "leasehold": 1, "realm": stored["realm"] }));
    put(&memory, "readers", &stored);
    let store = memory.open().await.unwrap();
    let readers = name("readers");

    let holders = store.inspect(&readers, Space::Locks).await.unwrap();
    let tokens: Vec<_> = holders.iter().map(|by| by.token.as_ref().map(|token| token.number())).collect();
    assert_eq!(tokens, [Some(1_798_300_860_000_001), Some(1_798_300_860_000_002)]);
    let writer = Claim::new(readers.clone(), LONG).with_share(Share::Write);
    assert_eq!(refusal(&store, &writer).await.by.holder, holders[0].holder);

    // The mark keeps out neither a reader, nor a writer once the readers are gone.
    let reader = Claim::new(readers.clone(), LONG).with_share(Share::Read);
    assert_eq!(grant(&store, &reader).await.number(), 1_798_300_860_000_003);
    store.release(&reader, Duration::ZERO).await.unwrap();
    assert_eq!(record(&memory, "readers")["entries"], json!(stored["entries"].as_array().unwrap()[..2]));
    for holder in &holders {
        store.break_lock(&readers, holder, BreakMode::Now).await.unwrap().unwrap();
    }
    grant(&store, &writer).await;
}

#[tokio::test(start_paused = true)]
async fn tickets_inside_the_holders_record_are_ignored() {
    let memory = Memory::new(true);
    let store = memory.open().await.unwrap();
    let holder = claim();
    grant(&store, &holder).await;
    let mut stored = record(&memory, "job");
    let info = &stored["entries"][0]["info"];
    let ticket = json!({ "holder": "7".repeat(32), "info": info, "share": "lock", "since": 1, "ttl_ms": 600_000 });
    stored["queue"] = json!({ "tickets": [ticket] });
    put(&memory, "job", &stored);

    let waiter = Claim::queueing(name("job"), LONG);
    assert_eq!(refusal(&store, &waiter).await.by.holder, Some(holder.holder()));
    store.release(&holder, Duration::ZERO).await.unwrap();
    grant(&store, &waiter).await;
}

#[tokio::test(start_paused = true)]
async fn ticket_of_a_holder_is_spent_although_the_list_lacks_it() {
    let memory = Memory::new(true);
    let store = memory.open().await.unwrap();
    let holder = claim();
    let served = Claim::queueing(name("job"), LONG);
    grant(&store, &holder).await;
    refusal(&store, &served).await;
    store.release(&holder, Duration::ZERO).await.unwrap();
    grant(&store, &served).await;

    let mut stored = record(&memory, "job");
    stored.as_object_mut().unwrap().remove("spent_tickets").unwrap();
    put(&memory, "job", &stored);
    assert!(store.waiters(&name("job"), Space::Locks).await.unwrap().is_empty());
}
