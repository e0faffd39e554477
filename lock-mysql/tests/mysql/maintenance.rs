//! Locks during the routine operations of the servers' manuals.

use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use lock_core::{LockStore, Result};
use lock_mysql::{MySqlConfig, MySqlStore};
use lock_testkit::{Maintenance, MariaDb, MySqlGroup, Release, until};

use crate::clusters::deploy;
use crate::failover::{LOGS, follow};
use crate::fixture::init;
use crate::mysql_releases::start;

/// For operations that restart MySQL.
const LONG_TTL: Duration = Duration::from_secs(60);

/// Connects with the default timeouts.
async fn open(url: &str) -> Result<Arc<dyn LockStore>> {
    Ok(Arc::new(MySqlStore::connect(MySqlConfig::from_url(&url.parse()?)?).await?))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn locks_survive_a_switchover_with_old_primary_running() {
    let [old, new] = ["--server-id=1", "--server-id=2"].map(|id| MariaDb::start(&[&LOGS[..], &[id]].concat()));
    init(&old.url()).await.unwrap();
    follow(&new, &old);
    // This user may write to a read-only server.
    let url = format!("mysql://root@127.0.0.1:{},127.0.0.1:{}/locks?failover=synchronous", old.port(), new.port());
    let switch_over = || {
        let position = old.sql("set global read_only = 1; select @@gtid_binlog_pos");
        assert_eq!(new.sql(&format!("select master_gtid_wait('{position}', 120)")), "0");
        new.sql("stop slave; reset slave all; set global read_only = 0");
    };
    Maintenance::new([old.port(), new.port()]).run(|| open(&url), switch_over).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn locks_survive_a_restart_and_an_audit_trigger() {
    let mut server = MariaDb::start(&[]);
    let url = deploy(&server, &format!("127.0.0.1:{}", server.port())).await;
    let scenario = Maintenance::new([server.port()]);
    let operations = || {
        server.stop();
        server.start_again();
        server.sql(
            "create table audit (token bigint);
             create trigger audit after update on leasehold for each row insert into audit values (new.token)",
        );
    };
    scenario.run(|| open(&url), operations).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn locks_survive_dumps_and_a_major_upgrade() {
    let mut server = start(Release::MySql84, &[]);
    let url = deploy(&server, &format!("127.0.0.1:{}", server.port())).await;
    let scenario = Maintenance::new([server.port()]).ttl(LONG_TTL);
    let operations = || {
        for option in ["--single-transaction", "--lock-tables", "--lock-all-tables"] {
            let mut dump = Command::new(Release::MySql84.program("mysqldump"));
            dump.args(["--no-defaults", "--user=root", "--host=127.0.0.1", &format!("--port={}", server.port())]);
            assert!(dump.args([option, "locks"]).stdout(Stdio::null()).status().unwrap().success(), "{option}");
        }
        server.upgrade_to(Release::MySql9);
    };
    scenario.run(|| open(&url), operations).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn locks_survive_group_switchover_and_rolling_restart() {
    let mut group = MySqlGroup::start(3, &[]);
    let url = format!("{}?failover=synchronous", deploy(group.primary(), &group.hosts()).await);
    let scenario = Maintenance::new(group.ports()).ttl(LONG_TTL);
    let operations = || {
        group.set_as_primary(2);
        until("the new primary", || (group.primary().port() == group.ports()[2]).then_some(()));
        for member in 0..3 {
            group.member(member).stop();
            group.member(member).start_again();
            group.join(member);
        }
    };
    scenario.run(|| open(&url), operations).await;
}
