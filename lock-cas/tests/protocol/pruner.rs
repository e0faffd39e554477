//! New names prune old ones.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use lock_cas::{CasStore, PRUNING_PAGE_RECORDS};
use lock_conformance::steps::{grant, name};
use lock_core::{Claim, Clock, Error, ErrorKind, FencingToken, LockStore, Locks, RunStore as _, Space};
use tokio::time::{Instant, sleep};
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, Event, Level, Metadata, Subscriber};

use crate::memory::Memory;
use crate::protocol::{LONG, refusal};

const IDLE: Duration = Duration::from_secs(60);
const ROUND_TRIP: Duration = Duration::from_millis(20);
/// The hashes of these names trigger a step.
const TRIGGERS: [&str; 2] = ["payroll", "quiet"];

async fn open(memory: &Memory, prune_after: Duration) -> CasStore<Memory> {
    let mut config = memory.config();
    config.prune_after = prune_after;
    CasStore::open(memory.at_distance(ROUND_TRIP), config, &Clock::system()).await.unwrap()
}

async fn cycle(store: &CasStore<Memory>, text: &str, hold: Duration) -> FencingToken {
    let claim = Claim::new(name(text), LONG);
    let token = grant(store, &claim).await;
    store.release(&claim, hold).await.unwrap();
    token
}

async fn use_names(store: &CasStore<Memory>, prefix: &str, numbers: Range<usize>) {
    for number in numbers {
        cycle(store, &format!("{prefix}-{number}"), Duration::ZERO).await;
    }
    store.close().await;
}

async fn trigger(store: &CasStore<Memory>, index: usize) {
    cycle(store, TRIGGERS[index], Duration::ZERO).await;
    store.close().await;
}

/// Returns a server on which this many names `old-N` have been unused for long enough.
async fn with_old_names(count: usize) -> Memory {
    let memory = Memory::new(true);
    use_names(&open(&memory, Duration::ZERO).await, "old", 0..count).await;
    sleep(2 * IDLE).await;
    memory
}

fn count(memory: &Memory, part: &str) -> usize {
    memory.state().records.keys().filter(|key| key.contains(part)).count()
}

#[tokio::test(start_paused = true)]
async fn only_unused_names_go_and_their_tokens_keep_rising() {
    let memory = Memory::new(true);
    let store = open(&memory, IDLE).await;
    let before = cycle(&store, "free", Duration::ZERO).await;
    cycle(&store, "ended-hold", IDLE / 2).await;
    cycle(&store, "running-hold", LONG).await;
    grant(&store, &Claim::new(name("held"), LONG)).await;
    assert!(store.replace_runs(&name("job"), None, None, Some("{}")).await.unwrap());
    sleep(2 * IDLE).await;
    cycle(&store, "recent", Duration::ZERO).await;

    trigger(&store, 0).await;
    let mut kept: Vec<_> = memory.state().records.keys().cloned().collect();
    kept.retain(|key| !key.starts_with("lh-"));
    assert_eq!(kept, ["held", "job", TRIGGERS[0], "recent", "running-hold"]);
    assert!(cycle(&store, "free", Duration::ZERO).await > before);
}

#[tokio::test(start_paused = true)]
async fn zero_turns_pruning_off() {
    let memory = with_old_names(10).await;
    trigger(&open(&memory, Duration::ZERO).await, 0).await;
    assert_eq!(count(&memory, "old-"), 10);
}

#[tokio::test(start_paused = true)]
async fn step_is_bounded_and_delays_no_lock() {
    let memory = with_old_names(3 * PRUNING_PAGE_RECORDS).await;
    let store = open(&memory, IDLE).await;
    let mut durations = Vec::new();
    for text in ["ordinary", TRIGGERS[0]] {
        let started = Instant::now();
        cycle(&store, text, Duration::ZERO).await;
        durations.push(started.elapsed());
        store.close().await;
    }
    assert_eq!(durations[0], durations[1]);
    // The page also has the probe and the realm.
    assert_eq!(count(&memory, "old-"), 2 * PRUNING_PAGE_RECORDS + 2);

    // A name that has a record is not new.
    trigger(&store, 0).await;
    assert_eq!(count(&memory, "old-"), 2 * PRUNING_PAGE_RECORDS + 2);
}

#[tokio::test(start_paused = true)]
async fn step_keeps_the_backends_limit_on_concurrent_calls() {
    let memory = with_old_names(PRUNING_PAGE_RECORDS).await;
    let mut config = memory.config();
    config.prune_after = IDLE;
    config.pruning_concurrency = 4;
    let store = CasStore::open(memory.at_distance(ROUND_TRIP), config, &Clock::system()).await.unwrap();
    cycle(&store, TRIGGERS[0], Duration::ZERO).await;

    let calls = || {
        let state = memory.state();
        state.reads + state.deletions
    };
    for _ in 0..20 {
        let before = calls();
        sleep(ROUND_TRIP).await;
        assert!(calls() - before <= 2 * 4, "{} calls in one round trip", calls() - before);
    }
    assert!(count(&memory, "old-") < PRUNING_PAGE_RECORDS);
}

#[tokio::test(start_paused = true)]
async fn commands_that_take_one_name_each_get_past_job_records() {
    let memory = with_old_names(150).await;
    let store = open(&memory, Duration::ZERO).await;
    for number in 0..3 * PRUNING_PAGE_RECORDS {
        assert!(store.replace_runs(&name(&format!("job-{number}")), None, None, Some("{}")).await.unwrap());
    }

    for number in 0..150 {
        let locks = Locks::new(open(&memory, IDLE).await);
        locks.lock(format!("young-{number}")).run(async |_| ()).await.unwrap();
        locks.close().await;
        // The process exits, so none of its later calls arrive.
        let calls = memory.state().deletions;
        sleep(10 * ROUND_TRIP).await;
        assert_eq!(memory.state().deletions, calls);
    }
    assert_eq!(count(&memory, "old-"), 0);
    assert_eq!(count(&memory, "job-"), 3 * PRUNING_PAGE_RECORDS);
}

#[tokio::test(start_paused = true)]
async fn store_stays_bounded_under_concurrent_callers() {
    const PRUNE_AFTER: Duration = Duration::from_secs(2);
    const CALLERS: usize = 16;
    const NAMES_PER_CALLER: usize = 250;
    let memory = Memory::new(true);
    let store = &open(&memory, PRUNE_AFTER).await;
    let started = Instant::now();
    let take_names = |caller| async move {
        for number in 0..NAMES_PER_CALLER {
            cycle(store, &format!("order/{number}/{caller}"), Duration::ZERO).await;
        }
    };
    join_all((0..CALLERS).map(take_names)).await;

    let rate = (CALLERS * NAMES_PER_CALLER) as f64 / started.elapsed().as_secs_f64();
    let recent = (rate * PRUNE_AFTER.as_secs_f64()) as usize;
    let kept = count(&memory, "order");
    assert!(kept < 2 * recent, "{kept} names are stored, of which {recent} are recent");
}

#[tokio::test(start_paused = true)]
async fn spent_ticket_does_not_outlive_its_name() {
    let memory = Memory::new(true);
    let store = open(&memory, IDLE).await;
    let holder = Claim::new(name("a"), LONG);
    let waiter = Claim::queueing(name("a"), LONG);
    grant(&store, &holder).await;
    refusal(&store, &waiter).await;
    assert_eq!(store.waiters(&name("a"), Space::Locks).await.unwrap().len(), 1);
    store.release(&holder, Duration::ZERO).await.unwrap();
    grant(&store, &waiter).await;
    store.release(&waiter, Duration::ZERO).await.unwrap();
    // These put the queue on a later page.
    use_names(&open(&memory, Duration::ZERO).await, "b", 0..PRUNING_PAGE_RECORDS).await;
    sleep(2 * IDLE).await;

    trigger(&store, 0).await;
    assert!(!memory.state().records.contains_key("a"));
    grant(&open(&memory, IDLE).await, &Claim::new(name("a"), LONG)).await;
}

#[tokio::test(start_paused = true)]
async fn damaged_record_stays_and_stops_nothing() {
    let memory = with_old_names(150).await;
    memory.state().apply("damaged", None, "junk").unwrap();
    let store = open(&memory, IDLE).await;
    trigger(&store, 0).await;
    trigger(&store, 1).await;
    assert_eq!((count(&memory, "old-"), count(&memory, "damaged")), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn deletions_do_not_depend_on_writing_the_position() {
    let memory = with_old_names(150).await;
    let store = open(&memory, IDLE).await;
    memory.state().denied_key = Some("lh-prune");
    trigger(&store, 0).await;
    assert!(count(&memory, "old-") < 150);
}

#[tokio::test(start_paused = true)]
async fn missing_privilege_gives_one_warning_and_ends_the_attempts() {
    let warnings = Arc::new(Warnings::default());
    // With only one subscriber in the process, `tracing` disables an event that another test's thread reaches first.
    let _second = Dispatch::new(NoSubscriber::new());
    let _default = tracing::subscriber::set_default(warnings.clone());
    let memory = with_old_names(150).await;
    memory.state().denies_deletions = true;
    let store = open(&memory, IDLE).await;
    trigger(&store, 0).await;
    let attempts = memory.state().deletions;
    assert!((1..=16).contains(&attempts), "{attempts}");

    use_names(&store, "young", 0..100).await;
    assert_eq!(memory.state().deletions, attempts);
    assert_eq!(warnings.0.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn pruning_resumes_after_the_server_has_refused_everybody() {
    let memory = with_old_names(10).await;
    let store = open(&memory, IDLE).await;
    let outage = async {
        // After the request's reads of the name and the realm, and before the step's first call arrives.
        sleep(ROUND_TRIP * 9 / 4).await;
        let denial = Error::refused(ErrorKind::Denied, "starting");
        memory.state().outage = Some((denial, Instant::now() + 5 * ROUND_TRIP));
    };
    tokio::join!(trigger(&store, 0), outage);
    assert_eq!(count(&memory, "old-"), 10);

    trigger(&store, 1).await;
    assert_eq!(count(&memory, "old-"), 0);
}

/// Counts warnings.
#[derive(Default)]
struct Warnings(AtomicUsize);

impl Subscriber for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() == Level::WARN
    }

    fn event(&self, _: &Event<'_>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
