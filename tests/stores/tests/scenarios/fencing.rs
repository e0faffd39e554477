//! The functions shown in `docs/guides/fencing.md` and `docs/guides/other-fences.md`, each tested with a stale holder.

#[cfg(feature = "s3")]
mod minio;
mod pauses;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use leasehold::fencing::{FenceMarks, Sequencer};
use leasehold::locking::{FencedGuard, LossReason};
use leasehold::object_store::FencedObjects;
use leasehold::testing::TestStore;
use leasehold::{Error, ErrorKind, Fence, LockGuard};
use lock_testkit::{MariaDb, PostgresServer, RedisServer};
use object_store::memory::InMemory;
use object_store::{Attribute, Attributes, ObjectStore, ObjectStoreExt};
use redis::aio::MultiplexedConnection;
use serde::{Deserialize, Serialize};
use sqlx::{Connection, MySqlConnection, PgConnection};

type Result<T = (), E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;

const GUIDE: &str = include_str!("../../../../docs/guides/fencing.md");
const OTHER_FENCES: &str = include_str!("../../../../docs/guides/other-fences.md");
const BACKUPS: &str = include_str!("../../../../docs/guides/backups.md");
const ADOPT: &str = "## Adopt a realm";
const RESET: &str = "## Reset a fence";

async fn write_ledger(url: &str, ledger: PathBuf) -> Result {
    let locks = leasehold::connect(url).for_correctness().await?;
    let fence = Fence::open(ledger.with_extension("fence"))?;
    let guard = locks.lock("ledger").acquire().await?;
    fence.write_blocking(guard.name(), guard.token(), || fs::write(ledger, "42")).await??;
    Ok(guard.release().await?)
}

async fn add_line(fence: &Fence, ledger: &Path, guard: &FencedGuard, line: &str) -> Result {
    let (ledger, line) = (ledger.to_owned(), line.to_owned());
    let write = move || {
        let text = fs::read_to_string(&ledger)? + &line;
        fs::write(ledger.with_extension("new"), text)?;
        fs::rename(ledger.with_extension("new"), ledger)
    };
    fence.write_blocking(guard.name(), guard.token(), write).await??; // fails if the token is stale
    Ok(())
}

async fn pay(database: &mut PgConnection, guard: &FencedGuard) -> Result {
    let mut transaction = database.begin().await?;
    let sequencer = guard.sequencer().to_string();
    let enter = sqlx::query("select enter_fence('invoice', $1)").bind(sequencer);
    enter.execute(&mut *transaction).await?; // fails if the token is stale
    sqlx::query("update invoice set payments = payments + 1").execute(&mut *transaction).await?;
    Ok(transaction.commit().await?)
}

async fn set_stock(redis: &mut MultiplexedConnection, guard: &FencedGuard, stock: u32) -> Result {
    let fence = redis::Script::new(leasehold::redis::FENCE_SCRIPT);
    let keys = ["stock", "stock:fence"]; // on a cluster, use "{stock}:fence" to share the slot
    let lease = ("LOCK", "stock", guard.sequencer().to_string()); // refuses the sequencer of another lock
    Ok(fence.key(&keys).arg(lease).arg("SET").arg(stock).invoke_async(redis).await?)
}

async fn publish(objects: &FencedObjects, guard: &FencedGuard, rows: u32) -> Result {
    let report = format!(r#"{{"rows": {rows}, "token": "{}"}}"#, guard.token());
    Ok(objects.put(&"report.json".into(), guard.token(), report).await?)
}

#[derive(Serialize, Deserialize)]
struct Order {
    lease: Sequencer, // the sender's guard.sequencer()
    amount: u32,
}

async fn consume<F>(fence: &Fence, message: &str, book: impl FnOnce(u32) -> F) -> Result
where
    F: Future<Output = Result> + Send + 'static,
{
    let Order { lease, amount } = serde_json::from_str(message)?;
    if lease.name().as_str() != "orders" {
        return Err("the message has the sequencer of another lock".into());
    }
    fence.write_to_completion(lease.name(), lease.token(), book(amount)).await? // fails if the token is stale
}

struct Record {
    version: u64,
    fence: String, // initially empty
    value: String,
}

fn replace(record: &Record, guard: &FencedGuard, value: &str) -> Result<Record> {
    let fence = record.fence.parse::<FenceMarks>()?.admit(guard.token())?; // fails if the token is stale
    Ok(Record { version: record.version + 1, fence: fence.to_string(), value: value.to_owned() })
}

async fn send_mail(fence: &Fence, guard: &FencedGuard, call: impl Future<Output = Result> + Send + 'static) -> Result {
    fence.write_to_completion(guard.name(), guard.token(), call).await?
}

async fn add_fee(database: &mut PgConnection, guard: &LockGuard, fee: i32) -> Result {
    let holder = guard.holder().to_string();
    let claim = sqlx::query_scalar("update account set holder = $1 where id = 42 returning balance");
    let balance: i32 = claim.bind(&holder).fetch_one(&mut *database).await?;
    guard.check()?; // the ID was written while the lease was valid
    let write = sqlx::query("update account set balance = $2 where id = 42 and holder = $1");
    let written = write.bind(&holder).bind(balance - fee).execute(database).await?;
    if written.rows_affected() == 1 { Ok(()) } else { Err("another holder has claimed the row".into()) }
}

/// Two holders of one lock, of which the first was paused past its lease.
async fn holders(name: &str) -> Result<(FencedGuard, FencedGuard)> {
    let store = TestStore::new();
    let late = store.locks().lock(name).acquire().await?;
    assert!(store.lose(name, LossReason::Expired));
    Ok((late, store.locks().lock(name).acquire().await?))
}

/// A holder in another store, and the text under `heading` that sets this kind of fence to its realm.
async fn moved(heading: &str, name: &str, kind: &str) -> Result<(FencedGuard, String)> {
    let guard = TestStore::new().locks().lock(name).acquire().await?;
    let (_, section) = BACKUPS.split_once(heading).ok_or("the page lacks this heading")?;
    let row = section.lines().find(|line| line.starts_with(&format!("| {kind} |")));
    let text = row.and_then(|row| row.rsplit('`').nth(1)).ok_or("the page has no row for this fence")?;
    let text = text.replace("REALM", guard.token().realm().as_str()).replace("PREFIX", name).replace("NAME", name);
    Ok((guard, text))
}

fn assert_refused(written: Result) {
    let refusal = written.expect_err("a late holder wrote");
    assert_eq!(refusal.downcast_ref().map(Error::kind), Some(ErrorKind::Fenced), "{refusal}");
}

#[tokio::test]
async fn first_example_refuses_memory_and_accepts_sqlite() -> Result {
    // The default temporary directory may be in memory.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let ledger = directory.path().join("ledger");
    let refusal = write_ledger("memory:", ledger.clone()).await.unwrap_err();
    assert_eq!(refusal.downcast_ref().map(Error::kind), Some(ErrorKind::TooWeak), "{refusal}");
    write_ledger(&format!("sqlite:{}/locks.db", directory.path().display()), ledger.clone()).await?;
    assert_eq!(fs::read_to_string(ledger)?, "42");
    Ok(())
}

#[tokio::test]
async fn file_rejects_a_stale_holder() -> Result {
    let ((late, next), folder) = (holders("ledger").await?, tempfile::tempdir()?);
    let (ledger, fence) = (folder.path().join("ledger"), Fence::open(folder.path().join("ledger.fence"))?);
    fs::write(&ledger, "")?;
    add_line(&fence, &ledger, &next, "of the next one\n").await?;
    assert_refused(add_line(&fence, &ledger, &late, "late\n").await);
    assert_eq!(fs::read_to_string(ledger)?, "of the next one\n");
    Ok(())
}

#[tokio::test]
async fn postgres() -> Result {
    let ((late, next), server) = (holders("invoice").await?, PostgresServer::start(&[]));
    server.psql(leasehold::postgres::FENCE_SQL);
    server.psql("create table invoice (payments integer); insert into invoice values (0)");
    let mut database = PgConnection::connect(&server.url()).await?;
    pay(&mut database, &next).await?;
    let refusal = pay(&mut database, &late).await.expect_err("a late holder wrote");
    assert!(refusal.to_string().contains("a later holder was here"), "{refusal}");
    assert_eq!(server.psql("select payments from invoice"), "1");

    for heading in [ADOPT, RESET] {
        let (moved, adopt) = moved(heading, "invoice", "SQL").await?;
        server.psql(&adopt);
        pay(&mut database, &next).await.expect_err("a holder of the old realm wrote");
        pay(&mut database, &moved).await?;
    }
    Ok(())
}

#[tokio::test]
async fn postgres_check_and_set() -> Result {
    let ((late, next), server) = (holders("account").await?, PostgresServer::start(&[]));
    server.psql(
        "create table account (id integer, holder text, balance integer); insert into account values (42, '', 100)",
    );
    let mut database = PgConnection::connect(&server.url()).await?;
    add_fee(&mut database, &next, 10).await?;
    assert!(add_fee(&mut database, &late, 1).await.is_err());
    // The late claim did displace the current holder.
    assert_eq!(server.psql("select balance, holder from account"), format!("90|{}", late.holder()));

    // Another claim arrives between this holder's claim and its write.
    server.psql(
        "create function displace() returns trigger language plpgsql as
             $$ begin update account set holder = 'other'; return null; end $$;
         create trigger displace after update on account for each row when (new.holder <> 'other')
             execute function displace()",
    );
    let refusal = add_fee(&mut database, &next, 10).await.expect_err("a displaced holder wrote");
    assert!(refusal.to_string().contains("another holder"), "{refusal}");
    assert_eq!(server.psql("select balance from account"), "90");
    Ok(())
}

#[tokio::test]
async fn mariadb() -> Result {
    let ((late, next), server) = (holders("invoice").await?, MariaDb::start(&[]));
    // The client recognizes `delimiter` only at the start of a line.
    server.sql(leasehold::mysql::FENCE_SQL);
    let mut database = MySqlConnection::connect(&server.url()).await?;
    let mut enters = async |guard: &FencedGuard| {
        let enter =
            sqlx::query("call enter_fence(?, ?)").bind(guard.name().as_str()).bind(guard.sequencer().to_string());
        enter.execute(&mut database).await.is_ok()
    };
    assert_eq!((enters(&next).await, enters(&late).await), (true, false));

    for heading in [ADOPT, RESET] {
        let (moved, adopt) = moved(heading, "invoice", "SQL").await?;
        server.sql(&adopt);
        assert_eq!((enters(&next).await, enters(&moved).await), (false, true));
    }
    Ok(())
}

#[tokio::test]
async fn redis_keys() -> Result {
    let ((late, next), server) = (holders("stock").await?, RedisServer::start(&[]));
    let mut redis = redis::Client::open(server.url())?.get_multiplexed_async_connection().await?;
    set_stock(&mut redis, &next, 41).await?;
    let refusal = set_stock(&mut redis, &late, 42).await.expect_err("a late holder wrote");
    assert!(refusal.to_string().contains("a later holder was here"), "{refusal}");
    assert_eq!(server.cli(&["GET", "stock"]), "41");

    let (adopted, command) = moved(ADOPT, "stock", "Redis").await?;
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../lock-redis/src/layout/scripts/adopt_fence.lua");
    let words = command.split(' ').skip(1).map(|word| if word == "adopt_fence.lua" { script } else { word });
    assert_eq!(server.cli(&words.collect::<Vec<_>>()), "OK");
    set_stock(&mut redis, &next, 42).await.expect_err("a holder of the old realm wrote");
    set_stock(&mut redis, &adopted, 43).await?;

    let (moved, adopt) = moved(RESET, "stock", "Redis").await?;
    server.cli(&adopt.split(' ').collect::<Vec<_>>());
    set_stock(&mut redis, &late, 42).await.expect_err("a holder of the old realm wrote");
    set_stock(&mut redis, &moved, 43).await
}

#[tokio::test]
async fn object_rejects_a_stale_holder() -> Result {
    let ((late, next), store) = (holders("report").await?, Arc::new(InMemory::new()));
    let objects = FencedObjects::new(store.clone());
    publish(&objects, &next, 1000).await?;
    assert_refused(publish(&objects, &late, 0).await);
    let report = store.get(&"report.json".into()).await?.bytes().await?;
    assert_eq!(serde_json::from_slice::<serde_json::Value>(&report)?["rows"], 1000);

    let (moved, marks) = moved(RESET, "report", "Object").await?;
    let metadata = Attributes::from_iter([(Attribute::Metadata("leasehold".into()), marks)]);
    store.put_opts(&"report.json".into(), report.into(), metadata.into()).await?;
    assert_refused(publish(&objects, &late, 0).await);
    publish(&objects, &moved, 2000).await
}

#[tokio::test]
async fn messages() -> Result {
    let ((late, next), fence) = (holders("orders").await?, Fence::in_memory());
    let message = |guard: &FencedGuard, amount| serde_json::to_string(&Order { lease: guard.sequencer(), amount });
    let (sender, booked) = std::sync::mpsc::channel();
    let book = |amount: u32| {
        let sender = sender.clone();
        async move { Ok(sender.send(amount)?) }
    };
    consume(&fence, &message(&next, 41)?, book).await?;
    assert_refused(consume(&fence, &message(&late, 42)?, book).await);
    let (_, other) = holders("audit").await?;
    consume(&fence, &message(&other, 43)?, book).await.expect_err("the holder of another lock booked");
    assert_eq!(booked.try_iter().collect::<Vec<_>>(), [41]);
    Ok(())
}

#[tokio::test]
async fn versioned_record_rejects_a_stale_holder() -> Result {
    let (late, next) = holders("leader").await?;
    let empty = Record { version: 0, fence: String::new(), value: String::new() };
    let written = replace(&empty, &next, "10.0.0.2")?;
    assert_eq!((written.version, written.value.as_str()), (1, "10.0.0.2"));
    assert_refused(replace(&written, &late, "10.0.0.1").map(drop));

    let (moved, fence) = moved(RESET, "leader", "`FenceMarks`").await?;
    let adopted = Record { fence, ..written };
    assert_refused(replace(&adopted, &late, "10.0.0.1").map(drop));
    replace(&adopted, &moved, "10.0.0.3").map(drop)
}

#[tokio::test]
async fn stateless_api_rejects_a_stale_holder() -> Result {
    let ((late, next), fence) = (holders("newsletter").await?, Fence::in_memory());
    send_mail(&fence, &next, async { Ok(()) }).await?;
    assert_refused(send_mail(&fence, &late, async { panic!("it was called") }).await);
    Ok(())
}

/// Returns the full path of each import. Groups must be on one line, and not nested.
fn imports(code: &str) -> Vec<String> {
    let mut paths = Vec::new();
    for import in code.lines().filter_map(|line| line.strip_prefix("use ")) {
        let import = import.trim_end_matches(['}', ';']);
        let (prefix, names) = import.split_once('{').unwrap_or(("", import));
        paths.extend(names.split(", ").map(|name| format!("{prefix}{name}")));
    }
    paths
}

#[test]
fn fencing_guide_shows_only_tested_code() {
    let run = concat!(
        include_str!("fencing.rs"),
        include_str!("../../../recipes/transactions.rs"),
        include_str!("../../../../lock-mongodb/tests/mongodb/fencing.rs"),
        include_str!("../../../../examples/http_fence.rs")
    );
    let tested_imports = imports(run);
    let pages = [GUIDE, OTHER_FENCES].concat();
    let blocks: Vec<_> = pages.split("```rust\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    assert!(blocks.len() > 5, "the page has few examples");
    for block in blocks {
        for path in imports(block) {
            assert!(tested_imports.contains(&path), "no test imports {path}");
        }
        // The tests share their imports and their `Result`, which each example repeats.
        let parts = block.split("\n\n").skip_while(|part| part.starts_with("use ") || part.starts_with("type Result"));
        let code = parts.collect::<Vec<_>>().join("\n\n");
        assert!(run.contains(&code), "the page shows what no test runs:\n{code}");
    }
}
