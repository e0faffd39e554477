//! [`Workers`]: the processes that take locks while the credentials change.

use lock_testkit::{Process, wait_until};

use crate::host::Host;

/// The longest session of the ZooKeeper fixture.
pub(crate) const TTL: &str = "10s";

pub(crate) trait Workers {
    /// Waits for work that needs the store after this call.
    fn wait_for_progress(&mut self, host: &Host);

    /// The processes that a lasting refusal must end, each with its log.
    fn processes(&mut self) -> Vec<(String, &mut Process)>;

    #[track_caller]
    fn assert_running(&mut self, host: &Host) {
        for (log, process) in self.processes() {
            assert_eq!(process.try_wait(), None, "{log}: {}", host.logs());
        }
    }
}

pub(crate) struct LeaderAndJob {
    elect: Process,
    repeat: Process,
}

impl LeaderAndJob {
    pub(crate) fn start(host: &Host) -> LeaderAndJob {
        let lead = "while echo >>leads; do sleep 0.2; done";
        let elect = ["elect", "--ttl", TTL, "service", "--", "sh", "-c", lead];
        let repeat = ["run", "--ttl", TTL, "--schedule", "3s", "--repeat", "job", "--", "sh", "-c", "echo >>runs"];
        LeaderAndJob { elect: host.start("elect.log", &elect), repeat: host.start("repeat.log", &repeat) }
    }
}

impl Workers for LeaderAndJob {
    fn wait_for_progress(&mut self, host: &Host) {
        const MAX_LINES_PER_TTL: usize = 50;
        let count = |file: &str| host.read(file).len();
        // A leader may still run on a lease from before, and a run may already have started.
        let leads = count("leads");
        let needed_leads = if leads == 0 { 1 } else { leads + MAX_LINES_PER_TTL + 1 };
        let needed_runs = count("runs") + 2;
        wait_until("a leader and two runs", || {
            self.assert_running(host);
            if count("leads") >= needed_leads && count("runs") >= needed_runs { Ok(()) } else { Err(host.logs()) }
        });
    }

    fn processes(&mut self) -> Vec<(String, &mut Process)> {
        vec![("elect.log".to_owned(), &mut self.elect), ("repeat.log".to_owned(), &mut self.repeat)]
    }
}

/// A command that waits behind another without a time limit, for the stores that have no elections.
pub(crate) struct Waiter {
    round: u32,
    holder: Process,
    waiter: Process,
}

impl Waiter {
    pub(crate) fn start(host: &Host, round: u32) -> Waiter {
        let name = format!("round-{round}");
        let holder = start_holder(host, &name);
        let log = format!("waiter-{round}.log");
        let waiter = host.start(&log, &["run", "--ttl", TTL, &name, "--", "true"]);
        wait_until("the start of the wait", || {
            if host.read(&log).contains("waiting for \"") { Ok(()) } else { Err(host.logs()) }
        });
        Waiter { round, holder, waiter }
    }
}

impl Workers for Waiter {
    /// Lets the waiter take the lock, and starts another. The holder may have lost it with its connection.
    fn wait_for_progress(&mut self, host: &Host) {
        host.write(&format!("round-{}.go", self.round), "");
        self.holder.wait();
        assert!(self.waiter.wait().success(), "{}", host.logs());
        *self = Waiter::start(host, self.round + 1);
    }

    fn processes(&mut self) -> Vec<(String, &mut Process)> {
        vec![(format!("waiter-{}.log", self.round), &mut self.waiter)]
    }
}

/// Returns once a command holds this name, which it does until the file `NAME.go` exists.
pub(crate) fn start_holder(host: &Host, name: &str) -> Process {
    let script = format!("echo >{name}.held; until test -e {name}.go; do sleep 0.1; done");
    let holder = host.start(&format!("{name}.log"), &["run", "--ttl", TTL, name, "--", "sh", "-c", &script]);
    wait_until("the grant", || if host.read(&format!("{name}.held")).is_empty() { Err(host.logs()) } else { Ok(()) });
    holder
}
