//! MySQL: layout 1 (0.1.0b and later).

use std::fmt::Write as _;

use lock_testkit::MariaDb;

use crate::compat::every_store::store_tests;
use crate::compat::program::{Program, stdout};
use crate::compat::side_by_side::exclude_each_other;
use crate::compat::stored::{Store, assert_taken, load};
use crate::compat::text::fixture;

pub(crate) struct MySql(pub(crate) MariaDb);

impl MySql {
    pub(crate) fn query(&self, sql: &str) -> String {
        stdout(self.0.client().args(["--raw", "-e", &format!("use locks;\n{sql}")]))
    }

    fn dump_tables(&self, is_queue: bool) -> String {
        let mut dump = String::new();
        for table in self.query("show tables").lines().filter(|table| table.ends_with("_queue") == is_queue) {
            let create = self.query(&format!("show create table {table}"));
            writeln!(dump, "{};", create.split_once('\t').unwrap().1.trim()).unwrap();
            let literal = |line: &str| match line.split('\t').collect::<Vec<_>>()[..] {
                [column, "binary(16)", ..] => format!("ifnull(concat('0x', lower(hex({column}))), 'NULL')"),
                [column, ..] => format!("quote({column})"),
                [] => unreachable!(),
            };
            let values: Vec<_> = self.query(&format!("show columns from {table}")).lines().map(literal).collect();
            let values = values.join(", ");
            dump += &self.query(&format!(
                "select concat('insert into {table} values (', concat_ws(', ', {values}), ');') from {table}"
            ));
        }
        dump
    }
}

impl Store for MySql {
    const NAME: &str = "mysql";
    const SINCE: &str = "0.1.0b";

    fn start() -> MySql {
        MySql(MariaDb::start(&[]))
    }

    fn url(&self) -> String {
        format!("{}?connect_timeout=30s&response_timeout=30s", self.0.url())
    }

    fn dump(&self) -> String {
        // The wait queue is in the fixtures of run records.
        self.dump_tables(false)
    }

    fn dump_queue(&self) -> String {
        self.dump_tables(true)
    }

    fn load(&self, dump: &str) {
        self.0.sql(&format!(
            "drop database if exists locks; create database locks; use locks; set foreign_key_checks = 0; {dump}"
        ));
    }

    fn init(&self, program: &Program) {
        program.ok("init");
    }
}

store_tests!(MySql);

#[test]
fn an_unknown_state_holds_the_name() {
    let store = MySql::start();
    load(&store, "0.1.0b");
    store.query(
        "alter table leasehold modify state enum('free', 'held', 'vacant', 'shared', 'future') not null;
        update leasehold set state = 'future' where name = 'writer'",
    );
    assert_taken(&store, "writer", &["--read", ""]);
    assert!(Program::today(&store.url()).ok("list writer").starts_with("writer"));
}

#[test]
fn fence_marks_are_kept() {
    let store = MySql::start();
    let enter = |token: &str| store.0.try_sql(&format!("call locks.enter_fence('a', '{token}')")).is_ok();
    store.load(&fixture("fence-marks-mysql-13a0f63.txt"));
    store.query(leasehold::mysql::FENCE_SQL);
    crate::compat::fence::check_marks(
        enter,
        || store.query("select * from fence_marks"),
        || {
            store.load("");
            store.query(leasehold::mysql::FENCE_SQL);
        },
    );
}

#[test]
#[ignore = "full tier"]
fn advisory_locks_of_the_last_release_and_this_version_exclude_each_other() {
    let store = MySql::start();
    let url = format!("{}&mode=advisory", store.url());
    let old = Program::released(&url);
    store.init(&old);
    exclude_each_other(&old, &Program::today(&url), &[("", "")]);
}
