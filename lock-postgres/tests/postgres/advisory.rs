//! Advisory locks, and their interaction with other programs.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use lock_core::{Attempt, BreakMode, Claim, Locks, LossReason, ReleaseOutcome, Space};
use lock_testkit::fixture::retry;
use lock_testkit::{PostgresServer, Process, Proxy, equal, eventually};

use crate::fixture::{LONG_TTL, grant, grant_eventually, init, name, open_any, shared_server};

/// A `psql` session, which prints the result of each statement.
struct Psql(Process, BufReader<std::process::ChildStdout>);

impl Psql {
    fn start(server: &PostgresServer) -> Psql {
        let mut command = server.psql_command();
        let mut process = Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()));
        let out = BufReader::new(process.child().stdout.take().unwrap());
        Psql(process, out)
    }

    fn execute(&mut self, statement: &str) -> String {
        self.0.child().stdin.as_mut().unwrap().write_all(format!("{statement};\n").as_bytes()).unwrap();
        let mut line = String::new();
        self.1.read_line(&mut line).unwrap();
        line.trim().to_owned()
    }
}

/// Creates a table on the shared server. Advisory locks are per database, so each test also needs distinct lock names.
async fn new_table(key: &str) -> (Arc<PostgresServer>, String, String) {
    static TABLES: AtomicU32 = AtomicU32::new(0);
    let (server, number) = (shared_server(), TABLES.fetch_add(1, Ordering::Relaxed));
    let table = format!("advisory{number}.lease");
    let url = format!("{}?table={table}&mode=advisory&key_form={key}", server.url());
    init(&url).await.unwrap();
    (server, url, table)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn psql_excludes_and_is_excluded() {
    let (server, url, _) = new_table("raw").await;
    let store = open_any(&url).await.unwrap();
    let mut psql = Psql::start(&server);
    for (text, key) in [("42", "42"), ("-7", "-7"), ("4,-2", "4, -2"), ("9223372036854775807", "9223372036854775807")] {
        let claim = Claim::new(name(text), LONG_TTL);
        assert_eq!(psql.execute(&format!("select pg_advisory_lock({key}) is not null")), "t");
        let Attempt::Held(held) = store.request(&claim).await.unwrap() else { panic!("{key} is held by psql") };
        assert_eq!(held.by.holder, None, "another program's lock has a holder ID");
        assert!(store.inspect(claim.name(), Space::Locks).await.unwrap().pop().is_some_and(|by| by.holder.is_none()));
        assert_eq!(psql.execute(&format!("select pg_advisory_unlock({key})")), "t");
        grant_eventually(&*store, &claim).await;
        assert_eq!(psql.execute(&format!("select pg_try_advisory_lock({key})")), "f", "{key}");
        assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
        assert_eq!(psql.execute(&format!("select pg_try_advisory_lock({key})")), "t", "{key}");
        psql.execute(&format!("select pg_advisory_unlock({key})"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_acquires_after_psql_disconnects() {
    let (server, url, table) = new_table("raw").await;
    let locks = Locks::builder_of(open_any(&url).await.unwrap()).ttl(LONG_TTL).build();
    let mut psql = Psql::start(&server);
    psql.execute("select pg_advisory_lock(1042) is not null");
    let mut waiters = tokio::task::JoinSet::new();
    (0..20).for_each(|_| drop(waiters.spawn(locks.lock("1042").acquire())));
    tokio::task::yield_now().await;
    let waiting = format!("wait_event_type = 'Lock' and application_name = 'leasehold {table}'");
    let waiting = format!("select count(*) from pg_stat_activity where {waiting}");
    assert_eq!(server.psql(&waiting), "0", "a waiter is blocked in the server");
    // Ending the process closes its connection.
    drop(psql);
    // Tasks start in any order, so any waiter can be first.
    let first = waiters.join_next().await.unwrap().unwrap().unwrap();
    assert_eq!(server.psql("select pg_try_advisory_lock(1042)"), "f");
    waiters.shutdown().await;
    first.release().await.unwrap();
    locks.close().await;
    eventually("a lock that is free", async || equal(server.psql("select pg_try_advisory_lock(1042)"), "t")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sqlx_advisory_lock_excludes_and_is_excluded() {
    let (server, url, _) = new_table("sqlx").await;
    let store = open_any(&url).await.unwrap();
    let mut connection = <sqlx::PgConnection as sqlx::Connection>::connect(&server.url()).await.unwrap();
    let theirs = sqlx::postgres::PgAdvisoryLock::new("nightly report");
    let claim = Claim::new(name("nightly report"), LONG_TTL);
    let held = theirs.acquire(&mut connection).await.unwrap();
    assert!(matches!(store.request(&claim).await.unwrap(), Attempt::Held(_)));
    held.release_now().await.unwrap();
    grant(&*store, &claim).await;
    let refused = theirs.try_acquire(&mut connection).await.unwrap();
    assert!(refused.is_right(), "a held lock was granted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn terminated_connection_loses_its_locks_at_once() {
    let (server, url, table) = new_table("sqlx").await;
    let locks = Locks::builder_of(open_any(&url).await.unwrap()).ttl(LONG_TTL).build();
    let guards = [locks.lock("a").acquire().await.unwrap(), locks.lock("b").acquire().await.unwrap()];
    let own = format!("pid in (select pid from pg_stat_activity where application_name = 'leasehold {table}')");
    server.psql(&format!("select pg_terminate_backend(pid) from pg_locks where locktype = 'advisory' and {own}"));
    for guard in &guards {
        // The next renewal would be minutes away.
        assert_eq!(guard.lost().await, LossReason::SessionEnded);
    }
    let again = locks.lock("a").acquire().await.unwrap();
    assert!(again.token_if_any() > guards[0].token_if_any());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_server_ends_the_session() {
    let server = PostgresServer::start(&[]);
    let url = format!("{}?mode=advisory&key_form=sqlx", server.url());
    init(&url).await.unwrap();
    let url = format!("{url}&response_timeout=2s");
    let locks = Locks::builder_of(retry(|| open_any(&url)).await).ttl(LONG_TTL).build();
    let guard = retry(|| locks.lock("job").acquire()).await;
    server.pause();
    assert_eq!(guard.lost().await, LossReason::SessionEnded, "the heartbeat should time out");
    server.resume();
    let next = retry(|| locks.lock("job").acquire()).await;
    assert!(next.token_if_any() > guard.token_if_any());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn break_terminates_an_unresponsive_holder() {
    let (server, url, table) = new_table("sqlx").await;
    let store = open_any(&url).await.unwrap();
    // Imitate the lock and row of a holder whose process is stopped.
    let claim = Claim::new(name("stands still"), LONG_TTL);
    grant(&*store, &claim).await;
    let place = server.psql(&format!("select place from {table}"));
    store.release(&claim, Duration::ZERO).await.unwrap();
    let mut psql = Psql::start(&server);
    let key = place.split_once(':').unwrap().1.to_owned();
    let parts: Vec<i64> = key.split(':').map(|part| part.parse().unwrap()).collect();
    psql.execute(&format!("select pg_advisory_lock(({}::bigint << 32) | {}) is not null", parts[0], parts[1]));
    let pid = psql.execute("select pg_backend_pid()");
    server.psql(&format!("update {table} set holder = '{}', place = '{pid}:{key}', info = null", claim.holder()));
    let seen = store.inspect(claim.name(), Space::Locks).await.unwrap().pop().unwrap();
    assert_eq!(seen.holder, Some(claim.holder()));
    let broken = store.break_lock(claim.name(), &seen, BreakMode::Now).await.unwrap().unwrap();
    assert_eq!(broken.free_in, Duration::ZERO);
    let next = grant(&*store, &Claim::new(name("stands still"), LONG_TTL)).await;
    assert!(next > broken.token.unwrap());
    drop(psql);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locked_row_affects_no_other_lock() {
    let (server, url, table) = new_table("sqlx").await;
    let locks = Locks::builder_of(open_any(&url).await.unwrap()).ttl(LONG_TTL).build();
    let mut guards = Vec::new();
    for number in 0..50 {
        guards.push(locks.lock(format!("kept {number}")).acquire().await.unwrap());
    }
    let mut psql = Psql::start(&server);
    psql.execute(&format!("begin; select 1 from {table} where name = 'kept 7' for update"));
    let refused = guards.remove(7).release().await.unwrap_err();
    assert!(refused.is_retryable() && !refused.may_have_taken_effect(), "{refused:?}");
    for guard in &guards {
        guard.renew().await.unwrap();
        assert!(guard.is_valid());
    }
    // Another holder's request for that name delays no other lock either.
    assert!(locks.lock("kept 7").try_acquire().await.is_ok_and(|attempt| attempt.is_none()));
    assert!(guards.iter().all(|guard| guard.is_valid()));
    psql.execute("rollback; select 1");
    // The withdrawal releases it in the background.
    let again = locks.lock("kept 7").acquire().await.unwrap();
    again.release().await.unwrap();
    assert!(guards.iter().all(|guard| guard.is_valid()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_row_leaks_no_lock_and_fails_no_other() {
    let (server, url, table) = new_table("raw").await;
    let store = open_any(&url).await.unwrap();
    let schema = table.split('.').next().unwrap();
    server.psql(&format!(
        "create function {schema}.refuse() returns trigger language plpgsql as $$ begin
             if new.name = '2007' then raise 'not this one'; end if; return new; end $$;
         create trigger refuse before insert or update on {table} for each row execute function {schema}.refuse()"
    ));
    // In the second round the rows exist.
    for _ in 0..2 {
        let mut requests = tokio::task::JoinSet::new();
        for number in 2_000..2_040 {
            let (store, claim) = (store.clone(), Claim::new(name(&number.to_string()), LONG_TTL));
            requests.spawn(async move {
                let attempt = store.request(&claim).await;
                (number, claim, attempt)
            });
        }
        for (number, claim, attempt) in requests.join_all().await {
            match attempt {
                Err(error) => assert!(number == 2_007 && !error.may_have_taken_effect(), "{number}: {error}"),
                Ok(attempt) => assert!(matches!(attempt, Attempt::Granted(_)) && number != 2_007, "{number}"),
            }
            let released = store.release(&claim, Duration::ZERO).await.unwrap();
            assert_eq!(released == ReleaseOutcome::Held, number != 2_007);
        }
        // A transaction-level lock, because the session may briefly outlive `psql`.
        assert_eq!(server.psql("select pg_try_advisory_xact_lock(2007)"), "t");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_requests_for_one_key_grant_one() {
    let (_server, url, _) = new_table("with_advisory_lock").await;
    let store = open_any(&url).await.unwrap();
    // "plumless" and "buckeroo" have the same CRC-32.
    let claims: Vec<_> =
        (0..40).map(|number| Claim::new(name(["plumless", "buckeroo"][number % 2]), LONG_TTL)).collect();
    for _ in 0..3 {
        let mut requests = tokio::task::JoinSet::new();
        for claim in claims.clone() {
            let store = store.clone();
            requests.spawn(async move {
                let granted = matches!(store.request(&claim).await.unwrap(), Attempt::Granted(_));
                granted.then_some(claim)
            });
        }
        let holders: Vec<_> = requests.join_all().await.into_iter().flatten().collect();
        assert_eq!(holders.len(), 1);
        assert_eq!(store.release(&holders[0], Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn full_lock_table_refuses_new_locks_and_keeps_held_ones() {
    let server = PostgresServer::start(&["max_locks_per_transaction=10", "max_connections=20"]);
    let url = format!("{}?mode=advisory&key_form=sqlx", server.url());
    init(&url).await.unwrap();
    let locks = Locks::builder_of(open_any(&url).await.unwrap()).ttl(LONG_TTL).build();
    let (mut guards, mut refused) = (Vec::new(), None);
    while refused.is_none() {
        assert!(guards.len() < 100_000, "the server's lock table never filled up");
        let requests: Vec<_> =
            (0..100).map(|one| locks.lock(format!("{} of {one}", guards.len())).try_acquire()).collect();
        let requests: Vec<_> = requests.into_iter().map(tokio::spawn).collect();
        for request in requests {
            match request.await.unwrap() {
                Ok(guard) => guards.extend(guard),
                Err(error) => refused = Some(error),
            }
        }
    }
    let refused = refused.unwrap();
    assert!(refused.to_string().contains("max_locks_per_transaction"), "{refused}");
    for guard in &guards {
        guard.renew().await.unwrap();
        assert!(guard.is_valid());
    }
    // Releasing locks makes room.
    for guard in guards.drain(..200) {
        guard.release().await.unwrap();
    }
    let again = locks.lock("in the new room").acquire().await.unwrap();
    assert!(guards.iter().chain([&again]).all(|guard| guard.is_valid()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn ten_thousand_locks_are_held_listed_and_released() {
    let server = PostgresServer::start(&["max_locks_per_transaction=256"]);
    let url = format!("{}?mode=advisory&key_form=sqlx", server.url());
    init(&url).await.unwrap();
    let store = open_any(&url).await.unwrap();
    let locks = Locks::builder_of(store.clone()).build();
    let mut requests = tokio::task::JoinSet::new();
    (0..10_000).for_each(|number| drop(requests.spawn(locks.lock(format!("one of many {number}")).acquire())));
    let guards: Vec<_> = requests.join_all().await.into_iter().map(Result::unwrap).collect();
    let held = "select count(*) from pg_locks where locktype = 'advisory'";
    assert_eq!(server.psql(held), "10000");
    guards[0].renew().await.unwrap();
    assert_eq!(store.list(Space::Locks, None, 20_000).await.unwrap().len(), 10_000);
    assert!(guards.iter().all(|guard| guard.is_valid()));
    drop(guards);
    locks.close().await;
    eventually("the release of all locks", async || equal(server.psql(held), "0")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grant_that_overlaps_a_renewal_is_returned_unless_revoked() {
    let (server, url, _) = new_table("sqlx").await;
    let proxy = Proxy::to(server.port());
    let proxied = url.replace(&format!(":{}/", server.port()), &format!(":{}/", proxy.port()));
    let store = open_any(&proxied).await.unwrap();
    let locks = Locks::builder_of(store.clone()).ttl(LONG_TTL).build();
    let on_same_session = locks.lock("same session").acquire().await.unwrap();
    for is_revoked in [false, true] {
        let job = name(&format!("late reply {is_revoked}"));
        let claim = Claim::new(job.clone(), LONG_TTL);

        // The request is sent at its first poll, and is not polled again until the session was renewed.
        let mut request = store.request(&claim);
        // Otherwise the reply could arrive within this poll.
        proxy.hold_replies();
        assert!(request.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        proxy.forward();
        let has_holder = async || locks.inspect(&job).await.unwrap().iter().any(|by| by.holder.is_some());
        eventually("the grant", has_holder).await;
        if is_revoked {
            let seen = locks.inspect(&job).await.unwrap().remove(0);
            locks.break_lock(&job, &seen, BreakMode::Revoke).await.unwrap().unwrap();
        }
        on_same_session.renew().await.unwrap();

        let attempt = request.await.unwrap();
        assert_eq!(matches!(attempt, Attempt::Held(_)), is_revoked, "{attempt:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_waiter_rarely_reads_pg_locks_and_learns_of_a_new_holder() {
    // A dedicated server, because the test counts its statements.
    let server = PostgresServer::start(&["shared_preload_libraries=pg_stat_statements"]);
    server.psql("create extension pg_stat_statements");
    let url = format!("{}?mode=advisory", server.url());
    init(&url).await.unwrap();
    let holders = open_any(&url).await.unwrap();
    let waiters = open_any(&url).await.unwrap();
    let holder_seen_by = async |claim: &Claim| match waiters.request(claim).await.unwrap() {
        Attempt::Held(held) => held.by.holder,
        Attempt::Granted(_) => panic!("a held lock was granted"),
    };
    let [first, second, trying] = [(); 3].map(|()| Claim::new(name("42"), LONG_TTL));
    let waiting = Claim::queueing(name("42"), LONG_TTL);
    grant(&*holders, &first).await;
    assert_eq!(holder_seen_by(&trying).await, Some(first.holder()));

    server.psql("select pg_stat_statements_reset()");
    let started = Instant::now();
    for _ in 0..50 {
        assert_eq!(holder_seen_by(&waiting).await, Some(first.holder()));
    }
    let reads: u64 = server.psql("select sum(calls) from pg_stat_statements where query ~ 'pg_locks'").parse().unwrap();
    assert!(reads <= 1 + started.elapsed().as_secs(), "{reads} reads in {:?}", started.elapsed());

    holders.release(&first, Duration::ZERO).await.unwrap();
    grant(&*holders, &second).await;
    assert_eq!(holder_seen_by(&trying).await, Some(second.holder()), "a try must always read the holder");
    eventually("the new holder", async || equal(holder_seen_by(&waiting).await, Some(second.holder()))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn computed_ttls_keep_few_connections_and_free_no_lock() {
    let (server, url, table) = new_table("raw").await;
    let locks = Locks::builder_of(open_any(&url).await.unwrap()).build();
    let held = locks.lock("8801").ttl(Duration::from_secs(500)).acquire().await.unwrap();
    let revoked = locks.lock("8802").ttl(Duration::from_secs(501)).acquire().await.unwrap();
    let seen = locks.inspect("8802").await.unwrap().remove(0);
    locks.break_lock("8802", &seen, BreakMode::Revoke).await.unwrap().unwrap();
    revoked.renew().await.unwrap_err();
    drop(revoked);

    for seconds in (600..900).step_by(10) {
        locks.lock("8803").ttl(Duration::from_secs(seconds)).run(async |_| ()).await.unwrap();
    }
    let count = format!("select count(*) from pg_stat_activity where application_name = 'leasehold {table}'");
    // Six are idle, two have a lock, and up to two serve other calls.
    eventually("8 to 10 connections", async || (8..=10).contains(&server.psql(&count).parse::<u32>().unwrap())).await;
    assert_eq!(server.psql("select pg_try_advisory_lock(8802)"), "f", "the revoked lock was freed early");
    held.release().await.unwrap();
}
