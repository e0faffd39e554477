//! PostgreSQL: layout 1 (0.1.0a) and layout 2 (later releases).

use std::path::Path;
use std::process::Command;

use lock_testkit::PostgresServer;

use crate::compat::every_store::store_tests;
use crate::compat::program::{Program, stdout};
use crate::compat::side_by_side::exclude_each_other;
use crate::compat::stored::{Store, assert_taken, load};
use crate::compat::text::fixture;

struct Postgres {
    server: PostgresServer,
    mode: &'static str,
}

impl Postgres {
    fn pg_dump(&self, tables: &str) -> String {
        let mut pg_dump = Command::new(Path::new(self.server.psql_command().get_program()).with_file_name("pg_dump"));
        pg_dump.arg(tables);
        let dump = stdout(pg_dump.args(["--inserts", "--no-owner", &self.server.url()]).env("PGTZ", "UTC"));
        let is_setup = |line: &str| ["--", "SET ", "SELECT ", "\\"].iter().any(|start| line.starts_with(start));
        // The triggers that keep tokens rising after a manual delete. Releases work unchanged with or without them.
        let trigger = ["keep_tokens", "LANGUAGE plpgsql", "SET search_path TO", "declare highest"];
        let is_shown = |line: &&str| !line.is_empty() && !is_setup(line) && !trigger.iter().any(|of| line.contains(of));
        dump.lines().filter(is_shown).map(|line| format!("{line}\n")).collect()
    }
}

impl Store for Postgres {
    const NAME: &str = "postgres";
    const SINCE: &str = "0.1.0a";

    fn start() -> Postgres {
        Postgres { server: PostgresServer::start(&[]), mode: "rows" }
    }

    fn url(&self) -> String {
        format!("{}?mode={}&connect_timeout=30s&response_timeout=30s", self.server.url(), self.mode)
    }

    fn dump(&self) -> String {
        // The wait queue is in the fixtures of run records.
        self.pg_dump("--exclude-table=*_queue")
    }

    fn dump_queue(&self) -> String {
        self.pg_dump("--table=*_queue")
    }

    fn load(&self, dump: &str) {
        self.server.psql(&format!("drop schema public cascade; create schema public; {dump}"));
    }

    fn init(&self, program: &Program) {
        program.ok("init");
    }

    fn upgrade(&self, today: &Program) {
        let before = self.dump();
        assert!(today.expect(78, "status released").stderr.contains("leasehold init"));
        assert_eq!(self.dump(), before, "a read-only command has migrated the tables");
        self.server.psql(&today.ok("init --print"));
    }

    fn server_id(&self) -> Option<String> {
        Some(self.server.psql("select system_identifier from pg_control_system()"))
    }
}

store_tests!(Postgres);

#[test]
fn an_unknown_kind_of_lease_holds_the_name() {
    let store = Postgres::start();
    load(&store, "0.1.0b");
    store.server.psql(r#"update leasehold set info = '{"share":"future"}' where name = 'writer'"#);
    assert_taken(&store, "writer", &["", "--read"]);
}

#[test]
fn fence_marks_are_kept() {
    let server = PostgresServer::start(&[]);
    let enter = |token: &str| server.try_psql(&format!("select enter_fence('a', '{token}')")).is_ok();
    server.psql(&fixture("fence-marks-postgres-13a0f63.txt"));
    server.psql(leasehold::postgres::FENCE_SQL);
    crate::compat::fence::check_marks(
        enter,
        || server.psql("select * from fence_marks"),
        || {
            server.psql("drop table fence_marks");
            server.psql(leasehold::postgres::FENCE_SQL);
        },
    );
}

#[test]
#[ignore = "full tier"]
fn advisory_locks_of_the_last_release_and_this_version_exclude_each_other() {
    let store = Postgres { mode: "advisory&key_form=sqlx", ..Postgres::start() };
    let old = Program::released(&store.url());
    store.init(&old);
    exclude_each_other(&old, &Program::today(&store.url()), &[("", "")]);
}
