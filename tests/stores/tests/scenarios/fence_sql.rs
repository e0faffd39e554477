//! Where the database fences keep their marks, which names they accept, and which statements end their protection.

use leasehold::{Holder, LockName, Sequencer};
use lock_testkit::{MariaDb, PostgresServer, RedisServer};
use sqlx::{Connection, MySqlConnection};

const POSTGRES_SQL: &str = leasehold::postgres::FENCE_SQL;

#[track_caller]
fn assert_fails(result: Result<String, String>, text: &str) {
    let error = result.expect_err("the statement succeeded");
    assert!(error.contains(text), "{error}");
}

#[test]
fn postgres_uses_one_table_for_every_caller() {
    let server = PostgresServer::start(&[]);
    let run_as = |role: &str, sql: &str| server.try_psql(&format!("set role {role}; {sql}"));
    for role in ["billing", "worker"] {
        server.psql(&format!("create role {role}; create schema authorization {role}"));
        run_as(role, POSTGRES_SQL).unwrap();
    }
    server
        .psql("grant usage on schema billing to worker; grant select, insert, update on billing.fence_marks to worker");
    run_as("billing", "select enter_fence('a', 'x.8.r')").unwrap();
    run_as("worker", "select billing.enter_fence('a', 'x.8.r')").unwrap();

    let stale = "select billing.enter_fence('a', 'x.7.r')";
    assert_fails(run_as("worker", stale), "a later holder");
    let shadowed = format!("create temporary table fence_marks (like billing.fence_marks including all); {stale}");
    assert_fails(run_as("billing", &shadowed), "a later holder");
}

#[test]
fn postgres_upgrade_keeps_the_fence_in_its_schema() {
    let server = PostgresServer::start(&[]);
    server.psql(include_str!("../../../../lock-cli/tests/compat/fixtures/fence-script-postgres-13a0f63.txt"));
    server.psql("select enter_fence('a', 'x.8.r')");
    // This schema now comes first in the default search path.
    server.psql("create schema postgres");
    assert_eq!(server.psql(&format!("{POSTGRES_SQL} show search_path")), "\"$user\", public");
    assert_fails(server.try_psql("select enter_fence('a', 'x.7.r')"), "a later holder");

    server.psql("alter table fence_marks set schema postgres");
    assert_fails(server.try_psql(POSTGRES_SQL), "move them into one schema");
}

#[test]
fn mysql_without_strict_mode_refuses_values_that_it_would_alter() {
    let server = MariaDb::start(&[]);
    server.sql(&format!("set sql_mode = '';\n{}", leasehold::mysql::FENCE_SQL));
    for name in ["null", "repeat(_utf8mb4 x'c3a4', 300)"] {
        assert_fails(server.try_sql(&format!("call enter_fence({name}, 'x.7.r')")), "invalid lock name");
    }
    for token in [r"x.7.r\r", r"x.7.r\n", "x.7.r "] {
        assert_fails(server.try_sql(&format!("call enter_fence('a', '{token}')")), "is no fencing token");
    }
    assert_eq!(server.sql("select count(*) from fence_marks"), "0");
}

/// The limit that the guide states, and its safe form.
#[tokio::test]
async fn mysql_fence_survives_delete_but_not_truncate() {
    let server = MariaDb::start(&[]);
    server.sql(leasehold::mysql::FENCE_SQL);
    server.sql("create table report (token int); call enter_fence('report', 'x.7.r')");
    let mut database = MySqlConnection::connect(&server.url()).await.unwrap();
    for (statement, is_fenced) in [("delete from report", true), ("truncate report", false)] {
        for sql in ["begin", "call enter_fence('report', 'x.7.r')", statement] {
            sqlx::raw_sql(sql).execute(&mut database).await.unwrap();
        }
        let next = server.try_sql("set innodb_lock_wait_timeout = 1; call enter_fence('report', 'x.8.r')");
        assert_eq!(next.is_err_and(|error| error.contains("1205")), is_fenced, "{statement}");
    }
}

/// `enter` gets a lock name and a sequencer.
fn check_sequencer_names(enter: impl Fn(&str, &str) -> Result<String, String>) {
    let sequencer = |name: &str, token: &str| {
        Sequencer::new(LockName::new(name).unwrap(), token.parse().unwrap(), Holder::fresh()).to_string()
    };
    for (name, other) in [("ledger", "audit"), ("a", "A"), ("b", "b "), ("c%2Fd", "c/d"), ("ключ/4.2 %", "ключ")]
    {
        enter(name, &sequencer(name, "x.1.r")).unwrap();
        assert_fails(enter(name, &sequencer(other, "x.9.r")), "for another lock");
        assert_fails(enter(name, &sequencer(other, "x.9.r+x.9.s")), "for another lock");
        enter(name, &sequencer(name, "x.2.r+x.1.s")).unwrap();
    }
}

#[test]
fn postgres_refuses_the_sequencer_of_another_lock() {
    let server = PostgresServer::start(&[]);
    server.psql(POSTGRES_SQL);
    check_sequencer_names(|name, lease| server.try_psql(&format!("select enter_fence('{name}', '{lease}')")));
}

#[test]
fn mysql_refuses_the_sequencer_of_another_lock() {
    let server = MariaDb::start(&[]);
    server.sql(leasehold::mysql::FENCE_SQL);
    check_sequencer_names(|name, lease| server.try_sql(&format!("call enter_fence('{name}', '{lease}')")));
}

#[test]
fn redis_refuses_the_sequencer_of_another_lock() {
    let server = RedisServer::start(&[]);
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../lock-redis/src/layout/scripts/fence.lua");
    check_sequencer_names(|name, lease| {
        let reply = server.cli(&["--eval", script, "data", name, ",", "LOCK", name, lease, "SET", "1"]);
        if reply == "OK" { Ok(reply) } else { Err(reply) }
    });
}
