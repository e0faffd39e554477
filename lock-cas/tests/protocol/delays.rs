//! A process that waits for a writer with priority, or for its turn at the queue record, still makes progress. Time is
//! simulated, and the settings are the defaults.

use std::time::Duration;

use lock_cas::{CasConfig, CasStore};
use lock_conformance::steps::{grant, name};
use lock_core::{Claim, Clock, ErrorKind, LockStore, Locks, RunStore, Space};
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until};

use crate::memory::{Memory, WriteFault};
use crate::protocol::{LONG, claim, open_at, refusal};

const NEAR: Duration = Duration::from_millis(6);

async fn locks(memory: &Memory) -> Locks {
    Locks::new(CasStore::open(memory.at_distance(NEAR), CasConfig::new("test"), &Clock::system()).await.unwrap())
}

/// Returns a server on which the name has been held and waited for, so that both of its records exist.
async fn used_server() -> Memory {
    let memory = Memory::new(true);
    let lock = locks(&memory).await.lock("job");
    let guard = lock.clone().acquire().await.unwrap();
    lock.wait(Duration::from_millis(100)).acquire().await.unwrap_err();
    sleep(Duration::from_millis(100)).await;
    guard.release().await.unwrap();
    memory
}

/// Adds the request of a distant writer that never makes its write.
fn request_priority(memory: &Memory, key: &str, beat: u64) {
    let record = json!({ "leasehold": 1, "write": beat, "requests": [{ "beat": beat, "ttl_ms": 3000 }] });
    let key = format!("lh-priority.{key}");
    let mut state = memory.state();
    let version = state.records.get(&key).map(|record| record.0);
    state.apply(&key, version, &record.to_string()).unwrap();
}

#[tokio::test(start_paused = true)]
async fn grant_that_waits_for_priority_keeps_most_of_its_validity() {
    for ttl in [1, 2, 4].map(Duration::from_secs) {
        let memory = used_server().await;
        request_priority(&memory, "job", 1);
        let lock = locks(&memory).await.lock("job").ttl(ttl);
        let started = Instant::now();
        let guard = lock.try_acquire().await.unwrap().unwrap();
        assert!(started.elapsed() > ttl / 8, "a grant of {ttl:?} waited for only {:?}", started.elapsed());
        assert!(guard.remaining() > ttl / 2, "{:?} of {ttl:?} are left", guard.remaining());
    }
}

#[tokio::test(start_paused = true)]
async fn release_that_frees_the_name_does_not_wait_for_priority() {
    let memory = used_server().await;
    request_priority(&memory, "job", 1);
    let guard = locks(&memory).await.lock("job").ttl(Duration::from_secs(2)).acquire().await.unwrap();
    let started = Instant::now();
    guard.release().await.unwrap();
    assert!(started.elapsed() < NEAR * 4, "the release took {:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn holder_records_its_run_without_waiting_for_priority() {
    let memory = used_server().await;
    let store = CasStore::open(memory.at_distance(NEAR), CasConfig::new("test"), &Clock::system()).await.unwrap();
    // The grant reads the request, and waits for only a part of it.
    request_priority(&memory, "job", 1);
    let holder = Claim::new(name("job"), Duration::from_secs(2));
    grant(&store, &holder).await;
    let started = Instant::now();
    assert!(store.replace_runs(&name("job"), Some(&holder), None, Some("runs")).await.unwrap());
    assert!(started.elapsed() < NEAR * 4, "the write took {:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn waiter_whose_ticket_is_delayed_takes_a_free_name() {
    let memory = used_server().await;
    request_priority(&memory, "lh-queue.job", 1);
    let guard = locks(&memory).await.lock("job").acquire().await.unwrap();
    let waiter = tokio::spawn(locks(&memory).await.lock("job").acquire());
    sleep(Duration::from_millis(100)).await;
    guard.release().await.unwrap();
    let released = Instant::now();
    let _guard = waiter.await.unwrap().unwrap();
    assert!(released.elapsed() < Duration::from_millis(1500), "the name was free for {:?}", released.elapsed());
}

#[tokio::test(start_paused = true)]
async fn steady_requests_for_priority_do_not_keep_a_waiter_out_of_the_queue() {
    let memory = used_server().await;
    request_priority(&memory, "lh-queue.job", 1);
    let holder = locks(&memory).await;
    let _guard = holder.lock("job").acquire().await.unwrap();
    let _waiter = tokio::spawn(locks(&memory).await.lock("job").acquire());
    for beat in 2..10 {
        sleep(Duration::from_millis(500)).await;
        request_priority(&memory, "lh-queue.job", beat);
    }
    assert_eq!(holder.waiters_in(Space::Locks, "job").await.unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn write_that_conflicts_with_its_own_copy_delays_nobody_afterwards() {
    use WriteFault::{AppliedWithError, Duplicated, Spared};
    // The first fault hits the grant, and the second the request for priority, if one is made.
    for faults in [[AppliedWithError, Spared], [Duplicated, Spared], [Duplicated, Duplicated]] {
        let memory = Memory::new(false);
        let distant = open_at(&memory, Duration::from_millis(300), false).await;
        let holder = claim();
        let waiter = Claim::queueing(name("job"), LONG);
        grant(&distant, &holder).await;
        distant.request(&waiter).await.unwrap();
        distant.release(&holder, Duration::ZERO).await.unwrap();
        memory.state().planned_faults.extend(faults);
        grant(&distant, &waiter).await;
        distant.release(&waiter, Duration::ZERO).await.unwrap();

        let lock = locks(&memory).await.lock("job");
        let started = Instant::now();
        let _guard = lock.try_acquire().await.unwrap().unwrap();
        assert!(started.elapsed() < NEAR * 6, "after {faults:?}, a try took {:?}", started.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn withdrawal_lists_its_ticket_on_a_free_name_unless_another_writer_has_priority() {
    for has_priority in [false, true] {
        let memory = used_server().await;
        let store = open_at(&memory, NEAR, false).await;
        let holder = claim();
        let first = Claim::queueing(name("job"), LONG);
        grant(&store, &holder).await;
        refusal(&store, &first).await;
        store.release(&holder, Duration::ZERO).await.unwrap();
        if has_priority {
            request_priority(&memory, "job", 1);
        }

        let neighbour = open_at(&memory, NEAR, false).await;
        let impatient = Claim::queueing(name("job"), LONG);
        refusal(&neighbour, &impatient).await;
        // This poll also reads the requests for priority.
        refusal(&neighbour, &impatient).await;
        let version = memory.state().records["job"].0;
        // The write of the queue record gets no reply.
        memory.state().planned_faults.push_back(WriteFault::Silent);
        let _release = tokio::spawn(async move { neighbour.release(&impatient, Duration::ZERO).await });
        sleep(NEAR * 6).await;
        assert_eq!(memory.state().records["job"].0 == version, has_priority);
    }
}

#[tokio::test(start_paused = true)]
async fn prompt_withdrawal_writes_the_holders_record_only_for_the_first_ticket() {
    for position in [0, 1] {
        let memory = used_server().await;
        let store = open_at(&memory, NEAR, false).await;
        let neighbour = open_at(&memory, NEAR, false).await;
        let holder = claim();
        let waiters = [Claim::queueing(name("job"), LONG), Claim::queueing(name("job"), LONG)];
        grant(&store, &holder).await;
        for waiter in &waiters {
            refusal(&neighbour, waiter).await;
        }
        store.release(&holder, Duration::ZERO).await.unwrap();
        // This poll sees that the name is free.
        refusal(&neighbour, &waiters[1]).await;

        let version = memory.state().records["job"].0;
        neighbour.release(&waiters[position], Duration::ZERO).await.unwrap();
        let is_written = memory.state().records["job"].0 != version;
        assert_eq!(is_written, position == 0, "at position {position}");
    }
}

#[tokio::test(start_paused = true)]
async fn withdrawal_without_a_ticket_leaves_the_queue_to_a_writer_with_priority() {
    let memory = used_server().await;
    let store = open_at(&memory, NEAR, false).await;
    let holder = claim();
    let [first, second, newcomer] = [(); 3].map(|()| Claim::queueing(name("job"), LONG));
    grant(&store, &holder).await;
    refusal(&store, &first).await;
    refusal(&store, &second).await;
    store.release(&holder, Duration::ZERO).await.unwrap();
    // Its spent ticket stays in the queue record.
    grant(&store, &first).await;
    request_priority(&memory, "lh-queue.job", 1);

    let version = memory.state().records["lh-queue.job"].0;
    let neighbour = open_at(&memory, NEAR, false).await;
    refusal(&neighbour, &newcomer).await;
    neighbour.release(&newcomer, Duration::ZERO).await.unwrap();
    assert_eq!(memory.state().records["lh-queue.job"].0, version);
}

#[tokio::test(start_paused = true)]
async fn newcomer_joins_with_the_withdrawal_that_uses_its_priority() {
    let far_trip = Duration::from_millis(300);
    let memory = used_server().await;
    let near = open_at(&memory, Duration::ZERO, false).await;
    let far = open_at(&memory, far_trip, false).await;
    let [leaving, newcomer] = [(); 2].map(|()| Claim::queueing(name("job"), LONG));
    let nearby = [(); 11].map(|()| Claim::queueing(name("job"), LONG));
    grant(&near, &claim()).await;
    refusal(&far, &leaving).await;
    for waiter in &nearby {
        refusal(&near, waiter).await;
    }

    let withdrawals = async {
        // They beat the newcomer's first write, and its second one, which has priority.
        for waiter in &nearby {
            sleep(far_trip / 2).await;
            near.release(waiter, Duration::ZERO).await.unwrap();
        }
        far.release(&leaving, Duration::ZERO).await.unwrap();
    };
    tokio::join!(refusal(&far, &newcomer), withdrawals);
    let waiters = near.waiters(&name("job"), Space::Locks).await.unwrap();
    let holders: Vec<_> = waiters.iter().map(|by| by.holder).collect();
    assert_eq!(holders, [Some(newcomer.holder())]);
}

#[tokio::test(start_paused = true)]
async fn unanswered_ticket_is_reported_as_a_timeout() {
    let memory = used_server().await;
    let _holder = locks(&memory).await.lock("job").ttl(LONG).acquire().await.unwrap();
    let waiter = locks(&memory).await.lock("job").wait(Duration::from_secs(3));
    memory.state().planned_faults.extend([WriteFault::Silent; 32]);
    let error = waiter.acquire().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::TimedOut, "{error}");
}

#[tokio::test(start_paused = true)]
async fn ticket_is_written_after_its_request_has_stopped_waiting_for_it() {
    let far_trip = Duration::from_millis(500);
    let memory = used_server().await;
    let near = open_at(&memory, Duration::ZERO, false).await;
    let mut config = CasConfig::new("test");
    config.response_timeout = 4 * far_trip;
    let far = CasStore::open(memory.at_distance(far_trip), config, &Clock::system()).await.unwrap();
    let [nearby, newcomer] = [(); 2].map(|()| Claim::queueing(name("job"), LONG));
    grant(&near, &claim()).await;

    let overtake = async {
        sleep(far_trip).await;
        refusal(&near, &nearby).await;
    };
    tokio::join!(refusal(&far, &newcomer), overtake);
    sleep(far_trip * 4).await;
    let waiters = near.waiters(&name("job"), Space::Locks).await.unwrap();
    assert!(waiters.iter().any(|by| by.holder == Some(newcomer.holder())), "{waiters:?}");
    far.release(&newcomer, Duration::ZERO).await.unwrap();
    assert_eq!(near.waiters(&name("job"), Space::Locks).await.unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn permit_survives_a_lost_renewal_that_another_holder_overtakes() {
    let ttl = Duration::from_secs(3);
    let memory = Memory::new(true);
    let other = locks(&memory).await.semaphore("job", 2).acquire().await.unwrap();
    let distant = Locks::new(open_at(&memory, Duration::from_millis(200), false).await);
    let started = Instant::now();
    let permit = distant.semaphore("job", 2).ttl(ttl).acquire().await.unwrap();
    memory.state().planned_faults.push_back(WriteFault::Silent);
    sleep_until(started + ttl * 2 / 3).await;
    assert!(memory.state().planned_faults.is_empty(), "the renewal has not been sent");
    other.release().await.unwrap();
    sleep(ttl).await;
    permit.release().await.unwrap();
}
