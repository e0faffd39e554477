//! Three hosts run scheduled jobs on each store, while runners are killed and the server restarts.

use std::collections::HashSet;
use std::time::{SystemTime, UNIX_EPOCH};

use lock_testkit::{Etcd, MariaDb, PostgresServer, RedisServer, Server, ZooKeeper};
use rustix::process::Signal;

use crate::command::sandbox::{Running, Sandbox, until, with_long_timeouts};

#[path = "repeating.rs"]
mod repeating;

/// In each cycle, the runners are killed once and the server restarts once.
const PERIODS_PER_CYCLE: usize = 15;
const JOBS: [&str; 2] = ["once", "retried"];

/// The first runner of a round records its host, and waits until the test has injected its fault.
const SCRIPT: &str = r#"
    echo "$LEASEHOLD_PERIOD" >> $LEASEHOLD_NAME.started
    if mkdir $LEASEHOLD_NAME.$round 2>/dev/null; then
        echo $host > $LEASEHOLD_NAME.$round/host
        until [ -e go.$round ]; do sleep 0.1; done
    fi
    echo "$LEASEHOLD_PERIOD" >> $LEASEHOLD_NAME.completed"#;

fn second() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

fn start(sandbox: &Sandbox, job: &str, round: usize, host: usize) -> Running {
    // An ID keeps the hosts that retry in the period of the runner that they replace, however late they start.
    let id = round.to_string();
    let once = if job == "once" { &["--once-per", "1s"][..] } else { &["--once-for", &id, "--retry"] };
    let options = [once, &["--ttl", "6s", "--wait", "2m", job]].concat();
    sandbox.run(&options, &format!("round={round} host={host}{SCRIPT}"))
}

fn check(sandbox: &Sandbox, mut server: Option<&mut dyn Server>) {
    repeating::check(&sandbox.store());
    let cycles = if sandbox.store().starts_with("sqlite:") { 2 } else { 1 };
    let periods = cycles * PERIODS_PER_CYCLE;
    for round in 0..periods {
        let last = second();
        until("the next period", || (second() > last).then_some(()));
        let hosts = JOBS.map(|job| [0, 1, 2].map(|host| start(sandbox, job, round, host)));
        let runner = |job: &str| sandbox.line(&format!("{job}.{round}/host")).parse::<usize>().unwrap();
        match (round % PERIODS_PER_CYCLE, &mut server) {
            (4, _) => JOBS.iter().zip(&hosts).for_each(|(job, hosts)| hosts[runner(job)].signal(Signal::KILL)),
            (9, Some(server)) => {
                let _runners = JOBS.map(runner);
                server.restart();
            }
            _ => {}
        }
        // A killed runner must not complete in the moment before its watchdog stops it.
        if round % PERIODS_PER_CYCLE != 4 {
            std::fs::write(sandbox.path(&format!("go.{round}")), "").unwrap();
        }
        let ends = hosts.map(|hosts| hosts.map(Running::end));
        assert!(sandbox.read("retried.completed").lines().any(|id| id == round.to_string()), "{round}: {ends:?}");
    }
    let started = sandbox.read("once.started");
    let distinct: HashSet<_> = started.lines().collect();
    assert!(distinct.len() == started.lines().count() && distinct.len() >= periods, "{started}");

    let runs = |job| sandbox.exec(&["status", "--json", job]).json()["runs"].as_array().unwrap().clone();
    let abandoned = runs("once").iter().filter(|run| run["outcome"] == "abandoned").count();
    let retried = runs("retried").iter().filter(|run| run["attempt"] != 1).count();
    assert!(abandoned >= cycles && retried >= cycles && runs("retried").len() == periods, "{:?}", JOBS.map(runs));
}

#[test]
#[ignore = "full tier"]
fn no_period_runs_twice_on_sqlite() {
    check(&Sandbox::new(), None);
}

#[test]
#[ignore = "full tier"]
fn no_period_runs_twice_on_redis() {
    let mut redis = RedisServer::start(&["--appendonly", "yes", "--appendfsync", "always"]);
    check(&Sandbox::at(with_long_timeouts(redis.url())), Some(&mut redis));
}

#[test]
#[ignore = "full tier"]
fn no_period_runs_twice_on_postgres() {
    let mut postgres = PostgresServer::start(&[]);
    check(&Sandbox::at(with_long_timeouts(postgres.url())), Some(&mut postgres));
}

#[test]
#[ignore = "full tier"]
fn no_period_runs_twice_on_mysql() {
    let mut mariadb = MariaDb::start(&[]);
    check(&Sandbox::at(with_long_timeouts(mariadb.url())), Some(&mut mariadb));
}

#[test]
#[ignore = "full tier"]
fn no_period_runs_twice_on_etcd() {
    let mut etcd = Etcd::start(1);
    check(&Sandbox::at(with_long_timeouts(format!("etcd://{}", etcd.endpoints().join(",")))), Some(&mut etcd));
}

#[test]
#[ignore = "full tier"]
fn no_period_runs_twice_on_zk() {
    let mut ensemble = ZooKeeper::start(1);
    check(&Sandbox::at(format!("zk://{}/app?tick=500ms", ensemble.endpoints().join(","))), Some(&mut ensemble));
}

#[test]
#[ignore = "full tier"]
#[cfg(feature = "consul")]
fn no_period_runs_twice_on_consul() {
    let mut consul = lock_testkit::Consul::start(1);
    check(
        &Sandbox::at(with_long_timeouts(format!("consul://{}/app", consul.endpoints().join(",")))),
        Some(&mut consul),
    );
}
