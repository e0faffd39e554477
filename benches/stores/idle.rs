//! The calls per second that processes send while nothing changes.
//!
//! These are counts, which need neither a release build nor the delay proxy, so this workload is a separate run.

use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use lock_testkit::CountingProxy;

use crate::contender::{Contender, Reason};
use crate::deployment::{self, Counter, Deployment};
use crate::store::{LEASEHOLD, Store};
use crate::turns::Turn;

/// The library's default.
const TTL: Duration = Duration::from_secs(30);
/// A multiple of the renewal interval, so that every window has the same number of renewals.
const WINDOW: Duration = Duration::from_secs(20);
/// A new waiter polls quickly at first. With `poll_interval=1s`, it has slowed down after this time.
const SETTLING_TIME: Duration = Duration::from_secs(10);
const STANDBYS: u32 = 20;
/// Takes the lock `idle-0`, which the observer watches.
const HOLD: &str = "hold 1 idle";

const fn store(name: &'static str, title: &'static str, start: fn() -> Deployment) -> Store {
    Store { name, title, start, parts: &[], clients: &[LEASEHOLD] }
}

/// Every store with a server, in the order of the page. The page shows each `-1s` in the row before it.
pub(crate) const STORES: &[Store] = &[
    store("redis", "Redis", deployment::redis),
    store("etcd", "etcd", deployment::etcd),
    store("zk", "ZooKeeper", deployment::zk),
    store("postgres", "PostgreSQL", deployment::postgres),
    store("advisory", "PostgreSQL, advisory mode", deployment::advisory),
    store("advisory-1s", "PostgreSQL, advisory mode", || polling_slowly(deployment::advisory())),
    store("pgbouncer", "PgBouncer", deployment::pgbouncer),
    store("pgbouncer-1s", "PgBouncer", || polling_slowly(deployment::pgbouncer())),
    store("mysql", "MariaDB", deployment::mysql),
    store("mysql-1s", "MariaDB", || polling_slowly(deployment::mysql())),
    store("mysql-advisory", "MariaDB, advisory mode", deployment::mysql_advisory),
    store("mysql-advisory-1s", "MariaDB, advisory mode", || polling_slowly(deployment::mysql_advisory())),
    store("redlock", "Redlock, each member", deployment::redlock),
    store("consul", "Consul", deployment::consul),
    store("mongodb", "MongoDB", deployment::mongodb),
    store("nats", "NATS", deployment::nats),
    store("kubernetes", "Kubernetes", deployment::kubernetes),
    store("s3", "S3 (MinIO)", deployment::s3),
];

fn polling_slowly(mut deployment: Deployment) -> Deployment {
    let url = &mut deployment.endpoint.url;
    let separator = if url.contains('?') { '&' } else { '?' };
    *url = format!("{url}{separator}poll_interval=1s");
    deployment
}

/// The result for one store.
pub(crate) struct IdleCosts {
    /// The calls per second of each kind of process, and the machine's load.
    pub(crate) figures: Turn,
    pub(crate) counter: &'static str,
    pub(crate) server: Option<String>,
}

/// Adds one kind of process after the other, and measures by how much each raises the server's rate of calls.
pub(crate) fn run(store: &Store, is_trial: bool) -> Result<IdleCosts, Reason> {
    let mut deployment = (store.start)();
    let counter = match deployment.counter.take() {
        Some(counter) => counter,
        None => count_at_proxy(&mut deployment)?,
    };
    let url = &deployment.endpoint.url;
    let speed_up = if is_trial { 10 } else { 1 };
    let settle = || sleep(SETTLING_TIME / speed_up);
    let rate = || calls_per_second(&counter, WINDOW / speed_up);
    let mut figures = Turn::new();

    // Reading the counter can itself be a call.
    let without_clients = rate()?;
    let mut holder = start_worker(LEASEHOLD.name, url)?;
    holder.ready()?;
    figures.insert("handle", rate()? - without_clients);

    holder.tell(HOLD)?;
    holder.answer("held", Duration::ZERO)?;
    settle();
    let with_holder = rate()?;
    figures.insert("holder", with_holder - without_clients);

    let mut observer = start_worker("observer", url)?;
    if observer.ready()? == "observing" {
        settle();
        figures.insert("observer", rate()? - with_holder);
        observer.check_silent()?;
    }
    drop(observer);

    let mut standbys = Vec::new();
    for (figure, count) in [("only_standby", 1), ("each_standby", STANDBYS)] {
        while standbys.len() < count as usize {
            let mut standby = start_worker(LEASEHOLD.name, url)?;
            standby.ready()?;
            standby.tell(HOLD)?;
            standbys.push(standby);
        }
        settle();
        figures.insert(figure, (rate()? - with_holder) / f64::from(count));
    }
    // A standby that has failed, or has got the lock, would lower the count.
    for standby in &mut standbys {
        standby.check_silent()?;
    }
    if let Some(load) = load_average() {
        figures.insert("load", load);
    }
    Ok(IdleCosts { figures, counter: counter.source, server: deployment.version.clone() })
}

/// Routes the deployment's URL through a proxy, for a server without a suitable counter.
fn count_at_proxy(deployment: &mut Deployment) -> Result<Counter, Reason> {
    let port = deployment.port.ok_or("the store has neither a counter nor a port")?;
    let proxy = CountingProxy::to(port, Duration::ZERO);
    let url = &mut deployment.endpoint.url;
    *url = url.replace(&format!(":{port}"), &format!(":{}", proxy.port()));
    Ok(Counter { source: "round trips at a proxy", read: Box::new(move || Some(proxy.traffic().round_trips as f64)) })
}

fn start_worker(client: &str, url: &str) -> Result<Contender, Reason> {
    let program = std::env::current_exe().map_err(|error| error.to_string())?;
    Contender::spawn(Command::new(program).args(["worker", client, url]).arg(TTL.as_secs().to_string()))
}

fn calls_per_second(counter: &Counter, window: Duration) -> Result<f64, Reason> {
    let read = || (counter.read)().ok_or("the server's counter cannot be read");
    let before = read()?;
    let started = Instant::now();
    sleep(window);
    Ok((read()? - before) / started.elapsed().as_secs_f64())
}

/// A busy machine stretches each poll, and so lowers the high rates.
fn load_average() -> Option<f64> {
    std::fs::read_to_string("/proc/loadavg").ok()?.split(' ').next()?.parse().ok()
}
