//! The guide to changing stores and the cost of a move, on real servers.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::thread;

use lock_testkit::{MongoDb, Nats, PostgresServer, RedisServer, wait_until};

use crate::command::sandbox::{CommandOutput, Sandbox, until, with_long_timeouts};

const GUIDE: &str = include_str!("../../../docs/guides/changing-stores.md");
const WRITERS: usize = 2;

/// Reads the counter and writes its successor behind the fence, so that two holders at once would lose an update.
const INCREMENT: &str = r#"set -e
n=$(psql "$DB" -XAtc 'select n from counter')
psql "$DB" -Xq -v ON_ERROR_STOP=1 -1 -c "select enter_fence('ledger', '$LEASEHOLD_SEQUENCER')" -c "update counter set n = $n + 1"
"$LEASEHOLD" fence run --file ledger.fence -- echo "$LEASEHOLD_SEQUENCER" >> writes"#;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Deployment {
    Old,
    Both,
    New,
}

struct Fleet {
    sandbox: Sandbox,
    old: String,
    new: String,
    database: PostgresServer,
    /// The deployment of each writer's next command. `None` ends the writer.
    wanted: [Mutex<Option<Deployment>>; WRITERS],
    /// The deployment of each writer's last finished command.
    finished: [Mutex<Option<Deployment>>; WRITERS],
    increments: AtomicUsize,
}

/// Ends the writers even if the test panics.
struct Stop<'f>(&'f Fleet);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        for wanted in &self.0.wanted {
            *wanted.lock().unwrap() = None;
        }
    }
}

impl Fleet {
    fn exec(&self, deployment: Deployment, args: &[&str]) -> CommandOutput {
        let options: &[&str] = match deployment {
            Deployment::Old => &["--store", &self.old],
            Deployment::Both => &["--store", &self.new, "--move-from", &self.old],
            Deployment::New => &["--store", &self.new],
        };
        let mut command = self.sandbox.leasehold(&[options, args].concat());
        command.env("OLD", &self.old).env("NEW", &self.new).env("DB", self.database.url());
        CommandOutput::of(command.output().unwrap())
    }

    fn write(&self, writer: usize) {
        loop {
            let Some(deployment) = *self.wanted[writer].lock().unwrap() else { return };
            let result = self.exec(deployment, &["run", "ledger", "--", "sh", "-c", INCREMENT]);
            assert_eq!(result.code, Some(0), "{deployment:?}: {result:?}");
            self.increments.fetch_add(1, SeqCst);
            *self.finished[writer].lock().unwrap() = Some(deployment);
        }
    }

    /// Deploys one writer after the other, and checks that the fence refuses the writes of earlier holders.
    fn deploy(&self, deployment: Deployment) {
        for (wanted, finished) in self.wanted.iter().zip(&self.finished) {
            *wanted.lock().unwrap() = Some(deployment);
            until("a write of the new deployment", || (*finished.lock().unwrap() == Some(deployment)).then_some(()));
        }
        let writes = self.sandbox.read("writes");
        let overtaken: Vec<_> = writes.lines().rev().skip(1).collect();
        for sequencer in overtaken.iter().take(4).chain(overtaken.last()) {
            let entered = self.database.try_psql(&format!("select enter_fence('ledger', '{sequencer}')"));
            assert!(entered.is_err(), "{deployment:?}: the stale write {sequencer} passed");
        }
    }

    /// Runs a shell block of the guide, and repeats it while it exits with 75.
    fn follow(&self, block: &str) {
        let script = format!("set -e; leasehold() {{ \"$LEASEHOLD\" \"$@\"; }}\n{block}");
        let sandbox_store = self.sandbox.store();
        let result = wait_until("an exit code other than 75", || {
            let mut command =
                self.sandbox.leasehold(&["run", "--store", &sandbox_store, "operator", "sh", "-c", &script]);
            command.env("OLD", &self.old).env("NEW", &self.new).env("DB", self.database.url());
            command.env("FENCE", "ledger.fence").env("PREFIX", "ledger");
            let result = CommandOutput::of(command.output().unwrap());
            if result.code == Some(75) { Err(result) } else { Ok(result) }
        });
        assert_eq!(result.code, Some(0), "{block}: {result:?}");
    }

    /// Leaves a run record, a minimum hold and a mark under names that no other deployment has used.
    fn leave_state(&self, deployment: Deployment, name: &str) {
        let held = self.exec(deployment, &["run", "--hold-at-least", "1h", &format!("{name}-hold"), "true"]);
        assert_eq!(held.code, Some(0), "{held:?}");
        let job =
            self.exec(deployment, &["run", "--once-for", "monday", "--on-abandoned", "warn-strict", name, "false"]);
        assert_eq!(job.code, Some(1), "{job:?}");
    }

    fn expect_state(&self, deployment: Deployment, name: &str) {
        let code = |args: &[&str]| self.exec(deployment, args).code;
        assert_eq!(code(&["run", "--try", &format!("{name}-hold"), "true"]), Some(75), "the hold of {name}");
        assert_eq!(code(&["run", "--once-for", "monday", name, "true"]), Some(75), "the record of {name}");
        assert_eq!(code(&["run", "--on-abandoned", "fail", name, "true"]), Some(65), "the mark of {name}");
    }
}

#[test]
#[ignore = "full tier"]
fn guide_moves_fenced_writers_from_redis_to_postgres_and_back() {
    move_from_redis_and_back(|database| with_long_timeouts(database.url()));
}

#[test]
#[ignore = "full tier"]
fn guide_moves_fenced_writers_from_redis_to_nats_and_back() {
    let nats = Nats::start(1);
    move_from_redis_and_back(|_| nats.url("locks") + "&connect_timeout=30s&response_timeout=30s");
}

#[test]
#[ignore = "full tier"]
fn guide_moves_fenced_writers_from_redis_to_mongodb_and_back() {
    let server = MongoDb::start(1);
    move_from_redis_and_back(|_| with_long_timeouts(server.url("app")));
}

/// `new_store` gets the database that the fence protects.
fn move_from_redis_and_back(new_store: impl FnOnce(&PostgresServer) -> String) {
    let blocks: Vec<_> = GUIDE.split("```").filter_map(|block| block.strip_prefix("sh\n")).collect();
    let [prepare, copy, adopt, go_back] = blocks[..] else { panic!("the guide has other commands: {blocks:?}") };
    // A fence needs durable tokens.
    let redis = RedisServer::start(&["--appendonly", "yes", "--appendfsync", "always"]);
    let database = PostgresServer::start(&[]);
    database.psql(include_str!("../../../lock-postgres/src/fence.sql"));
    database.psql("create table counter as select 0 as n");
    let fleet = &Fleet {
        sandbox: Sandbox::new(),
        old: with_long_timeouts(redis.url()),
        new: new_store(&database),
        database,
        wanted: [(); WRITERS].map(|()| Mutex::new(Some(Deployment::Old))),
        finished: Default::default(),
        increments: AtomicUsize::new(0),
    };
    thread::scope(|scope| {
        let _stop = Stop(fleet);
        for writer in 0..WRITERS {
            scope.spawn(move || fleet.write(writer));
        }
        fleet.deploy(Deployment::Old);
        fleet.leave_state(Deployment::Old, "early");
        fleet.follow(prepare);
        fleet.deploy(Deployment::Both);
        fleet.follow(copy);
        fleet.follow(adopt);
        fleet.deploy(Deployment::New);

        fleet.expect_state(Deployment::New, "early");
        assert_eq!(fleet.exec(Deployment::New, &["clear", "--abandoned", "early"]).code, Some(0));
        fleet.leave_state(Deployment::New, "late");

        fleet.deploy(Deployment::Both);
        fleet.follow(go_back);
        fleet.deploy(Deployment::Old);
        fleet.expect_state(Deployment::Old, "late");
        let after_clear = fleet.exec(Deployment::Old, &["run", "--on-abandoned", "fail", "early", "true"]);
        assert_eq!(after_clear.code, Some(0), "a cleared mark came back: {after_clear:?}");
    });
    assert_eq!(fleet.database.psql("select n from counter"), fleet.increments.load(SeqCst).to_string());
}

#[test]
#[ignore = "full tier"]
fn run_makes_as_many_calls_with_ten_thousand_names_as_with_ten() {
    let servers = [(); 2].map(|()| RedisServer::start(&[]));
    let [old, new] = servers.each_ref().map(|server| with_long_timeouts(server.url()));
    let sandbox = Sandbox::at(new);
    let run = |name: &str| {
        let result = sandbox.exec(&["run", "--move-from", &old, "--ttl", "1h", "--once-for", "monday", name, "true"]);
        assert_eq!(result.code, Some(0), "{result:?}");
    };
    assert_eq!(sandbox.exec(&["run", "--store", &old, "made", "true"]).code, Some(0));
    // This also loads the scripts.
    run("seed");
    let calls_with = |names: usize| {
        let fill = r#"local text = assert(redis.call("get", "lock:\031runs:seed"))
            for i = 1, tonumber(ARGV[1]) do redis.call("set", "lock:\031runs:customer/" .. i, text) end
            return "filled""#;
        for server in &servers {
            assert_eq!(server.cli(&["eval", fill, "0", &names.to_string()]).trim(), "filled");
            server.cli(&["config", "resetstat"]);
        }
        run(&format!("job-{names}"));
        servers.each_ref().map(|server| {
            let statistics = server.cli(&["info", "stats"]);
            let calls = statistics.lines().find_map(|line| line.strip_prefix("total_commands_processed:"));
            calls.unwrap().trim().parse::<u64>().unwrap()
        })
    };
    let few = calls_with(10);
    println!("commands in the old and the new store: {few:?}");
    assert_eq!(calls_with(10_000), few);
}
