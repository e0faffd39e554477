//! Pruning the rows of unused names.

use std::time::Duration;

use lock_core::{Attempt, Claim, LockStore, Share};
use lock_testkit::{MariaDb, equal, eventually};
use sqlx::{Connection, MySqlConnection};

use crate::fixture::{LONG_TTL, Table, grant, init, locks, name, open, request};
use crate::scene::{Ending, SHARES, Scene, new_claim, rival_of};

/// Inserts rows of names that have been unused for eight days.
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
async fn pruning_failure_fails_no_request() {
    let table = Table::new().await;
    insert_old_rows(&table, 10);
    table.server.sql(&format!("revoke delete on locks.{0} from {0}@'127.0.0.1'", table.name));
    let locks = locks(&table.open().await);
    let mut guards = tokio::task::JoinSet::new();
    (0..1_000).for_each(|number| drop(guards.spawn(locks.lock(format!("job {number}")).acquire())));
    assert!(guards.join_all().await.iter().all(Result::is_ok), "a request failed because pruning did");
    eventually("the old rows to remain", async || equal(count_old_rows(&table), 10)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reader_granted_during_pruning_keeps_its_lock() {
    // A dedicated server, because the test counts its row lock waits.
    let server = MariaDb::start(&[]);
    init(&server.url()).await.unwrap();
    let store = open(&server.url()).await;
    // Pruning looks for readers of this name first.
    grant(&*store, &Claim::new(name("a"), LONG_TTL).with_share(Share::Read)).await;
    let first = Claim::new(name("job"), LONG_TTL).with_share(Share::Read);
    grant(&*store, &first).await;
    store.release(&first, Duration::ZERO).await.unwrap();
    // Imitate the next reader's grant, statement by statement.
    let mut reader = MySqlConnection::connect(&server.url()).await.unwrap();
    let token = "start transaction; update leasehold set token = token + 1 where name = 'job'";
    sqlx::raw_sql(token).execute(&mut reader).await.unwrap();
    let pruning = tokio::spawn({
        let store = store.clone();
        async move { store.prune(Duration::ZERO).await }
    });
    // `innodb_trx` would not do, because it is not refreshed while it is polled.
    let waiting = "select variable_value from information_schema.global_status
        where variable_name = 'Innodb_row_lock_current_waits'";
    eventually("pruning waits for the row", async || equal(server.sql(waiting), "1")).await;
    let share = "insert into leasehold_shares (name, holder, state, token, most, since, expires_at)
        select name, repeat('1', 16), 'held', token, 4294967295, utc_timestamp(), utc_timestamp() + interval 1 hour
        from leasehold where name = 'job';
        commit";
    sqlx::raw_sql(share).execute(&mut reader).await.unwrap();
    pruning.await.unwrap().unwrap();
    let attempt = request(&*store, &Claim::new(name("job"), LONG_TTL)).await;
    assert!(matches!(attempt, Attempt::Held(_)), "the lock was granted despite a reader: {attempt:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pruning_keeps_leases_and_minimum_holds_and_never_lowers_the_floor() {
    let scene = Scene::new().await;
    let mut kept = Vec::new();
    for share in SHARES {
        let [held, lingering] = ["held", "lingering"].map(|case| new_claim(share, case));
        grant(&*scene.store, &held).await;
        grant(&*scene.store, &lingering).await;
        scene.end(&lingering, Ending::MinimumHold).await;
        kept.extend([held, lingering]);
    }
    let idle = new_claim(Share::Lock, "idle");
    grant(&*scene.store, &idle).await;
    let last = scene.end(&idle, Ending::Expiry).await;

    for removed in [1, 0] {
        assert_eq!(scene.other.prune(Duration::ZERO).await.unwrap(), removed);
    }
    for claim in &kept {
        scene.assert_excludes(claim).await;
    }
    let next = grant(&*scene.other, &rival_of(&idle, Share::Lock)).await;
    assert!(next > last, "{next} after {last}");
}
