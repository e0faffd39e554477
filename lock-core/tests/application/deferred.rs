//! A handle that was created while its store was unavailable.

use std::future::pending;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::*;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use crate::application::SECOND;

const TTL: Duration = Locks::DEFAULT_TTL;

/// The server of `server:`, which starts as unavailable.
#[derive(Clone)]
struct Server(Arc<State>);

struct State {
    store: MemoryStore,
    failure: Mutex<Option<ErrorKind>>,
    login_time: Mutex<Duration>,
    attempts: AtomicU32,
}

impl Server {
    fn down() -> Server {
        Server(Arc::new(State {
            store: MemoryStore::new(),
            failure: Mutex::new(Some(ErrorKind::Unavailable)),
            login_time: Mutex::default(),
            attempts: AtomicU32::new(0),
        }))
    }

    fn fail_with(&self, failure: Option<ErrorKind>) {
        *self.0.failure.lock().unwrap() = failure;
    }

    fn start(&self) {
        self.fail_with(None);
    }

    fn attempts(&self) -> u32 {
        self.0.attempts.load(SeqCst)
    }

    fn registry(&self) -> Registry {
        Registry::new().with(self.clone()).with(MemoryDriver)
    }

    fn connect(&self) -> Connect {
        self.registry().connect("server:").defer_if_unavailable()
    }

    /// The handle of a process that is already connected.
    fn other_process(&self) -> Locks {
        Locks::new(self.0.store.clone())
    }
}

#[async_trait]
impl Driver for Server {
    fn kind(&self) -> StoreKind {
        StoreKind { schemes: &["server"], ..MemoryDriver.kind() }
    }

    async fn open(&self, _: &StoreUrl, _: &Registry, _: &Clock) -> Result<Arc<dyn LockStore>> {
        self.0.attempts.fetch_add(1, SeqCst);
        let login_time = *self.0.login_time.lock().unwrap();
        sleep(login_time).await;
        match *self.0.failure.lock().unwrap() {
            Some(kind) => Err(Error::refused(kind, "the server says no")),
            None => Ok(Arc::new(self.0.store.clone())),
        }
    }
}

fn kind<T>(result: Result<T>) -> Option<ErrorKind> {
    result.err().map(|error| error.kind())
}

/// Makes the call with this number, on a handle that has made no other. Returns `None` past the last.
async fn call(locks: &Locks, number: usize) -> Option<Result<()>> {
    Some(match number {
        0 => locks.lock("a").try_acquire().await.map(drop),
        1 => locks.semaphore("a", 4).try_acquire().await.map(drop),
        2 => locks.semaphore("a", 4).try_acquire_many(2).await.map(drop),
        3 => locks.semaphore("a", 4).wait(Duration::ZERO).acquire_many(2).await.map(drop),
        4 => locks.any_of(["a", "b"]).wait(SECOND).acquire().await.map(drop),
        5 => locks.all(["a", "b"]).wait(SECOND).acquire().await.map(drop),
        6 => locks.lock("a").detect_abandonment().try_acquire().await.map(drop),
        7 => locks.election("a").try_campaign("me").await.map(drop),
        8 => locks.election("a").observe().await.map(drop),
        9 => locks.election("a").leader().await.map(drop),
        10 => locks.inspect_in(Space::Permits, "a").await.map(drop),
        11 => locks.list(None, 1).await.map(drop),
        12 => locks.waiters_in(Space::Permits, "a").await.map(drop),
        13 => locks.list_all().await.map(drop),
        14 => locks.diagnose().await.map(drop),
        15 => locks.runs("a").await.map(drop),
        16 => locks.jobs().await.map(drop),
        17 => locks.job_health("a", None).await.map(drop),
        18 => locks.prune_runs(SECOND).await.map(drop),
        19 => locks.clear_abandoned("a").await.map(drop),
        20 => locks.lock("a").once_for("id").try_start().await.map(drop),
        21 => locks.new_realm().await.map(drop),
        _ => return None,
    })
}

#[tokio::test(start_paused = true)]
async fn every_call_reports_the_outage_and_connects_once_it_is_over() {
    for number in 0.. {
        let server = Server::down();
        let locks = server.connect().await.unwrap();
        let Some(during_outage) = call(&locks, number).await else { break };
        assert_eq!(kind(during_outage), Some(ErrorKind::Unavailable), "call {number}");
        server.start();
        sleep(SECOND).await;
        assert_eq!(kind(call(&locks, number).await.unwrap()), None, "call {number}");
    }
}

#[tokio::test(start_paused = true)]
async fn handle_promises_nothing_until_it_has_connected_in_the_background() {
    let server = Server::down();
    let locks = server.connect().await.unwrap();
    sleep(10 * TTL).await;
    assert_eq!(locks.guarantees(), Guarantees::NONE);
    assert_eq!(locks.realm().as_str(), "server:unconnected");
    assert_eq!(kind(locks.require(&Guarantees::NONE)), Some(ErrorKind::Unavailable));
    assert_eq!(kind(locks.for_correctness()), Some(ErrorKind::Unavailable));
    assert_eq!(kind(locks.lock("").acquire().await), Some(ErrorKind::InvalidName));

    server.start();
    sleep(TTL).await;
    assert_eq!(locks.guarantees(), server.other_process().guarantees());
    assert_eq!(locks.realm(), server.other_process().realm());
    let attempts = server.attempts();
    let guard = locks.lock("a").acquire().await.unwrap();
    sleep(3 * TTL).await;
    assert!(guard.is_valid() && server.other_process().lock("a").try_acquire().await.unwrap().is_none());
    assert_eq!(server.attempts(), attempts);
}

#[tokio::test(start_paused = true)]
async fn only_an_outage_of_an_efficiency_store_is_deferred() {
    let server = Server::down();
    assert_eq!(kind(server.registry().connect("server:").await), Some(ErrorKind::Unavailable));
    for failure in [ErrorKind::Denied, ErrorKind::InvalidConfig] {
        server.fail_with(Some(failure));
        assert_eq!(kind(server.connect().await), Some(failure));
    }
    server.start();
    assert_eq!(kind(server.connect().for_correctness().await), Some(ErrorKind::InvalidConfig));
}

#[tokio::test(start_paused = true)]
async fn profile_can_defer_and_its_requirements_are_checked_later() {
    let server = Server::down();
    let connect = |keys: &str| {
        let text = format!("[locks.p]\nurl = 'server:'\ndefer-if-unavailable = true\n{keys}");
        let written = toml::to_string(&toml::from_str::<Config>(&text).unwrap()).unwrap();
        toml::from_str::<Config>(&written).unwrap().connect(&server.registry(), "p")
    };
    assert_eq!(kind(connect("purpose = 'correctness'")), Some(ErrorKind::InvalidConfig));
    let locks = connect("require = { records-survive = ['power-loss'] }").unwrap().await.unwrap();
    let waiter = tokio::spawn(locks.lock("a").acquire());
    sleep(SECOND).await;
    server.start();
    assert_eq!(kind(waiter.await.unwrap()), Some(ErrorKind::TooWeak));
    assert_eq!(kind(locks.inspect("a").await), Some(ErrorKind::TooWeak));
    assert_eq!(locks.guarantees(), Guarantees::NONE);
}

#[tokio::test(start_paused = true)]
async fn late_refusal_reaches_callers_until_it_is_repaired() {
    let server = Server::down();
    let locks = server.connect().await.unwrap();
    server.fail_with(Some(ErrorKind::Denied));
    sleep(SECOND).await;
    let started = Instant::now();
    assert_eq!(kind(locks.lock("a").try_acquire().await), Some(ErrorKind::Denied));
    assert_eq!(started.elapsed(), Duration::ZERO);
    assert_eq!(kind(locks.lock("a").acquire().await), Some(ErrorKind::Denied));
    assert!((30..32).contains(&started.elapsed().as_secs()), "gave up after {:?}", started.elapsed());

    sleep(TTL).await;
    let attempts = server.attempts();
    sleep(10 * TTL).await;
    assert_eq!(server.attempts(), attempts, "an idle handle keeps sending a wrong password");
    server.start();
    assert_eq!(kind(locks.lock("a").acquire().await), None);
}

#[tokio::test(start_paused = true)]
async fn slow_refusal_is_not_reported_as_a_timeout() {
    for failure in [ErrorKind::Denied, ErrorKind::TooWeak] {
        let server = Server::down();
        let locks = server.connect().await.unwrap();
        server.fail_with(Some(failure));
        *server.0.login_time.lock().unwrap() = 2 * SECOND;
        sleep(10 * TTL).await;
        assert_eq!(kind(locks.lock("a").try_acquire().await), Some(failure));
        server.start();
        sleep(SECOND).await;
        assert_eq!(kind(locks.lock("a").try_acquire().await), None, "after {failure:?}");
    }
}

/// Makes the call with this number, which waits for the store. Returns `None` past the last.
async fn waiting_call(locks: &Locks, number: usize) -> Option<Result<()>> {
    Some(match number {
        0 => locks.lock("a").acquire().await.map(drop),
        1 => locks.lock("a").wait(2 * TTL).acquire().await.map(drop),
        2 => locks.election("a").campaign("me").await.map(drop),
        3 => locks.semaphore("a", 4).acquire_many(2).await.map(drop),
        4 => locks.any_of(["a", "b"]).acquire().await.map(drop),
        5 => locks.all(["a", "b"]).acquire().await.map(drop),
        6 => locks.lock("a").once_for("id").start().await.map(drop),
        7 => locks.lock("a").once_per(Period::DAY).start().await.map(drop),
        _ => return None,
    })
}

#[tokio::test(start_paused = true)]
async fn waits_outlast_a_refusal_that_follows_the_outage() {
    for number in 0.. {
        let server = Server::down();
        let locks = server.connect().await.unwrap();
        // The call begins during the refusals, so it has seen no outage itself.
        server.fail_with(Some(ErrorKind::Denied));
        sleep(5 * SECOND).await;
        let learn_users = async {
            sleep(10 * SECOND).await;
            server.start();
        };
        let (Some(outcome), ()) = tokio::join!(waiting_call(&locks, number), learn_users) else { break };
        assert_eq!(kind(outcome), None, "call {number}");
    }
}

#[tokio::test(start_paused = true)]
async fn idle_handle_outlasts_a_refusal_that_follows_the_outage() {
    let server = Server::down();
    let locks = server.connect().await.unwrap();
    server.fail_with(Some(ErrorKind::Denied));
    sleep(20 * SECOND).await;
    server.start();
    sleep(10 * SECOND).await;
    assert_eq!(kind(locks.require(&Guarantees::NONE)), None);
}

#[tokio::test(start_paused = true)]
async fn try_waits_at_most_a_second_for_a_silent_store() {
    for (call_timeout, expected) in [(5 * SECOND, SECOND), (SECOND / 2, SECOND / 2)] {
        let server = Server::down();
        let locks = server.connect().call_timeout(call_timeout).await.unwrap();
        *server.0.login_time.lock().unwrap() = 10 * TTL;
        let mut longest = Duration::ZERO;
        for _ in 0..20 {
            let started = Instant::now();
            assert!(locks.lock("a").try_acquire().await.unwrap_err().is_retryable());
            longest = longest.max(started.elapsed());
            sleep(SECOND).await;
        }
        assert_eq!(longest, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn attempts_pause_for_a_second_after_each_failure() {
    for failure in [ErrorKind::Unavailable, ErrorKind::Denied, ErrorKind::TooWeak] {
        let server = Server::down();
        let locks = server.connect().await.unwrap();
        server.fail_with(Some(failure));
        *server.0.login_time.lock().unwrap() = SECOND / 2;
        let started = Instant::now();
        while started.elapsed() < 15 * SECOND {
            locks.lock("a").try_acquire().await.unwrap_err();
            sleep(SECOND / 100).await;
        }
        // An attempt and its pause take a second and a half.
        assert!((9..=11).contains(&server.attempts()), "{} attempts after {failure:?}", server.attempts());
    }
}

#[tokio::test(start_paused = true)]
async fn waits_have_the_limits_of_an_outage() {
    let server = Server::down();
    let locks = server.connect().await.unwrap();
    for (lock, limit) in [(locks.lock("a").wait(3 * SECOND), 3 * SECOND), (locks.lock("a"), TTL)] {
        let started = Instant::now();
        assert_eq!(kind(lock.acquire().await), Some(ErrorKind::Unavailable));
        assert_eq!(started.elapsed().as_secs(), limit.as_secs());
    }

    // The wait for the connection and the wait for the lock share one limit.
    let _held = server.other_process().lock("a").acquire().await.unwrap();
    let started = Instant::now();
    let waiter = tokio::spawn(locks.lock("a").wait(10 * SECOND).acquire());
    sleep(5 * SECOND).await;
    server.start();
    assert_eq!(kind(waiter.await.unwrap()), Some(ErrorKind::Contended));
    assert_eq!(started.elapsed().as_secs(), 10);
}

#[tokio::test(start_paused = true)]
async fn standby_and_schedule_outlast_the_outage() {
    let server = Server::down();
    let locks = server.connect().clock(Clock::for_tests().0).await.unwrap();
    let standby = tokio::spawn(locks.election("leader").lead_owned("me", async |_| ()));
    let (ran, mut runs) = mpsc::unbounded_channel();
    let job = locks.lock("job").on_schedule("* * * * *".parse().unwrap());
    let schedule = tokio::spawn(job.repeat(move |_| std::future::ready(ran.send(()))));
    sleep(10 * TTL).await;
    assert!(!standby.is_finished() && !schedule.is_finished());
    server.start();
    standby.await.unwrap().unwrap();
    timeout(10 * TTL, runs.recv()).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn callers_share_an_attempt_that_outlasts_them() {
    let server = Server::down();
    let locks = server.connect().await.unwrap();
    *server.0.login_time.lock().unwrap() = 8 * SECOND;
    server.start();
    sleep(SECOND).await;
    let tries: Vec<_> = (0..100).map(|number| tokio::spawn(locks.lock(number.to_string()).try_acquire())).collect();
    for tried in tries {
        assert_eq!(kind(tried.await.unwrap()), Some(ErrorKind::TimedOut));
    }
    assert_eq!(kind(locks.lock("a").acquire().await), None);
    assert_eq!(server.attempts(), 2);
}

#[tokio::test(start_paused = true)]
async fn shutdown_or_drop_ends_the_waits_and_the_attempts() {
    let server = Server::down();
    drop(server.connect().await.unwrap());
    let locks = server.connect().await.unwrap();
    let waiter = tokio::spawn(locks.lock("a").acquire());
    let standby = tokio::spawn(locks.election("b").repeat("me", |_| pending::<Result<()>>()));
    sleep(SECOND).await;
    timeout(SECOND, locks.shutdown(TTL)).await.unwrap();
    assert_eq!(kind(waiter.await.unwrap()), Some(ErrorKind::Closed));
    standby.await.unwrap().unwrap();
    sleep(SECOND).await;
    let attempts = server.attempts();
    sleep(10 * TTL).await;
    assert_eq!(server.attempts(), attempts);
}

#[tokio::test(start_paused = true)]
async fn deferred_move_holds_both_stores_and_carries_over() {
    let server = Server::down();
    let old = server.registry().connect("memory:deferred-move").await.unwrap();
    let locks = server.connect().move_from("memory:deferred-move").await.unwrap();
    assert_eq!(locks.realm().as_str(), "memory:unconnected");
    server.start();
    sleep(SECOND).await;
    assert!(locks.carry_over(CarryOver::new()).await.unwrap().is_complete());
    let _guard = locks.lock("a").acquire().await.unwrap();
    for other in [old, server.other_process()] {
        assert!(other.lock("a").try_acquire().await.unwrap().is_none());
    }
}
