//! Tests that the work of each batched statement grows with its batch, whatever statistics the planner has.
//!
//! After a vacuum that found a table empty, the planner expects one row there until the next analysis, and joins
//! become nested loops. The server counts the rows of each statement for a batch and its tables, and for ten times
//! that size. One call must read only a few rows of the larger tables.
//!
//! Ten times the batch and tables may read at most twenty times the rows. Comparisons in memory may grow quadratically.

use lock_sql::Turn;
use lock_testkit::PostgresServer;
use serde_json::Value as Json;
use sqlx::{AssertSqlSafe, Connection as _, PgConnection, Row as _};

use crate::advisory::statements::AdvisoryStatements;
use crate::client::connect::{direct_settings, pooled_settings};
use crate::client::connection::ConnectionKind;
use crate::config::PostgresConfig;
use crate::config::table::Table;
use crate::layout::statement::{Statement, Value};
use crate::layout::statements::Statements;
use crate::layout::{queue, schema};

const SMALL_BATCH: i64 = 10;
const LARGE_BATCH: i64 = 10 * SMALL_BATCH;

/// The limit on the growth of the rows that are read from tables: twice that of the batch.
const MAX_READ_GROWTH: f64 = 20.0;
/// The limit on the growth of the rows that are compared in memory. Each row may be compared with each claim.
const MAX_COMPARISON_GROWTH: f64 = 200.0;

/// The limit on the rows that one call reads, where each table has over a thousand.
const MAX_READ_BY_ONE_CALL: f64 = 50.0;

/// Adds `{count}` rows of each kind. The name `KIND N` has the holder `holder N`.
const FILL: &str = "create temporary view n as
        select n, 'holder ' || n as holder, repeat('x', 100) as info, now() + interval '1 hour' as later
        from generate_series(1, {count}) n;
    insert into {t} (name, holder, token, since, expires_at, info)
        select kind || n, null, 1, now(), now(), null from n, unnest(array['free ', 'awaited ']) kind
        union all select 'held ' || n, holder, 1, now(), later, info from n
        union all select kind || n, 'vacant', 1, now(), {far}, null from n, unnest(array['shared ', 'expired ']) kind
        union all select 'popular', 'vacant', 1, now(), {far}, null;
    insert into {s} (name, holder, token, most, since, expires_at, info)
        select 'shared ' || n, holder, 1, 5, now(), later, info from n
        union all select 'expired ' || n, holder, 1, 5, now(), now(), info from n
        union all select 'popular', holder, 1, 1000000, now(), later, info from n
        union all select chr(2) || 'held ' || n, '', 0, 0, now(), {far}, 'record ' || n from n;
    insert into {q}
        select kind || n, 'waiter ' || n, 2, 5, now(), later, info
        from n, unnest(array['held ', 'awaited ', 'shared ']) kind
        union all select 'awaited ' || n, 'lapsed', 1, 1, now(), now(), info from n
        union all select 'popular', 'waiter ' || n, n, 1000000, now(), later, info from n;
    drop view n";

/// What the planner knows about the tables.
#[derive(Clone, Copy, Debug)]
enum Statistics {
    /// They have never been analysed.
    New,
    /// A vacuum found only free names, as is usual between two bursts.
    NoShares,
    /// A vacuum found no rows.
    Emptied,
    /// They are current.
    Analysed,
}

#[derive(Clone)]
struct Case {
    what: &'static str,
    statement: Statement,
    values: Vec<Value>,
}

impl Case {
    fn in_batch_form(self) -> Case {
        let Some(batch) = &self.statement.batch else { return self };
        Case { statement: batch.statement.clone(), ..self }
    }

    /// Returns the first call, if the statement has a single form.
    fn in_single_form(&self) -> Option<Case> {
        self.statement.batch.as_ref()?;
        let first = |value: &Value| match value {
            Value::Texts(texts) => Value::Text(texts[0].clone()),
            Value::Numbers(numbers) => Value::Number(numbers[0]),
            single => single.clone(),
        };
        Some(Case { values: self.values.iter().map(first).collect(), ..self.clone() })
    }
}

/// Returns each batched statement, with the values for `size` claims or names.
fn cases(table: &Table, size: i64) -> Vec<Case> {
    let texts = |kind: &str| Value::Texts((1..=size).map(|n| format!("{kind} {n}")).collect());
    let numbers = |number: i64| Value::Numbers((1..=size).map(|_| number).collect());
    let popular = || Value::Texts((1..=size).map(|_| "popular".to_owned()).collect());
    let ttls = || numbers(60_000_000);
    let claims = |kind: &str| vec![texts(kind), texts("newcomer"), ttls(), texts("info")];
    let turns = |kind: &str| vec![texts(kind), texts("waiter"), ttls(), texts("info")];
    let permits = |claims: Vec<Value>| [claims, vec![numbers(1_000_000), texts("vacant")]].concat();
    let leases = |kind: &str, rest: &[Value]| [&[texts(kind), texts("holder")], rest].concat();
    let entries = |kind: &str, rest: &[Value]| [&[texts(kind), texts("waiter")], rest].concat();
    let renewals = |names: Value| vec![names, texts("holder"), ttls()];
    let releases = |names: Value, lingers: Value| vec![names, texts("holder"), numbers(1), lingers, texts("vacant")];
    let records = || leases("held", &[texts("record"), texts("next")]);
    let blanks = || Value::Texts((1..=size).map(|_| String::new()).collect());
    let new_entries = |kind: &str| vec![texts(kind), texts("newcomer"), numbers(1), texts("info"), ttls()];
    let page_to_prune = |after: &str| vec![Value::Number(0), Value::Number(size), Value::text(after)];
    let keys = || vec![texts("key"), Value::Numbers((1..=size).collect())];

    let rows = Statements::new(table, true, true);
    let common = &rows.common;
    let queue = queue::statements(table);
    let advisory = AdvisoryStatements::new(table);
    let request = rows.request.get(Turn::Newcomer);
    let grant = rows.grant.get(Turn::Newcomer);
    let case = |what, statement: &Statement, values| Case { what, statement: statement.clone(), values };
    vec![
        case("requesting free locks", request, claims("free")),
        case("requesting held locks", request, claims("held")),
        case("requesting new names", &rows.insert, claims("new")),
        case("admitting waiters", &rows.admit, turns("awaited")),
        case("taking over from readers", rows.take_over.get(Turn::Newcomer), claims("expired")),
        case("taking over in turn", rows.take_over.get(Turn::Admitted), turns("awaited")),
        case("requesting locks that have readers", rows.take_over.get(Turn::Admitted), turns("shared")),
        case("leaving marks", &rows.mark, entries("shared", &[ttls()])),
        case("renewing locks", &rows.renew, renewals(texts("held"))),
        case("releasing locks", &rows.release, leases("held", &[numbers(1)])),
        case("releasing lingering locks", &common.release_lingering, releases(texts("held"), ttls())),
        case("requesting shares", grant, permits(claims("expired"))),
        case("requesting shares again", grant, permits(leases("shared", &[ttls(), texts("info")]))),
        case("requesting shares in turn", rows.grant.get(Turn::Admitted), permits(turns("awaited"))),
        case(
            "requesting shares of one name",
            rows.grant.get(Turn::Admitted),
            permits(vec![popular(), texts("waiter"), ttls(), texts("info")]),
        ),
        case("inserting free names", &rows.insert_free, vec![texts("new")]),
        case("renewing shares", &rows.renew_shares, renewals(texts("shared"))),
        case("renewing shares of one name", &rows.renew_shares, renewals(popular())),
        case("releasing shares", &rows.release_share, releases(texts("shared"), numbers(0))),
        case("releasing shares of one name", &rows.release_share, releases(popular(), numbers(0))),
        case("releasing lingering shares", &rows.release_share, releases(texts("shared"), ttls())),
        case("upgrading", &rows.upgrade, leases("shared", &[texts("info"), numbers(1)])),
        case("downgrading", &rows.downgrade, leases("held", &[texts("info"), numbers(1), numbers(5), texts("vacant")])),
        case("announcing", &rows.announce, leases("held", &[])),
        case("publishing", &common.name.publish, leases("held", &[texts("info")])),
        case("publishing for shares", &common.share.publish, leases("shared", &[texts("info")])),
        case("raising tokens", &common.name.raise, leases("held", &[numbers(9)])),
        case("raising tokens of shares", &common.share.raise, leases("shared", &[numbers(9)])),
        case("registering waiters", &rows.register_waiter, leases("held", &[])),
        case("registering waiters for shares", &rows.register_share_waiter, leases("shared", &[numbers(1)])),
        case("entering queues", &queue.enter, new_entries("held")),
        case("reading positions", &queue.look, entries("shared", &[numbers(5)])),
        case("extending entries", &queue.extend, entries("held", &[ttls(), texts("waiter"), texts("holder")])),
        case("leaving queues", &queue.leave, entries("held", &[])),
        case("listing waiters", &queue.waiters, vec![texts("held")]),
        case("inspecting", &common.inspect, vec![texts("shared")]),
        case("reading records", &common.read_runs[0], vec![texts("held")]),
        case("creating records", &common.insert_runs, vec![texts("new"), blanks(), blanks(), texts("record")]),
        case("replacing records", &common.update_runs, records()),
        case("deleting records", &common.delete_runs, records()),
        case("pruning shares", &common.prune[0], page_to_prune("expired")),
        case("pruning names", &common.prune[1], page_to_prune("free")),
        case("listing", &common.list_locks, vec![Value::text("shared"), Value::Number(size)]),
        case("requesting advisory locks", &advisory.acquire, [claims("free"), keys()].concat()),
        case("requesting new advisory locks", &advisory.insert, [claims("new"), keys()].concat()),
        case("renewing advisory locks", &advisory.heartbeat, vec![texts("held"), texts("holder")]),
        case(
            "releasing advisory locks",
            &advisory.release,
            [vec![texts("held"), texts("holder")], keys(), vec![numbers(1)]].concat(),
        ),
    ]
}

/// The rows that a plan has handled.
#[derive(Clone, Copy, Debug, Default)]
struct Work {
    /// Those from tables.
    read: f64,
    /// Those of all its nodes.
    compared: f64,
}

impl Work {
    fn add(&mut self, node: &Json) {
        let number = |key: &str| node[key].as_f64().unwrap_or_default();
        let each = number("Actual Rows") + number("Rows Removed by Filter") + number("Rows Removed by Join Filter");
        let rows = each * number("Actual Loops");
        self.compared += rows;
        if node["Relation Name"].is_string() {
            self.read += rows;
        }
        for child in node["Plans"].as_array().into_iter().flatten() {
            self.add(child);
        }
    }
}

/// Replaces the tables with new ones for a batch of this size.
fn create_tables(server: &PostgresServer, config: &PostgresConfig, statistics: Statistics, size: i64) {
    let run = |sql: &str| server.psql(&config.table.with_names(sql));
    let fill = |count: i64| run(&FILL.replace("{count}", &count.to_string()));
    run("drop table if exists {t}, {s}, {q}, {m}");
    server.psql(&schema::script(config));
    let end_of_burst = match statistics {
        Statistics::New | Statistics::Analysed => None,
        Statistics::NoShares => Some("update {t} set name = 'used ' || name, holder = null, expires_at = now()"),
        Statistics::Emptied => Some("delete from {t}"),
    };
    if let Some(end_of_burst) = end_of_burst {
        fill(SMALL_BATCH);
        run(&format!("{end_of_burst}; delete from {{s}}; delete from {{q}}"));
        run("vacuum analyze {t}, {s}, {q}, {m}");
    }
    // A table of a few pages is rightly scanned without its index, so the tables are larger than the batch.
    fill(8 * size);
    if matches!(statistics, Statistics::Analysed) {
        run("analyze {t}, {s}, {q}, {m}");
    }
}

/// Runs the statement as this kind of connection does, and rolls it back.
async fn measure(client: &mut PgConnection, config: &PostgresConfig, kind: ConnectionKind, case: &Case) -> Work {
    const EXPLAIN: &str = "explain (analyze, timing off, format json)";
    let sql = match kind {
        ConnectionKind::Pooled => {
            format!("{}; {EXPLAIN} {}", pooled_settings(config), case.statement.inlined(&case.values))
        }
        ConnectionKind::Direct => {
            let types: Vec<_> = case.values.iter().map(type_of).collect();
            let parameters: Vec<_> = (1..=types.len()).map(|number| format!("${number}")).collect();
            let execute = Statement::new("", format!("execute batch ({})", parameters.join(", ")));
            format!(
                "{}; prepare batch ({}) as {}; {EXPLAIN} {}; deallocate batch",
                direct_settings(config, "mark"),
                types.join(", "),
                case.statement.sql,
                execute.inlined(&case.values)
            )
        }
    };
    let rows = sqlx::raw_sql(AssertSqlSafe(format!("begin; {sql}; rollback"))).fetch_all(client).await;
    let rows = rows.unwrap_or_else(|error| panic!("{}: {error}", case.what));
    let explained: Json = serde_json::from_str(rows[0].try_get_unchecked(0).unwrap()).unwrap();
    let mut work = Work::default();
    work.add(&explained[0]["Plan"]);
    work
}

fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Text(_) => "text",
        Value::Number(_) => "bigint",
        Value::Texts(_) => "text[]",
        Value::Numbers(_) => "bigint[]",
    }
}

/// Returns the work of each case on each kind of connection.
async fn measure_all(
    server: &PostgresServer,
    config: &PostgresConfig,
    cases: impl Iterator<Item = Case>,
) -> Vec<((&'static str, ConnectionKind), Work)> {
    let mut client = PgConnection::connect(&server.url()).await.unwrap();
    let mut all = Vec::new();
    for case in cases {
        for kind in [ConnectionKind::Direct, ConnectionKind::Pooled] {
            all.push(((case.what, kind), measure(&mut client, config, kind, &case).await));
        }
    }
    // The next connection requests the same advisory locks.
    sqlx::raw_sql("select pg_advisory_unlock_all()").execute(&mut client).await.unwrap();
    all
}

fn start_server() -> (PostgresServer, PostgresConfig) {
    let server = PostgresServer::start(&["autovacuum=off"]);
    let url = format!("{}?response_timeout=60s", server.url());
    (server, PostgresConfig::from_url(&url.parse().unwrap()).unwrap())
}

const ALL_STATISTICS: [Statistics; 4] =
    [Statistics::New, Statistics::NoShares, Statistics::Emptied, Statistics::Analysed];

#[tokio::test]
async fn work_grows_with_the_batch_whatever_the_statistics() {
    let (server, config) = start_server();
    let mut failures = Vec::new();
    for statistics in ALL_STATISTICS {
        let measure_batches = async |size| {
            create_tables(&server, &config, statistics, size);
            measure_all(&server, &config, cases(&config.table, size).into_iter().map(Case::in_batch_form)).await
        };
        let small = measure_batches(SMALL_BATCH).await;
        let large = measure_batches(LARGE_BATCH).await;
        for ((case, small), (_, large)) in small.into_iter().zip(large) {
            assert!(large.read >= LARGE_BATCH as f64, "{case:?} found no rows to work on: {large:?}");
            if large.read > MAX_READ_GROWTH * small.read || large.compared > MAX_COMPARISON_GROWTH * small.compared {
                failures.push(format!("{case:?}, {statistics:?}: {small:?}, and then {large:?}"));
            }
        }
    }
    assert!(failures.is_empty(), "ten times the size took too much more work:\n{}", failures.join("\n"));
}

#[tokio::test]
async fn one_call_reads_no_other_names_whatever_the_statistics() {
    let (server, config) = start_server();
    let mut calls = cases(&config.table, 1);
    // Pruning and listing scan for their names, and the popular name has a large part of the rows.
    let is_scan = |what: &str| what == "listing" || what.starts_with("pruning");
    calls.retain(|case| !is_scan(case.what) && !case.what.ends_with("of one name"));
    let mut failures = Vec::new();
    for statistics in ALL_STATISTICS {
        create_tables(&server, &config, statistics, LARGE_BATCH);
        let singles = calls.iter().filter_map(Case::in_single_form);
        let batches = calls.iter().cloned().map(Case::in_batch_form);
        for (case, work) in measure_all(&server, &config, singles.chain(batches)).await {
            if work.read > MAX_READ_BY_ONE_CALL {
                failures.push(format!("{case:?}, {statistics:?}: {work:?}"));
            }
        }
    }
    assert!(failures.is_empty(), "one call read too many rows:\n{}", failures.join("\n"));
}
