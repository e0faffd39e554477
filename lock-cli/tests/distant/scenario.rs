//! What a distant host does with one store. A nearby process supplies the held locks, and checks the effects.

use std::ops::Range;
use std::time::Instant;

use leasehold::scheduling::{RunOutcome, Start};
use leasehold::store::kit::erased::join_all;
use leasehold::{LockGuard, Locks};
use lock_testkit::{bounded, wait_until};
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};

use crate::deployment::{Deployment, ROUND_TRIP};
use crate::serve::fixture::{Store, sample};

const NAMES: usize = 100;
const JOBS: usize = 40;
const SIMULTANEOUS_JOBS: usize = 20;
/// No period ends during the test.
const SCHEDULE: &str = "100y";

struct Scenario<'d> {
    deployment: &'d Deployment,
    far: Store,
    near: Locks,
    runtime: Runtime,
}

pub(crate) fn run(deployment: &Deployment) {
    let far = Store::at(deployment.far_url.clone());
    far.succeed(&["init"]);
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let near = runtime.block_on(connect(&deployment.near_url));
    let scenario = Scenario { deployment, far, near, runtime };

    let guards = scenario.runtime.block_on(scenario.hold_names());
    if scenario.has_jobs() {
        scenario.runtime.block_on(scenario.start_jobs_together());
        scenario.check_jobs();
    }
    scenario.diagnose();
    scenario.show_locks(&guards[0]);
    scenario.serve();
    for guard in guards {
        scenario.runtime.block_on(guard.release()).unwrap();
    }
    scenario.run_under_many_locks();
    if deployment.has_elections() {
        scenario.elect();
    }
    scenario.hold_in_steps();
    scenario.break_lock();
    scenario.move_to_sqlite();
    scenario.prune();
    if scenario.has_jobs() {
        scenario.steer_job();
    }
    scenario.start_new_realm();
}

async fn connect(url: &str) -> Locks {
    leasehold::connect(url).await.unwrap()
}

fn job_names(numbers: Range<usize>) -> Vec<String> {
    numbers.map(|number| format!("job-{number}")).collect()
}

async fn run_job(locks: &Locks, name: &str) {
    let start = locks.lock(name).on_schedule(SCHEDULE.parse().unwrap()).start().await.unwrap();
    let Start::Started(run) = start else { panic!("{name}: {start:?}") };
    run.succeed().await.unwrap();
}

impl Scenario<'_> {
    fn has_jobs(&self) -> bool {
        self.near.guarantees().run_records
    }

    /// Runs a command from afar, and returns its output.
    fn succeed(&self, line: &str) -> String {
        let started = Instant::now();
        let output = self.far.succeed(&line.split(' ').collect::<Vec<_>>());
        println!("{}: {:.0?} for {line:.40}", self.deployment.store, started.elapsed());
        output
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.succeed(line)).unwrap()
    }

    fn is_held(&self, name: &str) -> bool {
        !self.runtime.block_on(self.near.inspect(name)).unwrap().is_empty()
    }

    async fn outcomes(&self, name: &str) -> Vec<RunOutcome> {
        self.near.runs(name).await.unwrap().iter().map(|run| run.outcome).collect()
    }

    async fn hold_names(&self) -> Vec<LockGuard> {
        let mut guards = Vec::new();
        for number in 0..NAMES {
            guards.push(self.near.lock(format!("order-{number}")).acquire().await.unwrap());
        }
        guards
    }

    async fn start_jobs_together(&self) {
        for name in job_names(SIMULTANEOUS_JOBS..JOBS) {
            run_job(&self.near, &name).await;
        }
        let names = job_names(0..SIMULTANEOUS_JOBS);
        for name in &names {
            // Reading an existing record can take more round trips.
            self.near.lock(name).on_schedule(SCHEDULE.parse().unwrap()).declare().await.unwrap();
        }
        let service = connect(&self.deployment.far_url).await;
        bounded("the jobs", join_all(names.iter().map(|name| run_job(&service, name)))).await;
        for name in &names {
            assert_eq!(self.outcomes(name).await, [RunOutcome::Succeeded], "{name}");
        }

        let started = Instant::now();
        service.inspect("unused").await.unwrap();
        assert!(started.elapsed() >= ROUND_TRIP, "the client has found a way around the proxy");
        service.close().await;
    }

    fn check_jobs(&self) {
        assert_eq!(self.json("jobs --check --json").as_array().unwrap().len(), JOBS);
        self.succeed(&format!("jobs --check {}", job_names(0..JOBS).join(" ")));
    }

    fn diagnose(&self) {
        // A test server may deserve a warning, but the distance must add none.
        let problems = |store: &Store| {
            let report = store.json(&["doctor", "--json"]);
            assert!(report["guarantees"].is_object(), "{report}");
            let mut findings = report["findings"].as_array().unwrap().clone();
            findings.retain(|finding| finding["severity"] != "info");
            findings
        };
        let nearby = problems(&Store::at(self.deployment.near_url.clone()));
        for finding in problems(&self.far) {
            assert!(nearby.iter().any(|known| known["code"] == finding["code"]), "{finding}");
        }
    }

    fn show_locks(&self, held: &LockGuard) {
        assert_eq!(self.json("list --json").as_array().unwrap().len(), NAMES);
        assert_eq!(self.json(&format!("status --json {}", held.name()))["holder"], held.holder().to_string());
        let refused = self.far.output(&["run", "--try", held.name().as_str(), "true"]);
        assert_eq!(refused.status.code(), Some(75), "{refused:?}");
    }

    fn serve(&self) {
        let server = self.far.serve(&["--interval", "1m"]);
        let metrics =
            server.wait_for("/metrics", |metrics| sample(metrics, "leasehold_store_scans_total") >= Some(1.0));
        let expect = |series: &str, value: usize| {
            assert_eq!(sample(&metrics, series), Some(value as f64), "{series}: {}", server.log());
        };
        expect("leasehold_store_up", 1);
        expect("leasehold_store_held_locks", NAMES);
        expect(r#"leasehold_store_unreadable{part="diagnosis"}"#, 0);
        if self.has_jobs() {
            expect("leasehold_store_jobs", JOBS);
        }
    }

    fn run_under_many_locks(&self) {
        let also: Vec<_> = (0..16).map(|number| format!("--also=part-{number}")).collect();
        assert_eq!(self.succeed(&format!("run {} whole -- echo ran", also.join(" "))), "ran");
        assert!(!self.is_held("whole"));
    }

    fn elect(&self) {
        let leader = ["sh", "-c", r#""$0" leader scheduler"#, env!("CARGO_BIN_EXE_leasehold")];
        let elect = [&["elect", "--value", "far", "scheduler", "--"][..], &leader].concat();
        assert_eq!(self.far.succeed(&elect), "far");
    }

    fn hold_in_steps(&self) {
        let holder = self.succeed("acquire --ttl 40s deploy");
        if self.deployment.can_extend() {
            self.succeed(&format!("extend --holder {holder} --ttl 40s deploy"));
        }
        assert!(self.is_held("deploy"));
        self.succeed(&format!("release --holder {holder} deploy"));
        assert!(!self.is_held("deploy"));
        self.succeed("wait --wait 1m deploy");
    }

    fn break_lock(&self) {
        let _guard = self.runtime.block_on(self.near.lock("stuck").acquire()).unwrap();
        self.succeed("break --now stuck");
        assert!(!self.is_held("stuck"));
    }

    fn prune(&self) {
        let expected = if self.deployment.prunes_names() { NAMES } else { 0 };
        let mut removed = 0;
        // On PostgreSQL, a released name is idle only from the time at which its lease would have expired.
        wait_until("the released names to be pruned", || {
            let output = self.far.output(&["prune", "--idle", "1s"]);
            assert!(output.status.success(), "{output:?}");
            if let Some((count, _)) = String::from_utf8_lossy(&output.stdout).split_once(' ') {
                removed += count.parse::<usize>().unwrap();
            }
            if removed >= expected { Ok(()) } else { Err(removed) }
        });
    }

    fn move_to_sqlite(&self) {
        let new = Store::sqlite();
        new.succeed(&["--store", &new.url, "--move-from", &self.deployment.far_url, "move"]);
        if self.has_jobs() {
            assert_eq!(new.json(&["jobs", "--json"]).as_array().unwrap().len(), JOBS);
        }
    }

    fn steer_job(&self) {
        self.succeed(&format!("jobs declare report --schedule {SCHEDULE}"));
        assert_eq!(self.succeed(&format!("run --schedule {SCHEDULE} report -- echo ran")), "ran");
        assert_eq!(self.runtime.block_on(self.outcomes("report")), [RunOutcome::Succeeded]);
        // Each of these fails if it finds nothing to change.
        self.succeed("jobs pause report --for 1h");
        self.succeed("jobs resume report");
        self.succeed("jobs retire report");
        self.succeed(&format!("clear report --schedule {SCHEDULE}"));
        assert_eq!(self.runtime.block_on(self.outcomes("report")), []);
    }

    fn start_new_realm(&self) {
        assert_ne!(self.succeed("realm"), self.succeed("realm --new"));
    }
}
