//! What every store must do with the data of a release, and with data of a future version.

use serde_json::Value;

use crate::compat::program::Program;
use crate::compat::releases::{self, fixture_name, is_at_least};
use crate::compat::text::{fixture, fixture_path, pinned, without_ids};

/// A store whose data can be dumped as text and loaded again.
pub(crate) trait Store {
    /// The start of the names of its fixtures.
    const NAME: &str;
    /// The release that added the store.
    const SINCE: &str;
    const HAS_READERS: bool = true;
    const HAS_PERMITS: bool = true;
    const HAS_ELECTIONS: bool = true;
    const HAS_RUNS: bool = true;
    /// The first release that orders the waiters for a lock across processes.
    const QUEUE_SINCE: Option<&str> = Some("0.1.0c");
    /// The first release that keeps its waiters where today's version lists them.
    const LISTS_WAITERS_SINCE: &str = "0.1.0c";
    /// The releases whose run records have a fixture only on other stores. No store interprets their text.
    const WITHOUT_RECORDS_FIXTURE: &[&str] = &[];
    /// Options for the locks in a fixture.
    const TTL: &str = "--ttl 10m";

    fn start() -> Self;
    fn url(&self) -> String;
    fn dump(&self) -> String;
    /// Replaces all data by a dump.
    fn load(&self, dump: &str);

    fn has_queue(release: &str) -> bool {
        Self::QUEUE_SINCE.is_some_and(|oldest| is_at_least(release, oldest))
    }

    /// False if a waiter whose entry lasts until 2100 counts as lapsed, so that only live waiters can be tested.
    fn can_load_waiters(release: &str) -> bool {
        Self::has_queue(release)
    }

    /// The wait queue, where [`dump`](Store::dump) leaves it out.
    fn dump_queue(&self) -> String {
        String::new()
    }

    /// Prepares an empty store for use.
    fn init(&self, _program: &Program) {}

    /// Upgrades the data of the first release, where that takes a step.
    fn upgrade(&self, _today: &Program) {}

    /// The part of the realm that identifies the server, and so cannot be loaded.
    fn server_id(&self) -> Option<String> {
        None
    }

    /// The server's last transaction, where tokens are transaction numbers.
    fn last_transaction(&self) -> Option<u64> {
        None
    }

    /// Checks today's realm for the data of the first release.
    fn check_upgraded_realm(first: &str, today: &str) {
        assert_eq!(today, first);
    }

    /// Hides the values in a dump that differ between runs, besides IDs and times.
    fn mask(dump: &str) -> String {
        dump.to_owned()
    }
}

/// A held name in a fixture.
struct Name {
    name: &'static str,
    /// The commands that hold it.
    holders: &'static [&'static str],
    /// The options of `run` that it keeps out.
    excludes: &'static [&'static str],
}

fn names<S: Store>(release: &str) -> Vec<Name> {
    let all = if S::HAS_READERS { &["", "--read"][..] } else { &[""] };
    let mut names = vec![Name { name: "plain/%", holders: &["run"], excludes: all }];
    if release != "0.1.0a" {
        if S::HAS_ELECTIONS {
            names.push(Name { name: "leader", holders: &["elect --value 10.0.0.7"], excludes: &[""] });
        }
        if S::HAS_READERS {
            names.push(Name { name: "writer", holders: &["run --write"], excludes: all });
            names.push(Name { name: "readers", holders: &["run --read", "run --read"], excludes: &["", "--write"] });
        }
        if S::HAS_PERMITS {
            let holders = &["run --slots 2", "run --slots 2"];
            names.push(Name { name: "permits", holders, excludes: &["--slots 2", "--slots 3"] });
        }
    }
    names
}

/// Lets `program` write what the last release's fixture has, and returns the fixture.
fn record<S: Store>(store: &S, program: &Program) -> String {
    store.load("");
    store.init(program);
    let token = [(); 3].map(|()| program.token("released"))[2];
    program.ok(&format!("run {} --hold-at-least 10m lingering -- true", S::TTL));
    let commands = names::<S>(releases::last()).into_iter().flat_map(|Name { name, holders, .. }| {
        holders.iter().map(move |holder| format!("{holder} {} --wait 60s --info fixture {name}", S::TTL))
    });
    let mut realm = program.ok("realm");
    if let Some(id) = store.server_id() {
        realm = realm.replace(&id, "SERVER");
    }
    let _held: Vec<_> = commands.map(|command| program.hold(&command)).collect();
    format!("-- realm {realm}\n-- token {token}\n{}", pinned(&store.dump()))
}

/// Loads a fixture, and returns its realm and the last token of the name `released`.
pub(crate) fn load<S: Store>(store: &S, release: &str) -> (String, u64) {
    let text = fixture(&fixture_name(S::NAME, release));
    let [realm, token, dump] = text.splitn(3, '\n').collect::<Vec<_>>()[..] else { panic!("no header: {text}") };
    store.load(dump);
    let realm = realm.strip_prefix("-- realm ").unwrap().replace("SERVER", &store.server_id().unwrap_or_default());
    (realm, token.strip_prefix("-- token ").unwrap().parse().unwrap())
}

/// Checks that `program` stores the same as the last release did.
fn check_writer<S: Store>(store: &S, program: &Program) {
    let release = releases::last();
    let lines = |dump: &str| {
        let masked = S::mask(&without_ids(dump));
        let lines = masked.lines().filter(|line| !line.starts_with("-- "));
        let mut lines: Vec<_> = lines.map(|line| line.trim().to_owned()).collect();
        lines.sort();
        lines
    };
    // Through the server, whose version decides how a schema is printed.
    load(store, release);
    let (released, written) = (lines(&pinned(&store.dump())), lines(&record(store, program)));
    let only = |these: &[String], others: &[String]| -> String {
        these.iter().filter(|line| !others.contains(line)).map(|line| format!("  {line}\n")).collect()
    };
    assert!(
        released == written,
        "the stored format has changed\nonly in {release}:\n{}only written now:\n{}",
        only(&released, &written),
        only(&written, &released)
    );
}

fn check_reader<S: Store>(store: &S, release: &str) {
    let (realm, token) = load(store, release);
    let today = Program::today(&store.url());
    if release == "0.1.0a" {
        store.upgrade(&today);
        S::check_upgraded_realm(&realm, &today.ok("realm"));
    } else {
        assert_eq!(today.ok("realm"), realm);
    }
    let stored = fixture(&fixture_name(S::NAME, release)).replace('-', "");
    let listed: Vec<Value> = serde_json::from_str(&today.ok("list --json")).unwrap();
    for Name { name, holders, excludes } in names::<S>(release) {
        let shown: Vec<_> = listed.iter().filter(|by| by["name"] == name).collect();
        assert_eq!(shown.len(), holders.len(), "{name} of {release}: {listed:?}");
        for by in shown {
            assert!(by["held"] == true && (by["info"] == "fixture" || name == "leader"), "{by}");
            assert!(stored.contains(by["holder"].as_str().unwrap()), "{by}");
        }
        for options in excludes {
            today.expect(75, &format!("run --try {options} {name} -- true"));
        }
    }
    if release != "0.1.0a" {
        if S::HAS_ELECTIONS {
            assert_eq!(today.ok("leader leader"), "10.0.0.7");
        }
        today.expect(75, "run --try lingering -- true");
        if S::HAS_READERS {
            today.ok("run --try --read readers -- true");
        }
    }
    let last = store.last_transaction().unwrap_or(token);
    assert!(today.token("released") > last, "tokens of {release} do not rise");
}

/// The releases with a fixture of leases, oldest first. 0.1.1 to 0.1.8 store leases as 0.1.0c does, so they have a
/// fixture only for a store that they added.
fn with_leases<S: Store>() -> Vec<&'static str> {
    let mut recorded = releases::since(S::SINCE);
    let is_unchanged = |release| is_at_least(release, "0.1.1") && is_at_least("0.1.8", release);
    recorded.retain(|release| *release == S::SINCE || !is_unchanged(release));
    recorded
}

/// Every release's fixture opens, and today's version writes what the last release wrote.
pub(crate) fn formats_are_kept<S: Store>() {
    let store = S::start();
    for release in with_leases::<S>() {
        check_reader(&store, release);
    }
    check_writer(&store, &Program::today(&store.url()));
}

/// The newest fixture is what the last release writes. If it is missing, it is recorded.
pub(crate) fn fixture_is_genuine<S: Store>() {
    let store = S::start();
    let program = Program::released(&store.url());
    let path = fixture_path(&fixture_name(S::NAME, releases::last()));
    if !path.exists() {
        std::fs::write(path, record(&store, &program)).unwrap();
    }
    check_writer(&store, &program);
}

/// Checks that `name` is shown as taken, and is refused to `run` with each of these options.
#[track_caller]
pub(crate) fn assert_taken(store: &impl Store, name: &str, options: &[&str]) {
    let today = Program::today(&store.url());
    for options in options {
        today.expect(75, &format!("run --try {options} {name} -- true"));
    }
    today.expect(75, &format!("run --wait 100ms {} {name} -- true", options[0]));
    assert_ne!(today.ok(&format!("status {name}")), "free");
}
