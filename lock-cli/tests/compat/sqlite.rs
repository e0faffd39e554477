//! SQLite: layout 1 (0.1.0a) and layout 2 (later releases).

use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;

use rusqlite::Connection;
use rusqlite::types::Value;

use crate::compat::every_store::store_tests;
use crate::compat::program::Program;
use crate::compat::releases::fixture_name;
use crate::compat::stored::{Store, assert_taken, load};
use crate::compat::text::{fixture, fixture_path, pinned};

struct Sqlite(tempfile::TempDir);

impl Sqlite {
    fn path(&self) -> PathBuf {
        self.0.path().join("leasehold/locks.db")
    }

    fn connect(&self) -> Connection {
        Connection::open(self.path()).unwrap()
    }
}

fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap().trim().to_owned()
}

/// A value as SQL, without what ties it to this machine and boot.
fn literal(column: &str, value: Value) -> String {
    const HOUR: i64 = 3_600_000_000_000;
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    let now = time.tv_sec * 1_000_000_000 + time.tv_nsec;
    match (column, value) {
        ("machine" | "place", _) | (_, Value::Null) => "null".to_owned(),
        ("since", Value::Integer(time)) if (now - HOUR..now).contains(&time) => "1".to_owned(),
        ("expires_at" | "lapses_at", Value::Integer(time)) if (now..now + HOUR).contains(&time) => {
            (1_i64 << 62).to_string()
        }
        (_, Value::Integer(number)) => number.to_string(),
        (_, Value::Real(number)) => number.to_string(),
        (_, Value::Text(text)) => format!("'{}'", text.replace(&boot_id(), "BOOT")),
        (_, Value::Blob(bytes)) => format!("x'{}'", bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>()),
    }
}

impl Store for Sqlite {
    const NAME: &str = "sqlite";
    const SINCE: &str = "0.1.0a";

    fn start() -> Sqlite {
        let store = Sqlite(tempfile::tempdir().unwrap());
        store.load("");
        store
    }

    fn url(&self) -> String {
        format!("sqlite:{}", self.path().display())
    }

    /// The entries of later releases last only while their process holds a kernel lock.
    fn can_load_waiters(release: &str) -> bool {
        release == "0.1.0c"
    }

    fn dump(&self) -> String {
        let (db, mut dump) = (self.connect(), String::new());
        for pragma in ["journal_mode", "application_id", "user_version"] {
            let value = db.query_row(&format!("pragma {pragma}"), [], |row| row.get(0)).unwrap();
            writeln!(dump, "pragma {pragma} = {};", literal(pragma, value)).unwrap();
        }
        let mut objects = db.prepare("select type, name, sql from sqlite_schema where sql is not null").unwrap();
        for object in objects.query_map([], |row| <(String, String, String)>::try_from(row)).unwrap() {
            let (kind, name, sql) = object.unwrap();
            writeln!(dump, "{};", sql.split_whitespace().collect::<Vec<_>>().join(" ")).unwrap();
            if kind != "table" {
                continue;
            }
            let mut select = db.prepare(&format!("select * from {name}")).unwrap();
            let columns: Vec<_> = select.column_names().map(str::to_owned).collect();
            let mut rows = select.query([]).unwrap();
            while let Some(row) = rows.next().unwrap() {
                let values: Vec<_> = columns.iter().map(|column| literal(column, row.get_unwrap(&**column))).collect();
                writeln!(dump, "insert into {name} values ({});", values.join(", ")).unwrap();
            }
        }
        dump
    }

    fn load(&self, dump: &str) {
        let directory = self.0.path().join("leasehold");
        let _ = fs::remove_dir_all(&directory);
        fs::create_dir(directory).unwrap();
        if !dump.is_empty() {
            self.connect().execute_batch(&dump.replace("BOOT", &boot_id())).unwrap();
        }
    }
}

store_tests!(Sqlite);

#[test]
fn layout_1_is_migrated_when_it_is_opened() {
    let store = Sqlite::start();
    let (realm, _) = load(&store, "0.1.0a");
    let today = Program::today(&store.url());
    assert!(today.ok("status plain/%").contains("fixture"));
    assert!(store.dump().contains("user_version = 2"), "{}", store.dump());
    assert_eq!(today.ok("realm"), realm);
}

#[test]
fn an_unavailable_store_exits_with_69() {
    let store = Sqlite::start();
    let today = Program::today(&format!("{}?busy_timeout=1s", store.url()));
    today.token("a");
    let writer = store.connect();
    writer.execute_batch("begin immediate").unwrap();
    today.expect(69, "run --try a -- true");
}

#[test]
fn an_unknown_flag_holds_the_name_until_it_is_broken() {
    let store = Sqlite::start();
    load(&store, "0.1.0b");
    store.connect().execute_batch("update lease set flags = 64 where name = 'released'").unwrap();
    assert_taken(&store, "released", &["", "--read"]);
    let today = Program::today(&store.url());
    assert!(today.ok("list released").starts_with("released"));
    today.ok("break --now released");
    today.token("released");
}

/// The command line that runs the daily job for the first day of this year.
fn backfill(year: u32) -> String {
    format!("run --schedule 1d --time-zone UTC --at {year}-01-01 daily -- echo ran")
}

/// Checks that `program` reads what 0.1.7 keeps of runs without a record: the digests of IDs and the ranges of periods.
/// Every store has the same text, so one is enough.
fn check_dropped_runs(store: &Sqlite, program: &Program) {
    store.load(&fixture(&fixture_name("sqlite-dropped", "0.1.7")));
    program.expect(75, "run --once-for 1980 inbox -- true");
    program.ok("run --once-for 1979 inbox -- true");
    program.expect(78, &backfill(1980));
    assert_eq!(program.ok(&backfill(1985)), "ran");
}

#[test]
fn dropped_runs_are_remembered() {
    let store = Sqlite::start();
    check_dropped_runs(&store, &Program::today(&store.url()));
}

#[test]
#[ignore = "full tier"]
fn last_release_remembers_dropped_runs() {
    let store = Sqlite::start();
    let released = Program::released(&store.url());
    let path = fixture_path(&fixture_name("sqlite-dropped", "0.1.7"));
    if !path.exists() {
        for id in 1980..2050 {
            released.ok(&format!("run --once-for {id} inbox -- true"));
        }
        released.ok(&backfill(1980));
        for day in 0..70 {
            let date = format!("$(date -u -d '1990-01-01 + {day} days' +%F)");
            released.ok(&format!("run --schedule 1d --time-zone UTC --at {date} daily -- true"));
        }
        fs::write(path, pinned(&store.dump())).unwrap();
    }
    check_dropped_runs(&store, &released);
}

/// Checks that `program` reads the failures that 0.1.8 keeps beyond a name's 64 records, and keeps them when it writes.
fn check_old_failures(store: &Sqlite, program: &Program) {
    store.load(&fixture(&fixture_name("sqlite-failures", "0.1.8")));
    program.ok("run --once-for later inbox -- true");
    let status: serde_json::Value = serde_json::from_str(&program.ok("status --json inbox")).unwrap();
    let runs = status["runs"].as_array().unwrap();
    let failed: Vec<_> = runs.iter().filter(|run| run["outcome"] == "failed").map(|run| &run["period"]).collect();
    assert_eq!(failed, ["d", "c", "b", "a"]);
}

#[test]
fn old_failures_are_kept() {
    let store = Sqlite::start();
    check_old_failures(&store, &Program::today(&store.url()));
}

#[test]
#[ignore = "full tier"]
fn last_release_keeps_old_failures() {
    let store = Sqlite::start();
    let released = Program::released(&store.url());
    let path = fixture_path(&fixture_name("sqlite-failures", "0.1.8"));
    if !path.exists() {
        for id in ["a", "b", "c", "d"] {
            released.expect(1, &format!("run --once-for {id} inbox -- false"));
        }
        for id in 0..66 {
            released.ok(&format!("run --once-for {id} inbox -- true"));
        }
        fs::write(path, pinned(&store.dump())).unwrap();
    }
    check_old_failures(&store, &released);
}

/// Checks that `program` finds the IDs that 0.2.0 has moved from a job's full list to its overflow records.
fn check_overflow_records(store: &Sqlite, program: &Program) {
    let dump = fixture(&fixture_name("sqlite-overflow", "0.2.0"));
    assert!(dump.contains("inbox (earlier IDs "), "the fixture has no overflow record");
    store.load(&dump);
    for id in [0, 4, 500, 1069] {
        program.expect(75, &format!("run --once-for {id} inbox -- true"));
    }
    program.ok("run --once-for 1070 inbox -- true");
}

#[test]
fn overflow_records_are_read() {
    let store = Sqlite::start();
    check_overflow_records(&store, &Program::today(&store.url()));
}

#[test]
#[ignore = "full tier"]
fn last_release_reads_overflow_records() {
    let store = Sqlite::start();
    let released = Program::released(&store.url());
    let path = fixture_path(&fixture_name("sqlite-overflow", "0.2.0"));
    if !path.exists() {
        for id in 0..1070 {
            released.ok(&format!("run --once-for {id} inbox -- true"));
        }
        fs::write(path, pinned(&store.dump())).unwrap();
    }
    check_overflow_records(&store, &released);
}
