//! Pruning: removing the rows of names that nobody locks any more.

use std::time::Duration;

use lock_core::{Attempt, Claim, LockStore, Share};
use lock_testkit::{MariaDb, equal, eventually};
use sqlx::{Connection, MySqlConnection};

use crate::fixture::{LONG, Table, grant, init, locks, name, open, request};

/// Inserts this many rows of names that nobody has locked for eight days.
fn insert_old_rows(table: &Table, rows: usize) {
    table.server.sql(&format!(
        "insert into {} (name, holder, state, token, since, expires_at)
         select concat('old ', seq), repeat('0', 16), if(seq % 2, 'free', 'held'), seq, utc_timestamp(),
             utc_timestamp() - interval 8 day from seq_1_to_{rows}",
        table.name
    ));
}

fn count_old_rows(table: &Table) -> usize {
    table.server.sql(&format!("select count(*) from {} where name like 'old %'", table.name)).parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn that_old_rows_cannot_be_removed_harms_nobody() {
    let table = Table::new().await;
    insert_old_rows(&table, 10);
    table.server.sql(&format!("revoke delete on locks.{0} from {0}@'127.0.0.1'", table.name));
    let locks = locks(&table.open().await);
    let mut guards = tokio::task::JoinSet::new();
    (0..1_000).for_each(|number| drop(guards.spawn(locks.lock(format!("job {number}")).acquire())));
    assert!(guards.join_all().await.iter().all(Result::is_ok), "nobody else notices");
    eventually("their rows", async || equal(count_old_rows(&table), 10)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_who_comes_while_old_rows_are_removed_keeps_its_name() {
    // Nobody else has transactions on this server.
    let server = MariaDb::start(&[]);
    init(&server.url()).await.unwrap();
    let store = open(&server.url()).await;
    // Pruning looks for readers of this name first.
    grant(&*store, &Claim::new(name("a"), LONG).with_share(Share::Read)).await;
    let first = Claim::new(name("job"), LONG).with_share(Share::Read);
    grant(&*store, &first).await;
    store.release(&first, Duration::ZERO).await.unwrap();
    // The next reader, with the steps of its grant drawn out.
    let mut reader = MySqlConnection::connect(&server.url()).await.unwrap();
    let token = "start transaction; update leasehold set token = token + 1 where name = 'job'";
    sqlx::raw_sql(token).execute(&mut reader).await.unwrap();
    let pruning = tokio::spawn({
        let store = store.clone();
        async move { store.prune(Duration::ZERO).await }
    });
    let waiting = "select count(*) from information_schema.innodb_trx where trx_state = 'LOCK WAIT'";
    eventually("pruning waits for the row", async || server.sql(waiting) != "0").await;
    let share = "insert into leasehold_shares (name, holder, state, token, most, since, expires_at)
        select name, repeat('1', 16), 'held', token, 4294967295, utc_timestamp(), utc_timestamp() + interval 1 hour
        from leasehold where name = 'job';
        commit";
    sqlx::raw_sql(share).execute(&mut reader).await.unwrap();
    pruning.await.unwrap().unwrap();
    let attempt = request(&*store, &Claim::new(name("job"), LONG)).await;
    assert!(matches!(attempt, Attempt::Held(_)), "the name was granted beside a reader: {attempt:?}");
}
