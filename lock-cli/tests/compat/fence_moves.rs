//! The fences that releases have installed are upgraded in place, and follow a move. The `fence-script` fixtures are
//! their `FENCE_SQL`.

use lock_testkit::{MariaDb, PostgresServer};

use crate::compat::program::Program;
use crate::compat::releases::{self, fixture_name};
use crate::compat::text::fixture;

fn sequencer(tokens: &str) -> String {
    format!("ls1.{tokens}.a.{:032x}", 7)
}

/// Upgrades a released SQL fence, and moves it. `call` is the statement that calls `enter_fence`.
fn upgrade_and_move(sql: impl Fn(&str) -> Result<String, String>, call: &str, released: &str, today: &str) {
    let enter = |name: &str, token: &str| sql(&format!("{call} enter_fence('{name}', '{token}')"));
    let stored = || sql("select * from fence_marks order by name").unwrap();
    let both = sequencer("x.8.test:one+x.3.test:two");
    sql(released).unwrap();
    enter("a", "x.7.test:one").unwrap();
    let before = stored();
    let refusal = enter("a", &both).unwrap_err();
    assert!(refusal.contains("is no fencing token"), "{refusal}");

    sql(today).unwrap();
    enter("a", &sequencer("x.7.test:one")).unwrap();
    assert_eq!(stored(), before);
    enter("a", "x.6.test:one").unwrap_err();
    enter("a", &both).unwrap();
    enter("a", &sequencer("x.7.test:one")).unwrap_err();
}

#[test]
fn postgres_fence_is_upgraded_in_place() {
    let server = PostgresServer::start(&[]);
    let released = fixture("fence-script-postgres-13a0f63.txt");
    upgrade_and_move(|sql| server.try_psql(sql), "select", &released, leasehold::postgres::FENCE_SQL);

    server.psql("create role app; grant select, insert, update on fence_marks to app");
    server.psql(leasehold::postgres::FENCE_SQL);
    server.psql("set role app; select enter_fence('a', 'x.9.test:one+x.9.test:two')");
}

#[test]
fn mysql_fence_is_upgraded_in_place() {
    let server = MariaDb::start(&[]);
    let database = |release| format!("of_{}", releases::commit(release));
    for release in ["0.1.0b", "0.1.1"] {
        server.sql(&format!("create database {}", database(release)));
        let sql = |sql: &str| server.try_sql(&format!("use {};\n{sql}", database(release)));
        let released = fixture(&fixture_name("fence-script-mysql", release));
        upgrade_and_move(sql, "call", &released, leasehold::mysql::FENCE_SQL);
    }

    // Only MariaDB can replace a procedure, which keeps its privileges.
    server.sql(&format!("create user writer; grant execute on procedure {}.enter_fence to writer", database("0.1.1")));
    server.sql(&format!("use {};\n{}", database("0.1.1"), leasehold::mysql::FENCE_SQL));
    let grants = server.sql("show grants for writer");
    let is_mariadb = server.sql("select version()").contains("MariaDB");
    assert_eq!(grants.contains("enter_fence"), is_mariadb, "{grants}");
}

#[test]
#[ignore = "full tier"]
fn move_that_the_release_began_is_continued() {
    let directory = tempfile::tempdir().unwrap();
    let file = format!("--file {}/fence", directory.path().display());
    let write = |tokens: &str| format!("fence run {file} --sequencer {} -- true", sequencer(tokens));
    let released = Program::released("");
    released.ok(&write("x.7.test:one+x.3.test:two"));
    released.ok(&format!("fence adopt {file} test:two"));
    released.ok(&write("x.8.test:one+x.4.test:two"));

    let today = Program::today("");
    today.expect(77, &write("x.7.test:one+x.3.test:two"));
    today.expect(77, &write("x.9.test:one"));
    today.ok(&write("x.8.test:one+x.4.test:two"));
    today.ok(&write("x.5.test:two"));
}

/// Lets the script of 0.1.2 and the current one take turns on the marks of a move. `enter` gets a script and a sequencer.
fn alternate_with_d0b672a(store: &str, today: &str, enter: impl Fn(&str, &str) -> bool) {
    let released = fixture(&format!("fence-script-{store}-d0b672a.txt"));
    let lease = |number: u64| sequencer(&format!("x.{number}.test:one+x.{number}.test:two"));
    assert!(enter(&released, &lease(2)));
    for (number, script) in [(3, today), (4, &released), (5, today)] {
        assert!(!enter(script, &lease(number - 2)), "a stale lease passed before token {number}");
        assert!(enter(script, &lease(number)), "token {number} was refused");
    }
}

#[test]
fn postgres_fence_shares_its_marks_with_d0b672a() {
    let server = PostgresServer::start(&[]);
    alternate_with_d0b672a("postgres", leasehold::postgres::FENCE_SQL, |script, lease| {
        server.psql(script);
        server.try_psql(&format!("select enter_fence('a', '{lease}')")).is_ok()
    });
}

#[test]
fn mysql_fence_shares_its_marks_with_d0b672a() {
    let server = MariaDb::start(&[]);
    alternate_with_d0b672a("mysql", leasehold::mysql::FENCE_SQL, |script, lease| {
        server.sql(script);
        server.try_sql(&format!("call enter_fence('a', '{lease}')")).is_ok()
    });
}
