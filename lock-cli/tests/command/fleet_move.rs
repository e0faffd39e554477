//! A fleet with writers, readers, permits, a leader and jobs moves to another store and back, one host at a time.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread;

use lock_testkit::{Etcd, PostgresServer, RedisServer};
use rustix::process::Signal;

use crate::command::sandbox::{CommandOutput, Sandbox, UNTIL_GO, until, with_long_timeouts};

const HOSTS: usize = 2;
const STEPS: usize = 5;

/// Each role's arguments and script. The scripts take file locks, which fail if leasehold admits too many.
const ROLES: [(&[&str], &str); 6] = [
    (&["run", "counter"], r#"flock -n data "$LEASEHOLD" fence run --file fence -- sh count.sh"#),
    (&["run", "--read", "counter"], "flock -n -s data sleep 0.2"),
    PERMIT,
    PERMIT,
    (&["elect", "scheduler"], "flock -n throne sleep 0.4"),
    (&["run", "--once-per", "2s", "tick"], "echo $LEASEHOLD_PERIOD >> periods"),
];

/// Each host has this role twice, so that the limit matters.
const PERMIT: (&[&str], &str) =
    (&["run", "--slots", "2", "pool"], "flock -n slot1 sleep 0.4 || flock -n slot2 sleep 0.4");

/// The counter is the number of lines, so a lost update repeats a number.
const COUNT: &str = r#"n=$(wc -l < counter); sleep 0.1; echo "$n $LEASEHOLD_SEQUENCER" >> counter"#;

struct Fleet {
    sandbox: Sandbox,
    old: String,
    new: String,
    /// The step that each host should be in.
    wanted: [AtomicUsize; HOSTS],
    /// For each host and role, one more than the step of its last finished command.
    finished: [[AtomicUsize; ROLES.len()]; HOSTS],
    is_over: AtomicBool,
}

/// Ends the workers even if the test panics.
struct Stop<'f>(&'f Fleet);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, SeqCst);
    }
}

impl Fleet {
    fn options(&self, step: usize) -> Vec<&str> {
        match step {
            0 | 4 => vec!["--store", &self.old],
            2 => vec!["--store", &self.new],
            _ => vec!["--store", &self.new, "--move-from", &self.old],
        }
    }

    fn exec(&self, step: usize, args: &[&str]) -> CommandOutput {
        self.sandbox.exec(&[&self.options(step)[..], args].concat())
    }

    fn work(&self, host: usize, role: usize) {
        let (args, script) = ROLES[role];
        while !self.is_over.load(SeqCst) {
            let step = self.wanted[host].load(SeqCst);
            let result = self.exec(step, &[args, &["--", "sh", "-c", script]].concat());
            let is_skipped = args.contains(&"--once-per") && result.code == Some(75);
            assert!(result.code == Some(0) || is_skipped, "{args:?} in step {step}: {result:?}");
            self.finished[host][role].store(step + 1, SeqCst);
            if is_skipped {
                // Cron does not start a job again at once.
                thread::sleep(std::time::Duration::from_millis(500));
            }
        }
    }

    /// Waits until each role of the host has finished a command in this step.
    fn deploy(&self, host: usize, step: usize) {
        self.wanted[host].store(step, SeqCst);
        for finished in &self.finished[host] {
            until("a command in the new step", || (finished.load(SeqCst) == step + 1).then_some(()));
        }
    }

    /// Kills a job that also holds the counter, and waits until its leases have expired.
    fn kill_holder(&self, step: usize) {
        let id = step.to_string();
        let args =
            [&self.options(step)[..], &["--ttl", "8s", "--once-for", &id, "--also", "counter", "killed"]].concat();
        let victim = self.sandbox.run(&args, &format!("echo $LEASEHOLD_HELD > victim{step}; {UNTIL_GO}"));
        let held = self.sandbox.line(&format!("victim{step}"));
        victim.signal(Signal::KILL);
        victim.end();
        let write = self.exec(step, &[ROLES[0].0, &["--", "sh", "-c", ROLES[0].1]].concat());
        assert_eq!(write.code, Some(0), "{write:?}");
        assert_eq!(self.exec(step, &["wait", "killed"]).code, Some(0));
        self.expect_stale(held.split(' ').find(|sequencer| sequencer.contains(".counter.")).unwrap());
    }

    fn expect_stale(&self, sequencer: &str) {
        let result = self.sandbox.exec(&["fence", "run", "--file", "fence", "--sequencer", sequencer, "--", "true"]);
        assert_eq!(result.code, Some(77), "{sequencer}: {result:?}");
    }

    /// Replays the first write and the latest ones that have a successor.
    fn expect_old_writes_refused(&self) {
        let counter = self.sandbox.read("counter");
        let writes: Vec<_> = counter.lines().filter_map(|line| Some(line.split_once(' ')?.1)).collect();
        writes.iter().rev().skip(1).take(3).chain(writes.first()).for_each(|sequencer| self.expect_stale(sequencer));
    }

    fn run_steps(&self) {
        for step in 0..STEPS {
            self.deploy(0, step);
            self.kill_holder(step);
            (1..HOSTS).for_each(|host| self.deploy(host, step));
            // Every host uses both stores now.
            if let Some(next) = [(1, &self.new), (3, &self.old)].iter().find(|(at, _)| *at == step).map(|it| it.1) {
                until("the end of the carry-over", || {
                    let found = self.exec(step, &["doctor", "--json"]).json();
                    let is_done = |it: &serde_json::Value| it["code"] == "carry-over" && it["severity"] == "info";
                    found["findings"].as_array().unwrap().iter().any(is_done).then_some(())
                });
                let realm = self.sandbox.exec(&["realm", "--store", next]).out;
                assert_eq!(self.sandbox.exec(&["fence", "adopt", "--file", "fence", realm.trim()]).code, Some(0));
            }
            self.expect_old_writes_refused();
            // These jobs start only in the steps with one store.
            if step % 2 == 0 {
                for earlier in (0..=step).step_by(2) {
                    let result = self.exec(step, &["run", "--once-for", &earlier.to_string(), "rare", "true"]);
                    assert_eq!(
                        result.code,
                        Some(if earlier == step { 0 } else { 75 }),
                        "{earlier} in {step}: {result:?}"
                    );
                }
            }
        }
    }
}

fn check(old: String, new: String) {
    let (wanted, finished, is_over) = Default::default();
    let fleet = &Fleet { sandbox: Sandbox::new(), old, new, wanted, finished, is_over };
    for url in [&fleet.old, &fleet.new] {
        assert_eq!(fleet.sandbox.exec(&["init", url]).code, Some(0));
    }
    std::fs::write(fleet.sandbox.path("count.sh"), COUNT).unwrap();
    std::fs::write(fleet.sandbox.path("counter"), "").unwrap();
    thread::scope(|scope| {
        let _stop = Stop(fleet);
        let roles = (0..HOSTS).flat_map(|host| (0..ROLES.len()).map(move |role| (host, role)));
        roles.for_each(|(host, role)| drop(scope.spawn(move || fleet.work(host, role))));
        fleet.run_steps();
    });

    let counter = fleet.sandbox.read("counter");
    let is_exact = counter.lines().enumerate().all(|(at, line)| line.starts_with(&format!("{at} ")));
    assert!(is_exact && counter.lines().count() >= HOSTS * STEPS, "{counter}");
    let periods = fleet.sandbox.read("periods");
    assert_eq!(periods.lines().collect::<HashSet<_>>().len(), periods.lines().count(), "{periods}");
    for step in 0..STEPS {
        let again = fleet.exec(STEPS - 1, &["run", "--once-for", &step.to_string(), "killed", "true"]);
        assert_eq!(again.code, Some(75), "the job killed in step {step} ran again: {again:?}");
    }
}

#[test]
#[ignore = "full tier"]
fn from_redis_to_postgres_and_back() {
    // A fence needs durable tokens.
    let redis = RedisServer::start(&["--appendonly", "yes", "--appendfsync", "always"]);
    let postgres = PostgresServer::start(&[]);
    check(with_long_timeouts(redis.url()), with_long_timeouts(postgres.url()));
}

#[test]
#[ignore = "full tier"]
fn from_postgres_to_etcd_and_back() {
    let (postgres, etcd) = (PostgresServer::start(&[]), Etcd::start(1));
    check(with_long_timeouts(postgres.url()), with_long_timeouts(format!("etcd://{}", etcd.endpoints()[0])));
}
