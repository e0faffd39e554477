//! The loads.

use std::time::{Duration, Instant};

use leasehold::Locks;

use crate::case::Case;
use crate::order::{Crowd, Order};

/// A load under which no store may lose anything.
#[derive(Debug)]
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    pub(crate) what: &'static str,
    /// True if it needs a server that can be paused or delayed.
    pub(crate) needs_server: bool,
    pub(crate) run: fn(&mut Case),
}

pub(crate) const SCENARIOS: &[Scenario] = &[
    Scenario {
        name: "crowd",
        what: "3,000 waiters of two processes leave the lock to its holder, and are served",
        needs_server: true,
        run: crowd,
    },
    Scenario {
        name: "drop",
        what: "10,000 guards that are dropped at once are released, and other locks stay held",
        needs_server: false,
        run: drop_at_once,
    },
    Scenario {
        name: "hand-over",
        what: "3,000 names that are released at once go to their waiters",
        needs_server: false,
        run: hand_over,
    },
    Scenario {
        name: "restart",
        what: "3,000 names that are released while the server restarts go to their waiters",
        needs_server: true,
        run: restart,
    },
    Scenario {
        name: "list",
        what: "10,000 locks are listed from 20 ms away, and none when they are free again",
        needs_server: true,
        run: list,
    },
    Scenario {
        name: "pause",
        what: "20,000 locks stay held while the server is paused for half their TTL",
        needs_server: true,
        run: pause,
    },
    Scenario {
        name: "tries",
        what: "50 locks stay held beside 4,000 tasks that try, 20 ms away",
        needs_server: true,
        run: tries,
    },
];

/// The TTL of locks that must stay held: longer than the worst pause of the machine, and short
/// enough to be renewed meanwhile.
const TTL: Duration = Duration::from_secs(15);
/// The TTL of locks that are released. It is long, so that an expiry cannot hide a failed release.
pub(crate) const LONG_TTL: Duration = Duration::from_secs(120);
/// Locks that must stay held beside a load.
const KEPT: usize = 50;
/// Delay of a distant server, each way.
const DELAY: Duration = Duration::from_millis(20);
/// Wait limit of a waiter that must be served. 3,000 consecutive handovers between two processes take half a minute on
/// an idle machine, and four minutes if each wakeup has to wait for a CPU.
const LIMIT: Duration = Duration::from_secs(300);

pub(crate) fn hold(group: &str, count: usize, ttl: Duration) -> Order {
    Order::Hold { group: group.to_owned(), count, ttl }
}

pub(crate) fn release(group: &str) -> Order {
    Order::Release { group: group.to_owned() }
}

fn serve(group: &str) -> Order {
    Order::Serve { group: group.to_owned() }
}

/// Closes the workers' locks, and checks that every lock of the group was released.
fn expect_released(case: &mut Case, workers: &[usize], group: &str) {
    workers.iter().for_each(|worker| case.ask(*worker, &Order::Close, "closed", 1));
    let observer = case.worker();
    case.ask(observer, &Order::List { group: group.to_owned() }, "still held", 0);
}

fn crowd(case: &mut Case) {
    const WAITERS: usize = 1_500;
    const SHORT_WAITERS: usize = 150;
    let crowd = Crowd {
        group: "job".to_owned(),
        names: 1,
        waiters: WAITERS,
        ttl: TTL,
        limit: LIMIT,
        short_waiters: SHORT_WAITERS,
        short_limit: Duration::from_secs(5),
        keeps: false,
    };
    let both = [case.worker(), case.worker()];
    case.ask(both[0], &hold("job", 1, TTL), "held", 1);
    let began = Instant::now();
    both.iter().for_each(|worker| case.send(*worker, &Order::Wait(crowd.clone())));
    both.iter().for_each(|worker| case.expect_answer(*worker, "waiting", WAITERS));
    // Longer than an unrenewed lease lasts.
    std::thread::sleep((TTL + TTL / 5).saturating_sub(began.elapsed()));
    case.ask(both[0], &release("job"), "released", 1);
    both.iter().for_each(|worker| case.send(*worker, &serve("job")));
    both.iter().for_each(|worker| case.expect_served(*worker, "served", WAITERS - SHORT_WAITERS, SHORT_WAITERS));
    expect_released(case, &both, "job");
}

fn drop_at_once(case: &mut Case) {
    const DROPPED: usize = 10_000;
    let worker = case.worker();
    case.ask(worker, &hold("kept", KEPT, TTL), "kept", KEPT);
    case.ask(worker, &hold("dropped", DROPPED, LONG_TTL), "held", DROPPED);
    case.ask(worker, &Order::Drop { group: "dropped".to_owned() }, "dropped", DROPPED);
    expect_released(case, &[worker], "dropped");
    case.ask(worker, &release("kept"), "kept until released", KEPT);
}

fn hand_over(case: &mut Case) {
    hand_over_during(case, None);
}

fn restart(case: &mut Case) {
    hand_over_during(case, Some(|case| case.deployment.server().restart()));
}

/// Releases locks that have waiters, optionally during an event at the store.
fn hand_over_during(case: &mut Case, event: Option<fn(&mut Case)>) {
    const NAMES: usize = 3_000;
    let crowd = Crowd {
        group: "name".to_owned(),
        names: NAMES,
        waiters: NAMES,
        ttl: TTL,
        limit: LIMIT,
        short_waiters: 0,
        short_limit: LIMIT,
        keeps: true,
    };
    let (first, second) = (case.worker(), case.worker());
    case.ask(first, &hold("kept", KEPT, TTL), "kept", KEPT);
    case.ask(first, &hold("name", NAMES, TTL), "held", NAMES);
    case.ask(second, &Order::Wait(crowd), "waiting", NAMES);
    match event {
        None => case.ask(first, &release("name"), "released", NAMES),
        Some(event) => {
            case.send(first, &release("name"));
            event(case);
            // A release without an answer is retried in the background.
            let released = case.answer(first, "released");
            case.expect(released.done + released.in_doubt == NAMES, || "some were not released".to_owned());
        }
    }
    case.send(second, &serve("name"));
    case.expect_served(second, "served", NAMES, 0);
    case.ask(second, &release("name"), "held until released", NAMES);
    case.ask(first, &release("kept"), "kept until released", KEPT);
}

fn list(case: &mut Case) {
    const HELD: usize = 10_000;
    let (url, proxies) = case.deployment.proxied();
    proxies.iter().for_each(|proxy| proxy.delay(DELAY));
    let (near, far) = (case.worker(), case.worker_at(&url));
    case.ask(near, &hold("held", HELD, LONG_TTL), "held", HELD);
    case.ask(far, &Order::List { group: "held".to_owned() }, "listed", HELD);
    case.ask(near, &release("held"), "held until released", HELD);
    case.ask(far, &Order::List { group: "held".to_owned() }, "still listed", 0);
}

fn pause(case: &mut Case) {
    const HELD: usize = 20_000;
    const TTL: Duration = Duration::from_secs(30);
    let worker = case.worker();
    case.ask(worker, &hold("held", HELD, TTL), "held", HELD);
    case.deployment.server().pause();
    case.ask(worker, &Order::Watch { group: "held".to_owned() }, "watched", HELD);
    std::thread::sleep(TTL / 2);
    case.deployment.server().resume();
    case.ask(worker, &Order::Renewed { group: "held".to_owned() }, "renewed", HELD);
    case.ask(worker, &release("held"), "held until released", HELD);
}

fn tries(case: &mut Case) {
    const TASKS: usize = 4_000;
    const TTL: Duration = Duration::from_secs(3);
    let (url, proxies) = case.deployment.proxied();
    proxies.iter().for_each(|proxy| proxy.delay(DELAY));
    // At this latency MySQL needs several connections, as documented.
    let worker = case.worker_at(&if url.starts_with("mysql") { format!("{url}?connections=8") } else { url });
    case.ask(worker, &hold("kept", KEPT, TTL), "kept", KEPT);
    case.send(worker, &Order::Try { group: "tried".to_owned(), names: TASKS, tasks: TASKS, time: TTL * 3 });
    let tried = case.answer(worker, "tried");
    case.expect(tried.done > 0, || "every try was rejected".to_owned());
    case.ask(worker, &release("kept"), "kept until released", KEPT);
    expect_released(case, &[worker], "tried");
}

/// Renewals are not delayed by tries of the held locks themselves, and each try is refused in time.
pub(crate) fn refusals(case: &mut Case) {
    const TTL: Duration = Duration::from_secs(3);
    let (url, proxies) = case.deployment.proxied();
    let worker = case.worker_at(&url);
    case.ask(worker, &hold("kept", KEPT, TTL), "kept", KEPT);
    proxies.iter().for_each(|proxy| proxy.delay(DELAY));
    // In this time each lease is renewed at least once, or is lost.
    case.send(worker, &Order::Try { group: "kept".to_owned(), names: KEPT, tasks: 1_000, time: TTL * 3 / 2 });
    let tried = case.answer(worker, "tried");
    case.expect(tried.granted == 0, || format!("a held lock was granted {} times", tried.granted));
    case.expect(tried.rejected == 0, || format!("a healthy server rejected {} tries", tried.rejected));
    // The URL's long timeouts raise the worker's call timeout.
    case.expect(tried.slowest < Locks::DEFAULT_CALL_TIMEOUT, || format!("a try took {:?}", tried.slowest));
    case.ask(worker, &release("kept"), "kept until released", KEPT);
}
