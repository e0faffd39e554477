//! Pruning the rows of unused names.

use std::sync::Mutex;

use lock_core::{Registry, Share};
use lock_postgres::PostgresDriver;
use lock_testkit::eventually;
use tracing_subscriber::fmt::MakeWriter;

use crate::fixture::{LONG_TTL, Table, grant, open, patient, try_open};
use crate::scene::{ADVISORY, Scene, claim};

/// Inserts rows of names that have been unused for eight days.
fn insert_old_rows(table: &Table, rows: usize) {
    table.server.psql(&format!(
        "insert into {} (name, token, since, expires_at)
         select 'old ' || n, n, now(), now() - interval '8 days' from generate_series(1, {rows}) n",
        table.name
    ));
}

fn count_old_rows(table: &Table) -> usize {
    table.server.psql(&format!("select count(*) from {} where name like 'old %'", table.name)).parse().unwrap()
}

/// Captures the log of all tests in this binary.
struct Log;

static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

impl std::io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        LOG.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl MakeWriter<'_> for Log {
    type Writer = Log;

    fn make_writer(&self) -> Log {
        Log
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pruning_failure_is_logged_once() {
    tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_ansi(false).with_writer(Log).init();
    let table = Table::new().await;
    insert_old_rows(&table, 10);
    let (schema, role) = (table.name.split('.').next().unwrap(), table.name.replace('.', "_"));
    table.server.psql(&format!(
        "create role {role} login; grant usage on schema {schema} to {role};
         grant select, insert, update on {} to {role}; grant select, update on {}_meta to {role}",
        table.name, table.name
    ));
    let url = table.url("").replace("postgres@", &format!("{role}@"));
    let locks = crate::fixture::locks(&try_open(&url).await.unwrap());
    let mut guards = tokio::task::JoinSet::new();
    (0..2_000).for_each(|number| drop(guards.spawn(locks.lock(format!("job {number}")).acquire())));
    assert!(guards.join_all().await.iter().all(Result::is_ok), "a request failed because pruning did");
    let warnings = || String::from_utf8_lossy(&LOG.lock().unwrap()).matches("pruning old rows failed").count();
    eventually("a warning", async || warnings() > 0).await;
    assert_eq!(warnings(), 1);
    assert_eq!(count_old_rows(&table), 10);
    drop(open(&table.url("")).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn advisory_mode_prunes_old_rows_unless_their_lock_is_held() {
    let scene = Scene::advisory().await;
    let (held, released) = (scene.hold(Share::Lock).await, scene.hold(Share::Lock).await);
    scene.release(&released).await;
    scene.age(3 * LONG_TTL).await;
    let recent = scene.hold(Share::Lock).await;
    scene.release(&recent).await;
    insert_old_rows(&scene.table, 1_500);

    let url = patient(&scene.table.url(ADVISORY)).unwrap();
    assert_eq!(Registry::new().with(PostgresDriver).prune(&url, Some(LONG_TTL)).await.unwrap(), Some(1_501));
    assert_eq!(scene.seen(&held).await.token.map(|token| token.number()), held.token());
    let token = grant(&*scene.rival, &claim(released.name(), Share::Lock)).await;
    assert!(token.number() > 1_500, "{token} may have been issued before");
}
