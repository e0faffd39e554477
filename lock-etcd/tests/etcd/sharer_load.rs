//! Locks, readers, writers and permits of several processes, and Go's mutex, all at once.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use lock_core::{FencingToken, Locks, Result, Space, Validity};
use lock_testkit::{Etcd, eventually};
use tokio::task::JoinSet;

use crate::fixture::{locks, secs, shared_server, unique_name};
use crate::go::GoMutex;

const PROCESSES: usize = 4;
const TASKS_PER_PROCESS: usize = 4;
const ROUNDS: u32 = 25;
const MUTEX: u32 = 1;

/// The leases of all holders, timed on one clock.
#[derive(Default)]
struct Observed {
    /// The limits of the current holders, by space and index.
    holding: HashMap<(Space, usize), u32>,
    leases: Vec<ObservedLease>,
    most: HashMap<Space, usize>,
}

#[derive(Clone, Copy)]
struct ObservedLease {
    space: Space,
    limit: u32,
    token: u64,
    invoked: Instant,
    returned: Instant,
}

impl Observed {
    /// Records a holder, and checks that the number of holders does not exceed the smallest limit among them.
    fn enter(&mut self, lease: ObservedLease) -> usize {
        let number = self.leases.len();
        self.leases.push(lease);
        self.holding.insert((lease.space, number), lease.limit);
        let limits = self.holding.iter().filter(|((space, _), _)| *space == lease.space).map(|(_, limit)| *limit);
        let (count, least) = limits.fold((0, u32::MAX), |(count, least), limit| (count + 1, least.min(limit)));
        assert!(count <= least as usize, "{count} holders exceed the limit of {least}");
        let most = self.most.entry(lease.space).or_default();
        *most = count.max(*most);
        number
    }

    fn leave(&mut self, space: Space, number: usize) {
        self.holding.remove(&(space, number));
    }

    /// Of two leases that exclude each other, the later has the greater token.
    fn check_tokens(&self) {
        for (at, one) in self.leases.iter().enumerate() {
            for other in &self.leases[at + 1..] {
                if one.space != other.space || one.limit.min(other.limit) > 1 {
                    continue;
                }
                assert_ne!(one.token, other.token);
                let is_ordered = |a: &ObservedLease, b: &ObservedLease| a.returned >= b.invoked || a.token < b.token;
                assert!(
                    is_ordered(one, other) && is_ordered(other, one),
                    "tokens {} and {} are out of order",
                    one.token,
                    other.token
                );
            }
        }
    }
}

/// Holds the lease for a moment, during which the guard must stay valid.
async fn hold(
    observed: &Mutex<Observed>,
    (space, limit, invoked): (Space, u32, Instant),
    token: Option<&FencingToken>,
    validity: &Validity,
) {
    let lease =
        ObservedLease { space, limit, token: token.expect("a token").number(), invoked, returned: Instant::now() };
    let number = observed.lock().unwrap().enter(lease);
    tokio::time::sleep(Duration::from_millis(u64::from(lease.token as u8 % 8))).await;
    assert!(validity.is_valid(), "{:?}", validity.check());
    observed.lock().unwrap().leave(space, number);
}

async fn acquire_and_release(locks: &Locks, name: &str, kind: u32, observed: &Mutex<Observed>) -> Result<()> {
    let began = Instant::now();
    let (lock, permits) = (locks.rw_lock(name), 2 + kind % 2);
    match kind {
        0 => {
            let Ok(guard) = tokio::time::timeout(Duration::from_millis(3), locks.lock(name).acquire()).await else {
                // It was dropped while it waited.
                return Ok(());
            };
            let guard = guard?;
            hold(observed, (Space::Locks, MUTEX, began), guard.token_if_any(), &guard).await;
            guard.release().await
        }
        1 => {
            let guard = lock.write().await?;
            hold(observed, (Space::Locks, MUTEX, began), guard.token_if_any(), &guard).await;
            // A downgrade keeps the writer's token, which may no longer be the greatest.
            let reader = guard.downgrade().await?;
            match reader.try_upgrade().await? {
                Ok(writer) => {
                    hold(observed, (Space::Locks, MUTEX, began), writer.token_if_any(), &writer).await;
                    writer.release().await
                }
                Err(reader) => reader.release().await,
            }
        }
        2 | 3 => {
            let Some(guard) = lock.try_read().await? else { return Ok(()) };
            hold(observed, (Space::Locks, u32::MAX, began), guard.token_if_any(), &guard).await;
            guard.release().await
        }
        4..=6 => {
            let guard = lock.read().await?;
            hold(observed, (Space::Locks, u32::MAX, began), guard.token_if_any(), &guard).await;
            guard.release().await
        }
        7 | 8 => {
            let Some(guard) = locks.semaphore(name, permits).try_acquire().await? else { return Ok(()) };
            hold(observed, (Space::Permits, permits, began), guard.token_if_any(), &guard).await;
            guard.release().await
        }
        _ => {
            let guard = locks.semaphore(name, permits).acquire().await?;
            hold(observed, (Space::Permits, permits, began), guard.token_if_any(), &guard).await;
            guard.release().await
        }
    }
}

/// Starts the load of several processes. Retryable errors are tolerated, since a member may be killed.
async fn start_load(tasks: &mut JoinSet<()>, endpoints: Vec<String>, name: &str, observed: &Arc<Mutex<Observed>>) {
    for process in 0..PROCESSES {
        let locks = locks(endpoints.clone(), secs(60)).await;
        for task in 0..TASKS_PER_PROCESS {
            let (locks, name, observed) = (locks.clone(), name.to_owned(), observed.clone());
            tasks.spawn(async move {
                for round in 0..ROUNDS {
                    let kind = (round * 7 + (process * TASKS_PER_PROCESS + task) as u32 * 5) % 11;
                    if let Err(error) = acquire_and_release(&locks, &name, kind, &observed).await {
                        assert!(error.is_retryable(), "{error:?}");
                    }
                }
            });
        }
    }
}

async fn finish(mut tasks: JoinSet<()>, observed: &Mutex<Observed>) {
    while let Some(ended) = tasks.join_next().await {
        ended.unwrap();
    }
    let observed = observed.lock().unwrap();
    observed.check_tokens();
    println!("{} leases, at most {:?} at once", observed.leases.len(), observed.most);
    assert!(
        observed.most[&Space::Locks] > 1 && observed.most[&Space::Permits] > 1,
        "no shares were ever held concurrently"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "full tier"]
async fn holder_limits_are_respected_under_load() {
    let (etcd, name) = (shared_server(), unique_name("load"));
    let (observed, mut tasks) = (Arc::new(Mutex::new(Observed::default())), JoinSet::new());
    start_load(&mut tasks, etcd.endpoints(), name.as_str(), &observed).await;
    let go_observed = observed.clone();
    tasks.spawn_blocking(move || {
        let mut go = GoMutex::start(shared_server(), name.as_str(), ROUNDS);
        for _ in 0..ROUNDS {
            let invoked = Instant::now();
            let token = go.granted();
            let lease = ObservedLease { space: Space::Locks, limit: MUTEX, token, invoked, returned: Instant::now() };
            let number = go_observed.lock().unwrap().enter(lease);
            std::thread::sleep(Duration::from_millis(2));
            go_observed.lock().unwrap().leave(Space::Locks, number);
            go.unlock();
        }
        go.finish();
    });
    finish(tasks, &observed).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "full tier"]
async fn holder_limits_are_respected_while_leaders_are_killed() {
    let mut etcd = Etcd::start(3);
    let (observed, mut tasks) = (Arc::new(Mutex::new(Observed::default())), JoinSet::new());
    start_load(&mut tasks, etcd.endpoints(), "job", &observed).await;
    for leases in [40, 120] {
        eventually("some leases", async || observed.lock().unwrap().leases.len() >= leases).await;
        let leader = etcd.leader();
        etcd.member_mut(leader).kill();
        etcd.leader_other_than(leader);
        etcd.start_all();
    }
    finish(tasks, &observed).await;
}
