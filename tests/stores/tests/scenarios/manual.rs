//! Runs the SQL and the grants that the manual prints, on real servers.

use leasehold::testing::TestStore;
use leasehold::{ErrorKind, FencedGuard, LossReason, Severity};
use lock_testkit::fixture::{secs, unique_mariadb_url, unique_postgres_url};
use lock_testkit::{Etcd, PostgresServer};
use sqlx::{AssertSqlSafe, Connection, MySqlConnection, PgConnection};

type Result<T = (), E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;

const ETCD: &str = include_str!("../../../../docs/stores/etcd.md");
const MYSQL: &str = include_str!("../../../../docs/stores/mysql.md");
const POSTGRES: &str = include_str!("../../../../docs/stores/postgres.md");
const RECIPES: &str = include_str!("../../../../docs/guides/recipes.md");

/// Returns the code block of the page that begins with `start`.
fn block(page: &'static str, start: &str) -> &'static str {
    let blocks = page.split("```").skip(1).step_by(2);
    let mut codes = blocks.filter_map(|block| block.split_once('\n')).map(|(_language, code)| code);
    codes.find(|code| code.starts_with(start)).unwrap_or_else(|| panic!("no block begins with {start:?}"))
}

/// Raises the timeouts for a busy machine.
fn patient(url: &str) -> String {
    format!("{url}?connect_timeout=30s&response_timeout=30s")
}

/// Creates the tables. Returns the guards of two successive holders, of which only the second still holds the lock.
async fn holders(url: &str) -> Result<(FencedGuard, FencedGuard)> {
    // The test servers need not sync their writes.
    let url = patient(url) + "&durable=true&failover=none";
    leasehold::registry().init(&url.parse()?).await?;
    let first = leasehold::connect(url.clone()).ttl(secs(60)).for_correctness().await?;
    let second = leasehold::connect(url).ttl(secs(60)).for_correctness().await?;
    let late = first.lock("invoice").acquire().await?;
    second.release_holder("invoice", late.holder()).await?;
    let next = second.lock("invoice").acquire().await?;
    Ok((late, next))
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_grants_allow_locks_readers_and_the_queue() -> Result {
    let server = PostgresServer::start(&[]);
    leasehold::registry().init(&patient(&server.url()).parse()?).await?;
    server.psql("create role app login");
    server.psql(block(POSTGRES, "grant "));

    let locks = leasehold::connect(patient(&server.url().replace("postgres@", "app@"))).await?;
    locks.lock("report").acquire().await?.release().await?;
    locks.rw_lock("report").read().await?.release().await?;
    let findings = locks.diagnose().await?;
    for code in ["table", "queue"] {
        let finding = findings.iter().find(|finding| finding.code == code);
        assert_eq!(finding.map(|finding| finding.severity), Some(Severity::Info), "{code}: {findings:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_fence_query_finds_only_the_current_holder() -> Result {
    let url = unique_postgres_url();
    let (late, next) = holders(&url).await?;
    let mut database = PgConnection::connect(&url).await?;
    for (guard, is_current) in [(late, false), (next, true)] {
        let check = sqlx::query(block(POSTGRES, "select 1 ")).bind("invoice");
        let check = check.bind(i64::try_from(guard.token().number())?).bind(guard.holder().to_string());
        assert_eq!(check.fetch_optional(&mut database).await?.is_some(), is_current);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_fence_query_finds_only_the_current_holder() -> Result {
    let query = block(MYSQL, "select 1 ");
    // The tests of clusters run the library's query, so this also covers its executable comments.
    let condition = leasehold::mysql::FenceCondition::of_table("orders.leasehold")?;
    assert_eq!(query.split_whitespace().collect::<Vec<_>>().join(" "), condition.check());

    let url = unique_mariadb_url();
    let (late, next) = holders(&url).await?;
    let mut database = MySqlConnection::connect(&url).await?;
    for (guard, is_current) in [(late, false), (next, true)] {
        let check = sqlx::query(AssertSqlSafe(query.replace("`orders`.", ""))).bind("invoice");
        let check = check.bind(guard.token().number()).bind(guard.holder().to_string());
        assert_eq!(check.fetch_optional(&mut database).await?.is_some(), is_current);
    }
    Ok(())
}

#[tokio::test]
async fn postgres_row_rejects_a_stale_token_and_another_realm() -> Result {
    let store = TestStore::new();
    let late = store.locks().lock("invoice").acquire().await?;
    assert!(store.lose("invoice", LossReason::Expired));
    let next = store.locks().lock("invoice").acquire().await?;
    let (late, next) = (late.token(), next.token());

    let mut database = PgConnection::connect(&unique_postgres_url()).await?;
    let create = "create table invoice (id integer, paid boolean, fence_realm text, fence_token bigint)";
    sqlx::query(create).execute(&mut database).await?;
    let realm = next.realm().as_str();
    sqlx::query("insert into invoice values (42, false, $1, 0)").bind(realm).execute(&mut database).await?;

    // The current holder can write twice.
    for (realm, token, rows) in [(realm, next, 1), (realm, next, 1), (realm, late, 0), ("other", next, 0)] {
        let update = sqlx::query(block(RECIPES, "update invoice ")).bind(42).bind(realm);
        let written = update.bind(i64::try_from(token.number())?).execute(&mut database).await?;
        assert_eq!(written.rows_affected(), rows, "token {token} in realm {realm}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn etcd_grant_allows_locks_below_its_prefix() -> Result {
    let etcd = Etcd::start(1);
    etcd.require_login("app", "s3cret", "unrelated/");
    let url = patient(&format!("etcd://app:s3cret@{}/locks", etcd.endpoints()[0]));
    let lock = async || leasehold::connect(url.clone()).await?.lock("report").acquire().await?.release().await;
    assert_eq!(lock().await.map_err(|error| error.kind()), Err(ErrorKind::Denied));

    let words = block(ETCD, "$ etcdctl role ").split_whitespace().skip(2);
    let output = etcd.etcdctl().args(["--user", "root:r00t"]).args(words).output()?;
    assert!(output.status.success(), "{output:?}");
    Ok(lock().await?)
}
