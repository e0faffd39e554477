//! Steps that are blocked or oversized, and their effect on other names.

use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Attempt, Claim, ErrorKind, LockStore, ReleaseOutcome, Share};
use lock_testkit::{MariaDb, equal, eventually};

use crate::fixture::{LONG_TTL, Table, grant, name, open, session};

/// Checks, on a server without other users, that no step waits there for a fenced transaction.
pub(crate) async fn nothing_waits_for_a_fenced_transaction(table: &Table) {
    let (store, t) = (table.open().await, &table.name);
    let claim = |one: &str, share| Claim::new(name(one), LONG_TTL).with_share(share);
    let (lock, lingers, reader) = (claim("a", Share::Lock), claim("b", Share::Lock), claim("c", Share::Read));
    for claim in [&lock, &lingers, &reader] {
        grant(&*store, claim).await;
    }
    let fences = format!(
        "set transaction isolation level read committed; begin;
         select 1 from {t}_fence where name in ('a', 'b') lock in share mode;
         select 1 from {t}_shares_fence lock in share mode"
    );
    let _fenced = session(&table.server, &fences).await;
    let waits = || table.server.sql("show global status like 'innodb_row_lock_waits'");
    let before = waits();
    for (claim, linger) in [(&lock, Duration::ZERO), (&lingers, LONG_TTL), (&reader, Duration::ZERO)] {
        assert_eq!(store.release(claim, linger).await.unwrap(), ReleaseOutcome::Held, "{}", claim.name());
    }
    for (one, share) in
        [("a", Share::Lock), ("a", Share::Read), ("a", Share::Write), ("b", Share::Lock), ("c", Share::Lock)]
    {
        assert!(matches!(store.request(&claim(one, share)).await.unwrap(), Attempt::Held(_)), "{one} {share}");
    }
    assert_eq!(waits(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fenced_transaction_makes_no_step_wait_in_the_server() {
    nothing_waits_for_a_fenced_transaction(&Table::on(MariaDb::start(&[]).into()).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_locked_table_is_an_error_that_names_it() {
    let table = Table::new().await;
    let store = open(&table.url("&response_timeout=3s")).await;
    let _dump = session(&table.server, &format!("lock tables {} read", table.name)).await;
    let error = store.request(&Claim::new(name("job"), LONG_TTL)).await.unwrap_err();
    assert!(error.is_retryable() && !error.may_have_taken_effect(), "{error:?}");
    assert!(error.to_string().contains(&format!("locks.{}", table.name)), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_that_hangs_is_not_reported_as_a_holder() {
    let table = Table::on(MariaDb::start(&["--log-bin=binlog", "--server-id=1"]).into()).await;
    let store = open(&table.url("&response_timeout=2s")).await;
    let first = Claim::new(name("job"), LONG_TTL);
    grant(&*store, &first).await;
    store.release(&first, Duration::ZERO).await.unwrap();
    table.server.sql(
        "set global rpl_semi_sync_master_wait_point = after_sync, global rpl_semi_sync_master_timeout = 600000,
             global rpl_semi_sync_master_enabled = on",
    );
    for _ in 0..2 {
        let error = store.request(&Claim::new(name("job"), LONG_TTL)).await.unwrap_err();
        assert!(error.is_retryable(), "{error:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_oversized_value_is_refused_before_it_is_sent() {
    let table = Table::on(MariaDb::start(&["--max-allowed-packet=1M"]).into()).await;
    let store = table.open().await;
    let claim = |index: usize| {
        let claim = Claim::new(name(&format!("job {index}")), LONG_TTL);
        match index {
            2 => claim.with_value(vec![0; 2 << 20]),
            3..8 => claim.with_value(vec![0; 200 << 10]),
            _ => claim,
        }
    };
    let claims: Vec<_> = (0..20).map(claim).collect();
    for (index, attempt) in join_all(claims.iter().map(|claim| store.request(claim))).await.into_iter().enumerate() {
        match attempt {
            Ok(attempt) => assert!(index != 2 && matches!(attempt, Attempt::Granted(_)), "{index}"),
            Err(error) => {
                assert!(index == 2 && error.kind() == ErrorKind::InvalidConfig, "{index}: {error:?}");
                assert!(error.to_string().contains("max_allowed_packet=1048576"), "{error}");
            }
        }
    }
    eventually("one connection", async || equal(table.count_connections("true"), 1)).await;
}
