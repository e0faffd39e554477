//! One `--repeat` process makes many runs and reconnections, and its use of resources does not grow.
//!
//! The job is hourly. Each run waits for the test, which moves the process's clock to the next planned time.

use std::fs::{self, File};
use std::io::Write as _;
use std::process::Stdio;

use lock_testkit::{Etcd, MariaDb, PostgresServer, Process, Proxy, RedisServer, Server as _, WallClock, wait_until};

use crate::command::sandbox::{Sandbox, children, with_long_timeouts};

const RECONNECTIONS: usize = 100;

/// The run records fill up in the first 64 runs, and the memory for them grows until then.
const WARM_UP_RUNS: usize = 100;

/// The number of consecutive runs whose lowest usage is taken, to leave out what is only held for a moment.
const SAMPLED_RUNS: usize = 20;

/// The allocator keeps some freed pages. A leak of 1 KiB per run, or 10 KiB per reconnection, exceeds this.
const MEMORY_TOLERANCE_KIB: usize = 512;

/// Leaves an orphan, counts the run, and waits for a line from the test.
const SCRIPT: &str = "(true &); echo $LEASEHOLD_ATTEMPT >> log; read line";

#[derive(Clone, Copy, Debug)]
struct Usage {
    children: usize,
    descriptors: usize,
    threads: usize,
    memory_kib: usize,
}

impl Usage {
    fn of(pid: u32) -> Usage {
        let count = |directory: &str| fs::read_dir(format!("/proc/{pid}/{directory}")).unwrap().count();
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        let memory = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
        Usage {
            children: children(pid.try_into().unwrap()).len(),
            descriptors: count("fd"),
            threads: count("task"),
            memory_kib: memory.trim_end_matches("kB").trim().parse().unwrap(),
        }
    }

    fn lowest(samples: &[Usage]) -> Usage {
        let lowest = |field: fn(&Usage) -> usize| samples.iter().map(field).min().unwrap();
        Usage {
            children: lowest(|usage| usage.children),
            descriptors: lowest(|usage| usage.descriptors),
            threads: lowest(|usage| usage.threads),
            memory_kib: lowest(|usage| usage.memory_kib),
        }
    }
}

/// Makes `runs` runs after the warm-up, through a proxy to the server at `port`.
fn soak(url: &str, port: u16, runs: usize) {
    let proxy = Proxy::to(port);
    let sandbox = Sandbox::at(with_long_timeouts(url.replace(&format!(":{port}"), &format!(":{}", proxy.port()))));
    assert!(sandbox.store().contains(&format!(":{}", proxy.port())), "{url} does not name the port {port}");
    assert_eq!(sandbox.exec(&["init"]).code, Some(0));
    let clock = WallClock::new();
    // The clock starts at a full hour, so that the test's own duration does not reach the next one.
    let mut offset = -jiff::Timestamp::now().as_second().rem_euclid(3600);
    // A loop catches up only a time for which its schedule was declared.
    clock.set(offset - 1800);
    let mut declare = sandbox.leasehold(&["-q", "jobs", "declare", "job", "--schedule", "@hourly"]);
    clock.preload_into(declare.env("TZ", "UTC"));
    assert!(declare.status().unwrap().success());
    clock.set(offset);
    let mut command = sandbox.leasehold(&["run", "--schedule", "@hourly", "--repeat", "--catch-up", "job"]);
    command.args(["sh", "-c", SCRIPT]).env("TZ", "UTC").stdin(Stdio::piped());
    clock.preload_into(command.stderr(File::create(sandbox.path("errors")).unwrap()));
    let mut process = Process::start(&mut command);
    let mut input = process.child().stdin.take().unwrap();

    let total = WARM_UP_RUNS + runs;
    let mut samples = Vec::new();
    for run in 1..=total {
        wait_until(&format!("run {run}"), || {
            let errors = sandbox.read("errors");
            assert_eq!(process.try_wait(), None, "{errors}");
            if sandbox.read("log").lines().count() == run { Ok(()) } else { Err(errors) }
        });
        if (WARM_UP_RUNS - SAMPLED_RUNS < run && run <= WARM_UP_RUNS) || total - SAMPLED_RUNS < run {
            samples.push(Usage::of(process.id()));
        }
        // The warm-up has reconnections too, because the first ones may start a thread or fill a pool.
        if run % (runs / RECONNECTIONS) == 0 {
            proxy.cut();
            proxy.forward();
        }
        if run < total {
            offset += 3600;
            clock.set(offset);
            writeln!(input).unwrap();
        }
    }
    process.terminate();
    process.wait();

    let before = Usage::lowest(&samples[..SAMPLED_RUNS]);
    let after = Usage::lowest(&samples[SAMPLED_RUNS..]);
    let report = format!("{before:?} after the warm-up, {after:?} after {runs} more runs");
    println!("{report}");
    assert_eq!(after.children, 1, "only the watchdog is a child: {report}");
    assert!(after.descriptors <= before.descriptors, "{report}");
    assert!(after.threads <= before.threads, "{report}");
    assert!(after.memory_kib <= before.memory_kib + MEMORY_TOLERANCE_KIB, "{report}");
}

#[test]
#[ignore = "full tier"]
fn thousand_runs_on_redis_leak_nothing() {
    let server = RedisServer::start(&[]);
    soak(&server.url(), server.port(), 1000);
}

// Runs cost the same on every store, so the other clients make one for each reconnection.

#[test]
#[ignore = "full tier"]
fn reconnections_to_postgres_leak_nothing() {
    let server = PostgresServer::start(&[]);
    soak(&server.url(), server.port(), RECONNECTIONS);
}

#[test]
#[ignore = "full tier"]
fn reconnections_to_mysql_leak_nothing() {
    let server = MariaDb::start(&[]);
    soak(&server.url(), server.port(), RECONNECTIONS);
}

#[test]
#[ignore = "full tier"]
fn reconnections_to_etcd_leak_nothing() {
    let server = Etcd::start(1);
    soak(&format!("etcd://{}/app", server.endpoints()[0]), server.ports()[0], RECONNECTIONS);
}
