//! Tracing events and spans. This is a separate test binary because `tracing` caches disabled events for the whole
//! process.

use std::collections::BTreeSet;
use std::io::Write;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::faults::{Call, Disturbance, Faulty};
use lock_core::{BreakMode, Locks, MemoryStore};
use tracing::Level;
use tracing_subscriber::fmt::format::FmtSpan;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Runs `what` in paused time, and returns the log at this level and above.
pub(crate) fn logged(level: Level, what: impl Future<Output = ()>) -> String {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    logged_on_this_thread(level, || runtime.block_on(what))
}

fn logged_on_this_thread(level: Level, what: impl FnOnce()) -> String {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(level)
        .with_span_events(FmtSpan::CLOSE)
        .with_ansi(false)
        .with_writer(move || writer.clone())
        .finish();
    // With only one subscriber in the process, `tracing` disables an event that another test's thread reaches first.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    tracing::subscriber::with_default(subscriber, what);
    String::from_utf8(log.0.lock().unwrap().clone()).unwrap()
}

#[test]
fn outage_logs_few_lines_for_many_locks() {
    const LOCKS: usize = 1000;
    let log = logged(Level::INFO, async {
        let store = Faulty::new(Arc::new(MemoryStore::new()));
        let locks = Locks::builder_of(store.clone()).ttl(Duration::from_secs(120)).build();
        let mut guards = Vec::new();
        for number in 0..LOCKS {
            guards.push(locks.lock(format!("job-{number}")).acquire().await.unwrap());
        }
        for call in [Call::Request, Call::Renew] {
            store.always(call, Disturbance::Fail);
        }
        for number in 0..LOCKS / 10 {
            let lock = locks.lock(format!("other-{number}"));
            tokio::spawn(async move { lock.acquire().await.map(drop) });
        }
        tokio::time::sleep(Duration::from_secs(70)).await;
        store.heal();
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert!(guards.iter().all(|guard| guard.is_valid()));
        drop(guards);
        locks.close().await;
    });
    let lines = log.lines().count();
    assert!(lines <= 10, "{lines} lines, which begin with:\n{log:.2000}");
    assert!(log.matches("the store does not answer").count() >= 6, "one each ten seconds:\n{log}");
    assert_eq!(log.matches("the store answers again").count(), 1, "{log}");
}

#[test]
fn renewal_racing_a_release_logs_no_warning() {
    for disturbance in [Disturbance::Delay(SECOND), Disturbance::Hang] {
        let log = logged(Level::WARN, async {
            let store = Faulty::new(Arc::new(MemoryStore::new()));
            let locks = Locks::builder_of(store.clone()).ttl(30 * SECOND).build();
            let guard = locks.lock("job").acquire().await.unwrap();
            store.always(Call::Renew, disturbance);
            while store.calls(Call::Renew) == 0 {
                tokio::time::sleep(SECOND / 10).await;
            }
            guard.release().await.unwrap();
            tokio::time::sleep(60 * SECOND).await;
        });
        assert_eq!(log, "");
    }
}

/// One lease that has a waiter, is renewed, broken and lost, and one that is released.
async fn lease_lifecycle() {
    let locks = Locks::new(MemoryStore::new());
    let guard = locks.lock("report").ttl(9 * SECOND).acquire().await.unwrap();
    assert!(locks.lock("report").wait(Duration::ZERO).acquire().await.is_err());
    guard.while_held(tokio::time::sleep(10 * SECOND)).await.unwrap();
    let seen = locks.inspect("report").await.unwrap().pop().unwrap();
    locks.break_lock("report", &seen, BreakMode::Now).await.unwrap();
    guard.while_held(std::future::pending::<()>()).await.unwrap_err();
    drop(guard);
    locks.lock("report").class("nightly").acquire().await.unwrap().release().await.unwrap();
    drop(locks.lock("report").acquire().await.unwrap());
    locks.close().await;
}

#[test]
fn every_lease_event_names_the_lock() {
    let log = logged(Level::TRACE, lease_lifecycle());
    for event in [
        "acquired name=report",
        "waiting name=report",
        "contended name=report",
        "renewed held=1",
        "broken name=report",
        "lost name=report",
        "released name=report",
    ] {
        assert!(log.contains(event), "no event {event:?} in\n{log}");
    }
    assert_eq!(log.matches("lost name=report").count(), 1, "a loss is logged once\n{log}");
}

#[test]
fn spans_have_the_documented_attributes() {
    let log = logged(Level::TRACE, lease_lifecycle());
    let spans: Vec<_> = log.lines().filter(|line| line.contains(": close")).collect();
    for [span, attribute] in [
        ["acquire{", "leasehold.store=\"memory\" leasehold.lock.name=report leasehold.lock.class=\"nightly\""],
        ["acquire{", "leasehold.lock.ttl=9.0 leasehold.holder="],
        ["acquire{", "leasehold.token=1"],
        ["acquire{", "error.type=Contended otel.status_code=\"ERROR\""],
        ["while_held{", "leasehold.lock.name=report leasehold.holder="],
        ["while_held{", "error.type=NotHeld otel.status_code=\"ERROR\""],
        ["release{", "otel.kind=\"client\" leasehold.store=\"memory\" leasehold.lock.name=report"],
        ["withdraw{", "leasehold.lock.name=report"],
        ["renew{", "leasehold.sessions=1"],
    ] {
        assert!(
            spans.iter().any(|line| line.contains(span) && line.contains(attribute)),
            "no span {span} with {attribute:?} in\n{log}"
        );
    }
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/metrics.md")).unwrap();
    let words = spans.iter().flat_map(|line| line.split([' ', '{', '='])).filter(|word| word.starts_with("leasehold."));
    for attribute in words.collect::<BTreeSet<_>>() {
        assert!(page.contains(&format!("`{attribute}`")), "the page has no {attribute}");
    }
}

#[cfg(feature = "test-util")]
#[test]
fn stretched_hold_is_warned_about_once() {
    use lock_core::{Guarantees, LeaseLimits, Offers};

    for (limits, warnings) in [(LeaseLimits::NONE, 0), (LeaseLimits::NONE.stretches_hold(), 1)] {
        let log = logged(Level::WARN, async {
            let like = Guarantees::NONE.offers(Offers::ALL).limits(limits);
            let locks = lock_core::testing::TestStore::like(like).builder().build();
            for name in ["a", "b"] {
                locks.lock(name).hold_at_least(SECOND).run(async |_| ()).await.unwrap();
            }
        });
        assert_eq!(log.matches("longer than hold_at_least").count(), warnings, "{log}");
    }
}

#[test]
fn scheduled_start_reports_that_it_cannot_record_its_run() {
    let log = logged(Level::DEBUG, async {
        let store = Faulty::new(Arc::new(MemoryStore::new()));
        let locks = Locks::builder_of(store.clone()).ttl(5 * SECOND).build();
        store.always(Call::ReplaceRuns, Disturbance::Fail);
        let job = locks.lock("job").on_schedule("100y".parse().unwrap());
        assert!(tokio::time::timeout(30 * SECOND, job.start()).await.is_err(), "the start stopped retrying");
    });
    assert!(log.contains("is_lasting=true"), "{log}");
}

fn nested_warnings(what: impl AsyncFnOnce(Locks)) -> usize {
    let log = logged(Level::WARN, async { what(Locks::builder(MemoryStore::new()).wait(100 * SECOND).build()).await });
    log.lines().filter(|line| line.contains("re-enter it with reentrant()") && line.contains("order/7")).count()
}

#[test]
fn nested_acquire_warns_once_in_every_form() {
    const NAME: &str = "order/7";
    let nested = async |locks: Locks| drop(locks.lock(NAME).wait(SECOND).acquire().await.unwrap_err());
    let counts = [
        nested_warnings(async |locks| locks.lock(NAME).run_owned(|_| nested(locks)).await.unwrap()),
        nested_warnings(async |locks| locks.lock(NAME).run_to_completion(move |_| nested(locks)).await.unwrap()),
        nested_warnings(async |locks| locks.all(["a", NAME]).run_owned(|_| nested(locks)).await.unwrap()),
        nested_warnings(async |locks| locks.election(NAME).lead("me", |_| nested(locks.clone())).await.unwrap()),
        nested_warnings(async |locks| {
            let _guard = locks.lock(NAME).acquire().await.unwrap();
            locks.lock(NAME).acquire().await.unwrap_err();
        }),
        nested_warnings(async |locks| {
            let semaphore = locks.semaphore(NAME, 1);
            semaphore.run(async |_| semaphore.acquire().await.unwrap_err()).await.unwrap();
        }),
        nested_warnings(async |locks| {
            let rw_lock = locks.rw_lock(NAME);
            let read_behind_writer = async |_: &_| {
                tokio::spawn(rw_lock.write());
                tokio::time::sleep(SECOND).await;
                rw_lock.clone().wait(SECOND).read().await.unwrap_err()
            };
            rw_lock.run_read(read_behind_writer).await.unwrap();
        }),
    ];
    assert_eq!(counts, [1; 7]);
}

#[test]
#[cfg(feature = "blocking")]
fn nested_blocking_acquire_warns_once() {
    let lock = Locks::new(MemoryStore::new()).blocking().lock("a").wait(SECOND / 10);
    let log = logged_on_this_thread(Level::WARN, || drop(lock.run(|_| lock.acquire().unwrap_err()).unwrap()));
    assert_eq!(log.matches("not reentrant").count(), 1);
}

#[test]
fn callers_side_by_side_in_one_task_do_not_warn() {
    let count = nested_warnings(async |locks| {
        let lock = locks.lock("order/7");
        let run = async || lock.run(async |_| tokio::time::sleep(45 * SECOND).await).await.unwrap();
        tokio::join!(run(), run(), run());
        let hold = async || {
            let _guard = lock.acquire().await.unwrap();
            tokio::time::sleep(20 * SECOND).await;
        };
        tokio::join!(hold(), hold(), hold());
        let rw_lock = locks.rw_lock("order/7");
        rw_lock.run_read(async |_| drop(rw_lock.read().await.unwrap())).await.unwrap();
    });
    assert_eq!(count, 0);
}

#[test]
fn loop_that_hands_out_permits_does_not_warn() {
    let count = nested_warnings(async |locks| {
        for _ in 0..4 {
            let permit = locks.semaphore("order/7", 2).acquire().await.unwrap();
            tokio::spawn(async move { permit.while_held(tokio::time::sleep(45 * SECOND)).await });
        }
    });
    assert_eq!(count, 0);
}

#[tokio::test]
#[cfg(all(feature = "blocking", feature = "test-util"))]
async fn blocking_fenced_write_that_waits_for_its_callers_lock_warns() {
    let locks = lock_core::testing::TestStore::new().locks();
    let inner = locks.blocking().lock("a").ttl(SECOND / 50).wait(SECOND);
    let write = move || logged_on_this_thread(Level::WARN, || drop(inner.acquire().unwrap_err()));
    let guard = locks.lock("a").acquire().await.unwrap();
    let log = lock_core::Fence::in_memory().write_blocking(guard.name(), guard.token(), write).await.unwrap();
    assert_eq!(log.matches("another task cannot re-enter").count(), 1, "{log}");
}

#[test]
fn waiters_are_not_logged_as_lost_holders() {
    let log = logged(Level::DEBUG, async {
        let store = MemoryStore::with_sessions(lock_core::Clock::system());
        let locks = Locks::new(store.clone());
        let guard = locks.lock("account").acquire().await.unwrap();
        for _ in 0..3 {
            tokio::spawn(locks.lock("account").acquire());
        }
        tokio::time::sleep(SECOND).await;
        store.end_sessions();
        guard.lost().await;
    });
    assert_eq!(log.matches("lost name=account").count(), 1, "{log}");
}

#[test]
fn repeating_leader_logs_the_error_of_its_work() {
    let log = logged(Level::WARN, async {
        let leader = Locks::new(MemoryStore::new()).election("outbox").repeat("me", async |_| Err("no database"));
        tokio::time::timeout(SECOND / 2, leader).await.unwrap_err();
    });
    assert!(log.contains("the leader's work failed name=outbox error=no database"), "{log}");
}
