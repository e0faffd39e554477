//! Waiters keep one order with processes that do not use the queue record. The compatibility tests of the command run
//! version 0.1.1 itself.

use std::time::Duration;

use lock_cas::CasStore;
use lock_conformance::steps::{grant, name};
use lock_core::{Claim, Contention, LockStore, Share, Space};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::memory::Memory;
use crate::protocol::{LONG, claim, refusal};

struct Fleet {
    memory: Memory,
    ordinary: CasStore<Memory>,
    /// It may use only the holders' record.
    restricted: CasStore<Memory>,
}

impl Fleet {
    async fn new() -> Fleet {
        let memory = Memory::new(true);
        let ordinary = memory.open().await.unwrap();
        let restricted = memory.restricted().open().await.unwrap();
        Fleet { memory, ordinary, restricted }
    }

    /// Rewrites the holders' record as version 0.1.1 does.
    fn drop_spent_list(&self) {
        let mut record = self.record();
        record.as_object_mut().unwrap().remove("spent_tickets").unwrap();
        let mut state = self.memory.state();
        let version = state.records["job"].0;
        state.apply("job", Some(version), &record.to_string()).unwrap();
    }

    fn record(&self) -> Value {
        serde_json::from_str(&self.memory.state().records["job"].1).unwrap()
    }
}

fn waiter() -> Claim {
    Claim::queueing(name("job"), LONG)
}

async fn hold(store: &dyn LockStore) -> Claim {
    let holder = claim();
    grant(store, &holder).await;
    holder
}

async fn release(store: &dyn LockStore, claim: &Claim) {
    store.release(claim, Duration::ZERO).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn released_waiter_reserves_nothing_after_the_spent_list_is_dropped() {
    let fleet = Fleet::new().await;
    let holder = hold(&fleet.ordinary).await;
    let served = waiter();
    refusal(&fleet.ordinary, &served).await;
    release(&fleet.ordinary, &holder).await;
    grant(&fleet.ordinary, &served).await;
    release(&fleet.ordinary, &served).await;

    fleet.drop_spent_list();
    hold(&fleet.ordinary).await;
}

#[tokio::test(start_paused = true)]
async fn release_removes_its_ticket_if_another_process_drops_the_spent_list() {
    let fleet = Fleet::new().await;
    let holder = hold(&fleet.ordinary).await;
    let [first, second] = [waiter(), waiter()];
    refusal(&fleet.ordinary, &first).await;
    refusal(&fleet.ordinary, &second).await;
    release(&fleet.ordinary, &holder).await;
    grant(&fleet.ordinary, &first).await;
    fleet.drop_spent_list();
    release(&fleet.ordinary, &first).await;
    fleet.drop_spent_list();
    grant(&fleet.ordinary, &second).await;
}

#[tokio::test(start_paused = true)]
async fn waiters_of_both_queues_are_served_in_order_of_arrival() {
    let fleet = Fleet::new().await;
    let holder = hold(&fleet.ordinary).await;
    let stores = [&fleet.restricted, &fleet.ordinary, &fleet.ordinary, &fleet.restricted, &fleet.restricted];
    let waiters = stores.map(|store| (store, waiter()));
    for (store, waiter) in &waiters {
        refusal(*store, waiter).await;
    }
    release(&fleet.ordinary, &holder).await;
    for (position, (store, next)) in waiters.iter().enumerate() {
        for (store, later) in &waiters[position + 1..] {
            refusal(*store, later).await;
        }
        grant(*store, next).await;
        release(*store, next).await;
    }
    assert_eq!(fleet.record().get("queue"), None);
}

#[tokio::test(start_paused = true)]
async fn passed_writer_keeps_further_readers_out_until_it_leaves() {
    let fleet = Fleet::new().await;
    let reader = || waiter().with_share(Share::Read);
    let writer = waiter();
    grant(&fleet.restricted, &reader()).await;
    refusal(&fleet.ordinary, &writer).await;
    refusal(&fleet.ordinary, &writer).await;
    grant(&fleet.restricted, &reader()).await;
    let late = reader();
    for _ in 0..20 {
        refusal(&fleet.ordinary, &writer).await;
        assert_eq!(refusal(&fleet.restricted, &late).await.by.holder, Some(writer.holder()));
        sleep(Contention::ENTRY_TTL / 4).await;
    }
    release(&fleet.ordinary, &writer).await;
    grant(&fleet.restricted, &late).await;
}

#[tokio::test(start_paused = true)]
async fn dead_first_waiter_lapses_although_others_take_its_turn() {
    let fleet = Fleet::new().await;
    let mut holder = hold(&fleet.restricted).await;
    refusal(&fleet.ordinary, &waiter()).await;
    let alive = waiter();
    for _ in 0..6 {
        refusal(&fleet.ordinary, &alive).await;
        release(&fleet.restricted, &holder).await;
        holder = hold(&fleet.restricted).await;
        sleep(Contention::ENTRY_TTL / 2).await;
    }
    let waiters = fleet.ordinary.waiters(&name("job"), Space::Locks).await.unwrap();
    assert_eq!(waiters[0].holder, Some(alive.holder()));
}

#[tokio::test(start_paused = true)]
async fn dead_embedded_waiters_lapse_together() {
    let fleet = Fleet::new().await;
    let holder = hold(&fleet.ordinary).await;
    for _ in 0..5 {
        refusal(&fleet.restricted, &waiter()).await;
    }
    release(&fleet.ordinary, &holder).await;
    let alive = waiter();
    refusal(&fleet.ordinary, &alive).await;
    let held = refusal(&fleet.ordinary, &alive).await;
    let hint = timeout(Duration::from_millis(1), fleet.ordinary.wait(&alive, &held)).await;
    assert!(hint.is_err(), "the waiter polls without a pause");
    sleep(Contention::ENTRY_TTL).await;
    grant(&fleet.ordinary, &alive).await;
    assert_eq!(fleet.record().get("queue"), None);
}

#[tokio::test(start_paused = true)]
async fn copy_causes_no_further_copies() {
    let fleet = Fleet::new().await;
    hold(&fleet.ordinary).await;
    let original = waiter();
    refusal(&fleet.restricted, &original).await;
    refusal(&fleet.ordinary, &waiter()).await;
    release(&fleet.restricted, &original).await;
    refusal(&fleet.ordinary, &waiter()).await;
    assert_eq!(fleet.record()["queue"]["tickets"].as_array().unwrap().len(), 1);
}
