//! The round trips and connections of one `run`.

use std::time::{Duration, Instant};

use lock_testkit::fixture::{unique_etcd_url, unique_postgres_url, unique_zookeeper_url};
use lock_testkit::{CountingProxy, RedisServer, Traffic, ZooKeeper};

use super::sandbox::{Running, Sandbox, UNTIL_GO, until};

const REPLY_DELAY: Duration = Duration::from_millis(50);
/// A busy machine can only add round trips, so the cheapest of these runs counts.
const RUNS: usize = 4;

/// Returns the URL of the same store through a new proxy.
fn counted(url: &str) -> (String, CountingProxy) {
    let (_, rest) = url.split_once("127.0.0.1:").unwrap();
    let port: u16 = rest.split(['/', '?']).next().unwrap().parse().unwrap();
    let proxy = CountingProxy::to(port, REPLY_DELAY);
    (url.replace(&format!(":{port}"), &format!(":{}", proxy.port())), proxy)
}

/// Measures `run job true` on a store that has been used before.
fn cost_of_run(url: &str) -> Traffic {
    cost_with_options(url, &[])
}

fn cost_with_options(url: &str, options: &[&str]) -> Traffic {
    let run = |url: String| {
        let result = Sandbox::at(url).exec(&[&["run", "--wait", "1m"], options, &["job", "true"]].concat());
        assert_eq!(result.code, Some(0), "{result:?}");
    };
    run(url.to_owned());
    let measure = |_| {
        let (url, proxy) = counted(url);
        run(url);
        proxy.traffic()
    };
    let cost = (0..RUNS).map(measure).min().unwrap();
    println!("{url}: {cost:?}");
    cost
}

fn initialized_postgres_url() -> String {
    let url = unique_postgres_url();
    let created = Sandbox::at(url.clone()).exec(&["init"]);
    assert_eq!(created.code, Some(0), "{created:?}");
    url
}

#[test]
fn run_on_redis_is_cheap() {
    let server = RedisServer::start(&[]);
    let cost = cost_of_run(&server.url());
    assert!(cost.round_trips <= 4 && cost.connections == 1, "{cost:?}");
    assert!(cost.bytes_sent < 4_000, "the scripts were sent again: {cost:?}");
}

#[test]
fn free_set_on_redis_costs_few_more_round_trips_than_one_lock() {
    let server = RedisServer::start(&[]);
    let others: Vec<_> = (1..64).map(|number| format!("--also=job-{number}")).collect();
    let one = cost_of_run(&server.url());
    let set = cost_with_options(&server.url(), &Vec::from_iter(others.iter().map(String::as_str)));
    assert!(set.round_trips <= one.round_trips + 3, "{set:?} for 64 locks, and {one:?} for one");
}

#[test]
fn run_on_postgres_is_cheap() {
    let cost = cost_of_run(&initialized_postgres_url());
    assert!(cost.round_trips <= 6 && cost.connections == 1, "{cost:?}");
}

/// The holder has been silent for over a second, and both commands use their statement for the first time.
#[test]
fn handover_on_postgres_takes_one_round_trip_on_each_side() {
    // The waiter's check of its idle connection can fall into a handover, so a majority is enough.
    const HANDOVERS: usize = 8;
    const MAJORITY: usize = HANDOVERS / 2 + 1;
    let url = initialized_postgres_url();
    let measure = || {
        let (holder_url, holder_proxy) = counted(&url);
        let (waiter_url, waiter_proxy) = counted(&url);
        let (first, second) = (Sandbox::at(holder_url), Sandbox::at(waiter_url));
        let script = format!("echo > held; {UNTIL_GO}");
        let holder = first.run(&["--ttl", "1m", "job"], &script);
        first.line("held");
        let log = std::fs::File::create(second.path("log")).unwrap();
        let waiter = second.run_with_stderr(&["--ttl", "1m", "job"], &script, log.into());
        // The waiter prints its notice after a second.
        second.line("log");
        // It refreshes its entry every second. Releasing early in that interval keeps the refresh out of the count.
        let at_notice = waiter_proxy.traffic().round_trips;
        until("the waiter's refresh", || (waiter_proxy.traffic().round_trips > at_notice).then_some(()));
        let between_refreshes = 5 * REPLY_DELAY..9 * REPLY_DELAY;
        until("a quiet waiter", || between_refreshes.contains(&waiter_proxy.quiet_for()).then_some(()));
        let holder_before = holder_proxy.traffic().round_trips;
        let refreshed = Instant::now() - waiter_proxy.quiet_for();
        let waiter_before = waiter_proxy.traffic().round_trips;
        first.go();
        second.line("held");
        let waiter_count = waiter_proxy.traffic().round_trips - waiter_before;
        // On a slow machine, each whole second adds a refresh, and a check of the connection before it.
        let allowed = 1 + 2 * refreshed.elapsed().as_secs() as usize;
        assert_eq!(holder.end().code, Some(0));
        second.go();
        assert_eq!(waiter.end().code, Some(0));
        [holder_proxy.traffic().round_trips - holder_before, waiter_count, allowed]
    };
    let mut counts = Vec::new();
    let mut cheap = 0;
    while cheap < MAJORITY && counts.len() < HANDOVERS {
        let count = measure();
        let [holder, waiter, allowed] = count;
        if holder == 1 && waiter <= allowed {
            cheap += 1;
        }
        counts.push(count);
    }
    println!("round trips of the holder and the waiter, and the waiter's limit: {counts:?}");
    assert_eq!(cheap, MAJORITY, "too few handovers were cheap");
}

#[test]
fn run_on_etcd_is_cheap() {
    let cost = cost_of_run(&unique_etcd_url());
    assert!(cost.round_trips <= 8 && cost.connections <= 2, "{cost:?}");
}

#[test]
fn run_on_zk_is_cheap() {
    let url = unique_zookeeper_url();
    let cost = cost_of_run(&url);
    assert!(cost.round_trips <= 13 && cost.connections <= 3, "{cost:?}");
    let cost = cost_of_run(&format!("{url}?tick=2s"));
    assert!(cost.round_trips <= 10 && cost.connections <= 2, "{cost:?}");
}

#[test]
fn twelve_commands_take_turns_on_a_zk_that_admits_six_connections() {
    let zookeeper = ZooKeeper::start_stock(1, &["maxClientCnxns=6"], &[]);
    let sandbox = Sandbox::at(format!("zk://{}/app?tick=2s", zookeeper.endpoints()[0]));
    let holder = sandbox.run(&["--wait", "10m", "job"], &format!("echo > held; {UNTIL_GO}"));
    sandbox.line("held");
    let start = |index| {
        let log = std::fs::File::create(sandbox.path(&format!("log{index}"))).unwrap();
        sandbox.run_with_stderr(&["--wait", "10m", "job"], "echo >> ran", log.into())
    };
    let waiters: Vec<Running> = (0..12).map(start).collect();
    // Each of the other five connections must be enough for a place in the queue.
    let is_queued = |index: &usize| sandbox.read(&format!("log{index}")).contains("held by");
    until("five queued commands", || ((0..12).filter(is_queued).count() >= 5).then_some(()));
    sandbox.go();
    for command in waiters.into_iter().chain([holder]) {
        let result = command.end();
        assert_eq!(result.code, Some(0), "{result:?}");
    }
    assert_eq!(sandbox.read("ran").lines().count(), 12);
}

#[test]
fn commands_need_one_zk_connection() {
    let zookeeper = ZooKeeper::start_stock(1, &["maxClientCnxns=1"], &[]);
    let sandbox = Sandbox::at(format!("zk://{}/app", zookeeper.endpoints()[0]));
    for args in [
        &["run", "--wait", "1m", "--hold-at-least", "2s", "job", "true"][..],
        // It reads the vacancy and the servers' clock while it waits.
        &["run", "--wait", "1m", "job", "true"],
        &["run", "--wait", "1m", "--schedule", "* * * * *", "scheduled", "true"],
        &["acquire", "--wait", "1m", "--ttl", "20s", "fixed"],
    ] {
        let result = sandbox.exec(args);
        assert_eq!(result.code, Some(0), "{args:?}: {result:?}");
    }
}
