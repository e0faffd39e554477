//! [`run_schedule`]: one random schedule.

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::Random;
use lock_conformance::contention::Client;
use lock_core::{Attempt, Claim, LockName, Locks};

use crate::stores::Stores;
use crate::world::{Outcome, World};
use crate::{CALL_TIMEOUT, MAX_DELAY, TTL};

const CLIENTS: u64 = 4;
/// Number of acquires of one client.
const ROUNDS: u64 = 6;
/// The time limit of a schedule, in simulated time. Most take a minute.
const MAX_DURATION: Duration = Duration::from_secs(3_600);

/// Runs and checks one schedule in paused time. Everything random comes from `seed`.
pub(crate) fn run_schedule(stores: fn(u64) -> Stores, seed: u64) -> Outcome {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let run = async { tokio::time::timeout(MAX_DURATION, schedule(stores(seed), seed)).await };
    let ended = Random::new(!seed).supply(|| runtime.block_on(run));
    ended.unwrap_or_else(|_| panic!("the schedule with seed {seed} did not finish"))
}

async fn schedule(stores: Stores, seed: u64) -> Outcome {
    let world = Arc::new(World::new());
    let mut random = Random::new(seed);
    let mut clients = tokio::task::JoinSet::new();
    let mut held = Vec::new();
    let mut links = Vec::new();
    for _ in 0..CLIENTS {
        let (store, faulty) = stores.open_faulty(&mut random).await;
        let locks = Locks::builder_of(store).ttl(TTL).call_timeout(CALL_TIMEOUT).build();
        // Hold another lock throughout, to keep a shared session alive.
        held.push(locks.lock(format!("other/{}", links.len())).acquire().await.ok());
        links.push((faulty, locks.clone()));
        let (world, random) = (world.clone(), Random::new(random.next_u64()));
        let mut client = Client { witness: world, locks, random, names: &["job"], shares: stores.shares, pace: TTL };
        clients.spawn(async move { client.run(ROUNDS).await });
    }
    let monitor = tokio::spawn({
        let world = world.clone();
        async move {
            loop {
                world.assert_within_limit();
                tokio::time::sleep(TTL / 97).await;
            }
        }
    });
    let data_loss = stores.lossy.then(|| tokio::spawn(stores.clone().forget(Random::new(random.next_u64()))));
    while let Some(done) = clients.join_next().await {
        done.unwrap();
    }
    if let Some(data_loss) = data_loss {
        data_loss.abort();
    }
    links.iter().flat_map(|(faulty, _)| faulty).for_each(|link| link.heal());
    // Calls in flight are applied by then, and their leases must be gone one TTL later.
    tokio::time::sleep(MAX_DELAY + TTL + TTL / 20).await;
    let store = stores.open_plain().await;
    for share in stores.shares {
        let claim = Claim::new(LockName::new("job").unwrap(), TTL).with_share(*share);
        let attempt = store.request(&claim).await.unwrap();
        assert!(matches!(attempt, Attempt::Granted(_)), "something was left behind for {share}: {attempt:?}");
        store.release(&claim, Duration::ZERO).await.unwrap();
    }
    monitor.abort();
    assert!(!monitor.await.is_err_and(|error| error.is_panic()), "too many guards were valid at once");
    world.check()
}
