//! MySQL itself, where it differs from MariaDB.

use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Claim, Clock, ErrorKind, Evidence, LockStore, Registry};
use lock_mysql::MySqlDriver;
use lock_testkit::{MariaDb, Process, Release, equal, eventually};

use crate::fixture::{LONG_TTL, Table, codes, grant, is_safe, name, open, patient, session, try_open, warnings};

pub(crate) fn start(release: Release, options: &[&str]) -> MariaDb {
    release.select(|| MariaDb::start(options))
}

/// New tables on the server, whose user may detect replicas.
async fn table_on(server: MariaDb) -> Table {
    let table = Table::on(Arc::new(server)).await;
    table.server.sql(&format!("grant process on *.* to {}@'127.0.0.1'", table.name));
    table
}

fn log_readers(server: &MariaDb) -> String {
    server.sql("select count(*) from performance_schema.threads where processlist_command like 'Binlog Dump%'")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn denying_a_probe_never_hides_a_replica() {
    let table = Table::on(start(Release::MySql84, &["--server-id=1"]).into()).await;
    let (primary, t) = (&table.server, &table.name);
    let refusal = crate::fixture::locks(&table.open().await).for_correctness().unwrap_err().to_string();
    assert!(refusal.contains("PROCESS") && refusal.contains("failover="), "{refusal}");
    assert!(is_safe(&*open(&table.url("&failover=none")).await));
    assert_eq!(warnings(&*open(&table.url_of("root", "")).await).await, []);

    let replica = start(Release::MySql84, &["--server-id=2"]);
    replica.sql(&format!(
        "change replication source to source_host = '127.0.0.1', source_port = {}, source_user = 'root'; start replica",
        primary.port()
    ));
    eventually("the replica", async || {
        log_readers(primary) == "1"
            && replica.try_sql(&format!("select * from {t}_meta")).is_ok_and(|row| !row.is_empty())
    })
    .await;
    let fetching = open(&format!("{}?table={t}", replica.url())).await;
    assert!(!is_safe(&*fetching), "a writable server that replicates from another");
    for (privileges, evidence) in [
        (&[][..], Evidence::Unknown),
        (&["replication client on *.*"], Evidence::Unknown),
        (&["process on *.*"], Evidence::Refuted),
        (&["select on performance_schema.session_connect_attrs"], Evidence::Refuted),
    ] {
        privileges.iter().for_each(|privilege| drop(primary.sql(&format!("grant {privilege} to {t}@'127.0.0.1'"))));
        primary.sql(&format!("update {t}_meta set replica_seen = null"));
        let store = table.open().await;
        let replica = store.facts().into_iter().find(|fact| fact.code == "replica").unwrap();
        assert_eq!((is_safe(&*store), replica.evidence), (false, evidence), "{privileges:?}");
        let noted = primary.sql(&format!("select count(replica_seen) from {t}_meta"));
        assert_eq!(noted == "1", evidence == Evidence::Refuted, "{privileges:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn a_backup_of_the_binary_log_is_no_replica() {
    let table = table_on(start(Release::MySql84, &[])).await;
    let mut backup = Command::new(Release::MySql84.program("mysqlbinlog"));
    backup.args(["--no-defaults", "--read-from-remote-server", "--raw", "--stop-never", "--user=root"]);
    backup.args(["--host=127.0.0.1", &format!("--port={}", table.server.port()), "binlog.000001"]);
    let folder = lock_testkit::new_folder();
    let _backup = Process::start(backup.current_dir(folder.path()).stdout(Stdio::null()));
    eventually("the backup", async || table.server.sql("show processlist").contains("Binlog Dump")).await;
    assert_eq!(warnings(&*open(&table.url_of("root", "")).await).await, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn a_managed_server_without_performance_schema_is_probed_too() {
    let managed = [
        "--performance-schema=off",
        "--gtid-mode=on",
        "--enforce-gtid-consistency=on",
        "--sql-require-primary-key=on",
        "--sql-mode=ANSI,TRADITIONAL,NO_BACKSLASH_ESCAPES",
        "--require-secure-transport=on",
    ];
    let table = table_on(start(Release::MySql84, &managed)).await;
    assert_eq!(codes(&warnings(&*table.open().await).await), ["queue"]);
    crate::blocking::nothing_waits_for_a_fenced_transaction(&table).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn characters_outside_utf8mb3_do_not_prevent_locking() {
    let table = table_on(start(Release::MySql9, &[])).await;
    let _busy = Process::start(table.server.client().args(["-e", "select sleep(600), '😀'"]));
    eventually("the statement", async || table.server.sql("show processlist").contains("User sleep")).await;
    assert!(is_safe(&*table.open().await));
    let url = patient(&table.url("&mode=advisory")).unwrap();
    let advisory = Registry::new().with(MySqlDriver).open(&url, &Clock::system()).await.unwrap();
    grant(&*advisory, &Claim::new(name("job😀"), LONG_TTL)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn default_authentication_works_without_tls() {
    let table = table_on(start(Release::MySql9, &[])).await;
    let (server, t) = (&table.server, &table.name);
    server.sql("create user app identified by 'secret'; grant all on locks.* to app");
    let socket = server.sql("select @@socket");
    for (host, keys) in
        [(format!("127.0.0.1:{}", server.port()), String::new()), (String::new(), format!("&socket={socket}"))]
    {
        let url = |password| format!("mysql://app:{password}@{host}/locks?table={t}&sslmode=disable{keys}");
        // Empties the cache of logins.
        server.sql("flush privileges");
        assert_eq!(try_open(&url("wrong")).await.unwrap_err().kind(), ErrorKind::Denied);
        try_open(&url("secret")).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn requests_behind_a_global_read_lock_end_on_the_server() {
    let table = table_on(start(Release::MySql9, &[])).await;
    let store = open(&table.url("&response_timeout=2s")).await;
    let _backup = session(&table.server, "flush tables with read lock").await;
    for _ in 0..3 {
        assert!(store.request(&Claim::new(name("job"), LONG_TTL)).await.unwrap_err().is_retryable());
    }
    let waiting = "select count(*) from performance_schema.processlist where state like 'Waiting for global%'";
    let ended = eventually("the blocked statements to end", async || equal(table.server.sql(waiting), "0"));
    tokio::time::timeout(Duration::from_secs(30), ended).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn init_names_the_privileges_that_it_needs() {
    let server = start(Release::MySql84, &[]);
    server.sql("create user owner; grant create, select, insert, update, delete on locks.* to owner");
    let url = server.url().replace("root@", "owner@");
    let error = crate::fixture::init(&url).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Denied && error.to_string().contains("REFERENCES"), "{error}");
    server.sql("grant references on locks.* to owner");
    crate::fixture::init(&url).await.unwrap();
}
