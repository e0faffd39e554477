//! `GET_LOCK` locks, and their interaction with existing code.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{ChildStdout, Stdio};
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, BreakMode, Claim, Clock, ErrorKind, LockStore, Locks, Registry, ReleaseOutcome, Space};
use lock_mysql::{MySqlConfig, MySqlDriver};
use lock_testkit::{MariaDb, Process, equal, eventually};

use crate::fixture::{LONG_TTL, Table, grant, grant_eventually, name, session};

/// A client that imitates existing code which uses `GET_LOCK`.
struct Other(Process, BufReader<ChildStdout>);

impl Other {
    fn connect(server: &MariaDb) -> Other {
        let mut command = server.client();
        let pipes = command.arg("--unbuffered").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = Process::start(pipes);
        let out = BufReader::new(process.child().stdout.take().unwrap());
        Other(process, out)
    }

    fn ask(&mut self, expression: &str) -> String {
        writeln!(self.0.child().stdin.as_mut().unwrap(), "select {expression};").unwrap();
        let mut line = String::new();
        self.1.read_line(&mut line).unwrap();
        line.trim().to_owned()
    }
}

async fn open(table: &Table) -> Arc<dyn LockStore> {
    let url = table.url("&mode=advisory").parse().unwrap();
    Registry::new().with(MySqlDriver).open(&url, &Clock::system()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn advisory_mode_excludes_get_lock_and_row_mode() {
    let table = Table::new().await;
    let (store, rows) = (open(&table).await, table.open().await);
    let mut other = Other::connect(&table.server);
    let claim = Claim::new(name("nightly report"), LONG_TTL);
    assert_eq!(other.ask("get_lock('nightly report', 0)"), "1");
    let Attempt::Held(held) = store.request(&claim).await.unwrap() else { panic!("a held named lock was granted") };
    assert_eq!(held.by.holder, None, "another program's lock has a holder ID");
    assert_eq!(store.inspect(claim.name(), Space::Locks).await.unwrap().len(), 1);
    assert_eq!(other.ask("release_lock('nightly report')"), "1");
    let token = grant(&*store, &claim).await;
    assert_eq!(grant(&*open(&table).await, &claim).await, token, "a retry changed the token");
    assert_eq!(other.ask("get_lock('nightly report', 0)"), "0");
    assert!(matches!(rows.request(&Claim::new(name("nightly report"), LONG_TTL)).await.unwrap(), Attempt::Held(_)));
    assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    assert_eq!(other.ask("get_lock('nightly report', 0)"), "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_acquires_after_existing_code_disconnects() {
    let table = Table::new().await;
    let locks = Locks::builder_of(open(&table).await).ttl(LONG_TTL).build();
    let mut other = Other::connect(&table.server);
    assert_eq!(other.ask("get_lock('waited for', 0)"), "1");
    let waiter = tokio::spawn(locks.lock("waited for").acquire());
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert!(!waiter.is_finished());
    // Ending the process closes its connection.
    drop(other);
    waiter.await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reconnect_retakes_only_free_named_locks() {
    let table = Table::new().await;
    let locks = Locks::builder_of(open(&table).await).ttl(LONG_TTL).build();
    let (kept, taken) = (locks.lock("kept").acquire().await.unwrap(), locks.lock("taken").acquire().await.unwrap());
    let mut other = Other::connect(&table.server);
    // One message, so that the store cannot retake the lock in between.
    let lost = "is_used_lock('taken') into @c; kill @c; select get_lock('taken', 5)";
    assert_eq!(other.ask(lost), "1");
    eventually("the other lock to be retaken", async || {
        equal(table.server.sql("select is_used_lock('kept') is not null"), "1")
    })
    .await;
    let state = format!("select state from {} where name = 'taken'", table.name);
    eventually("the end of the lease", async || equal(table.server.sql(&state), "free")).await;
    kept.renew().await.unwrap();
    assert!(taken.renew().await.is_err() && !taken.is_valid());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_or_broken_lease_frees_its_named_lock() {
    let table = Table::new().await;
    let store = open(&table).await;
    let mut other = Other::connect(&table.server);
    grant(&*store, &Claim::new(name("forgotten"), Duration::from_millis(300))).await;
    assert_eq!(other.ask("get_lock('forgotten', 60)"), "1");
    let claim = Claim::new(name("broken"), LONG_TTL);
    let token = grant(&*store, &claim).await;
    let operator = open(&table).await;
    let seen = operator.inspect(claim.name(), Space::Locks).await.unwrap().pop().unwrap();
    operator.break_lock(claim.name(), &seen, BreakMode::Now).await.unwrap().unwrap();
    assert_eq!(other.ask("get_lock('broken', 0)"), "1");
    other.ask("release_lock('broken')");
    assert!(grant_eventually(&*store, &Claim::new(name("broken"), LONG_TTL)).await > token);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_names_exclude_up_to_the_servers_limit() {
    let table = Table::new().await;
    let store = open(&table).await;
    let mut other = Other::connect(&table.server);
    for length in [64, 65, 192] {
        let long = "n".repeat(length);
        assert_eq!(other.ask(&format!("get_lock('{long}', 0)")), "1");
        assert!(
            matches!(store.request(&Claim::new(name(&long), LONG_TTL)).await.unwrap(), Attempt::Held(_)),
            "{length}"
        );
    }
    grant(&*store, &Claim::new(name(&"n".repeat(193)), LONG_TTL)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn advisory_mode_is_refused_for_correctness() {
    let table = Table::new().await;
    let locks = Locks::builder_of(open(&table).await).build();
    assert_eq!(locks.for_correctness().err().unwrap().kind(), ErrorKind::TooWeak);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn breaking_a_lock_does_not_kill_its_next_holder() {
    let table = Table::new().await;
    let (store, operator) = (open(&table).await, open(&table).await);
    let claim = Claim::new(name("passed on"), LONG_TTL);
    grant(&*store, &claim).await;
    let mut other = Other::connect(&table.server);
    let waiter = std::thread::spawn(move || (other.ask("get_lock('passed on', 600)"), other));
    let waiting = "select count(*) from information_schema.processlist where info like 'select get_lock(_passed on%'";
    eventually("the waiter", async || equal(table.server.sql(waiting), "1")).await;
    let seen = operator.inspect(claim.name(), Space::Locks).await.unwrap().pop().unwrap();
    operator.break_lock(claim.name(), &seen, BreakMode::Now).await.unwrap().unwrap();
    let (got, mut other) = waiter.join().unwrap();
    assert_eq!((&*got, &*other.ask("is_used_lock('passed on') = connection_id()")), ("1", "1"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn break_kills_only_a_stalled_holder_without_other_locks() {
    let table = Table::new().await;
    let proxy = lock_testkit::Proxy::to(table.server.port());
    let url =
        table.url("&mode=advisory").replace(&format!(":{}/", table.server.port()), &format!(":{}/", proxy.port()));
    let url = crate::fixture::patient(&url).unwrap();
    let store = Registry::new().with(MySqlDriver).open(&url, &Clock::system()).await.unwrap();
    let (operator, rows) = (open(&table).await, table.open().await);
    for one in ["stalled a", "stalled b"] {
        grant(&*store, &Claim::new(name(one), LONG_TTL)).await;
    }
    proxy.hold();
    let mut other = Other::connect(&table.server);
    assert_eq!(other.ask("get_lock('foreign', 0)"), "1");
    grant(&*rows, &Claim::new(name("foreign"), LONG_TTL)).await;
    for (broken, wait, then) in [("foreign", 0, "0"), ("stalled a", 0, "0"), ("stalled b", 20, "1")] {
        let seen = operator.inspect(&name(broken), Space::Locks).await.unwrap().pop().unwrap();
        operator.break_lock(&name(broken), &seen, BreakMode::Now).await.unwrap().unwrap();
        assert_eq!(table.server.sql(&format!("select get_lock('{broken}', {wait})")), then, "{broken}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn named_lock_survives_a_locked_table() {
    let table = Table::new().await;
    let store = open(&table).await;
    grant(&*store, &Claim::new(name("outlasts"), LONG_TTL)).await;
    let _dump = session(&table.server, &format!("lock tables {} write", table.name)).await;
    // Longer than the response timeout.
    assert_eq!(Other::connect(&table.server).ask("get_lock('outlasts', 5)"), "0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_release_keeps_the_named_lock_of_a_newer_lease() {
    let table = Table::new().await;
    let store = open(&table).await;
    assert!(store.guarantees().limits.ends_with_process);
    let old = Claim::new(name("resumed"), LONG_TTL);
    old.set_token(Some(grant(&*store, &old).await.number()));
    store.release(&old, Duration::ZERO).await.unwrap();
    grant(&*store, &old.for_member(false)).await;
    assert_eq!(store.release(&old, Duration::ZERO).await.unwrap(), ReleaseOutcome::NotHeld);
    assert_eq!(Other::connect(&table.server).ask("get_lock('resumed', 0)"), "0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_behind_existing_code_tries_the_lock_at_each_poll() {
    let table = Table::new().await;
    let store = open(&table).await;
    let mut other = Other::connect(&table.server);
    assert_eq!(other.ask("get_lock('polled', 0)"), "1");
    let claim = Claim::new(name("polled"), LONG_TTL);
    let Attempt::Held(held) = store.request(&claim).await.unwrap() else { panic!("the named lock was ignored") };
    assert!(held.retry_after <= MySqlConfig::DEFAULT_POLL_INTERVAL, "{held:?}");

    // Each request is granted the row, and uses up a token, before it finds the named lock taken.
    let token = || table.server.sql(&format!("select max(token) from {}", table.name)).parse::<u64>().unwrap();
    let before = token();
    let locks = Locks::builder_of(store).ttl(LONG_TTL).build();
    let waiter = tokio::spawn(locks.lock("polled").acquire());
    eventually("ten tries while the lock is held", async || token() >= before + 10).await;
    assert_eq!(other.ask("release_lock('polled')"), "1");
    waiter.await.unwrap().unwrap().release().await.unwrap();
}
