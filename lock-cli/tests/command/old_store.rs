//! The old store of a move on real servers: one that is mistyped, and one that a forgotten host still uses.

use lock_testkit::fixture::{unique_etcd_url, unique_mariadb_url, unique_postgres_url, unique_zookeeper_url};
use lock_testkit::{Etcd, MariaDb, PostgresServer, RedisServer, redlock_url, wait_until};

use crate::command::sandbox::{Sandbox, UNTIL_GO, with_long_timeouts};

const GUIDE: &str = include_str!("../../../docs/guides/changing-stores.md");

fn succeed(sandbox: &Sandbox, args: &[&str]) {
    let result = sandbox.exec(args);
    assert_eq!(result.code, Some(0), "{args:?}: {result:?}");
}

fn check_refused_until_used(old: &str) {
    let sandbox = Sandbox::initialized();
    // Each command would succeed if an earlier one had created the store.
    for args in [&["run", "job", "true"][..], &["doctor"], &["move"], &["move"]] {
        let result = sandbox.exec(&[&["--move-from", old], args].concat());
        assert!(result.code == Some(78) && result.err.contains("never been used; compare its"), "{args:?}: {result:?}");
    }
    succeed(&sandbox, &["init", old]);
    succeed(&sandbox, &["run", "--store", old, "job", "true"]);
    succeed(&sandbox, &["run", "--move-from", old, "job", "true"]);
}

#[test]
fn unused_sqlite_is_refused() {
    check_refused_until_used("sqlite:old.db");
}

#[test]
fn unused_redis_is_refused() {
    let server = RedisServer::start(&[]);
    check_refused_until_used(&with_long_timeouts(server.url()));
}

#[test]
fn unused_postgres_is_refused() {
    check_refused_until_used(&with_long_timeouts(unique_postgres_url()));
}

#[test]
fn unused_mysql_is_refused() {
    check_refused_until_used(&with_long_timeouts(unique_mariadb_url()));
}

#[test]
fn unused_etcd_is_refused() {
    check_refused_until_used(&unique_etcd_url());
}

#[test]
fn unused_zk_is_refused() {
    check_refused_until_used(&unique_zookeeper_url());
}

#[test]
#[cfg(feature = "consul")]
fn unused_consul_is_refused() {
    check_refused_until_used(&with_long_timeouts(lock_testkit::fixture::unique_consul_url()));
}

#[test]
#[cfg(feature = "mongodb")]
fn unused_mongodb_is_refused() {
    let server = lock_testkit::MongoDb::start(1);
    check_refused_until_used(&with_long_timeouts(server.url("app")));
}

#[test]
#[cfg(feature = "s3")]
#[ignore = "full tier"]
fn unused_s3_is_refused() {
    let server = lock_testkit::Minio::start();
    check_refused_until_used(&server.url("app"));
}

#[test]
fn redis_quorum_is_used_if_any_member_is() {
    let servers = [(); 3].map(|()| RedisServer::start(&[]));
    let old = redlock_url(&servers);
    let sandbox = Sandbox::initialized();
    let refusal = sandbox.exec(&["list", "--move-from", &old]);
    assert!(refusal.err.contains("never been used"), "{refusal:?}");
    assert_eq!(servers.each_ref().map(|server| server.cli(&["DBSIZE"])), ["0"; 3]);
    succeed(&sandbox, &["realm", "--store", &old]);
    servers[0].cli(&["FLUSHALL"]);
    succeed(&sandbox, &["list", "--move-from", &old]);
}

/// Leaves a repeated job and a standby on `as_app`, and passes the guide's commands for `store` to `administer`.
fn check_shut_out(store: &str, as_app: &str, as_admin: &str, administer: impl Fn(&str)) {
    let sandbox = Sandbox::initialized();
    let repeat = |store: &str, script: &str| {
        sandbox.run(&["--store", store, "--schedule", "*/2 * * * * *", "--repeat", "report"], script)
    };
    let _job = repeat(as_app, "echo $LEASEHOLD_PERIOD >> old-runs");
    sandbox.line("old-runs");
    let leader = sandbox.elect(&["--move-from", as_admin, "leader"], &format!("echo > leads; {UNTIL_GO}"));
    sandbox.line("leads");
    let standby = sandbox.elect(&["--store", as_app, "leader"], "touch second-leader");
    wait_until("the standby in the output of move", || {
        let result = sandbox.exec(&["move", "--read-only", "--json", "--move-from", as_admin]);
        if result.json()["waiters"][0]["pid"] == standby.pid().as_raw_nonzero().get() { Ok(()) } else { Err(result) }
    });

    let row = GUIDE.lines().find(|line| line.starts_with(&format!("| {store} |"))).unwrap();
    for command in row.split('`').skip(1).step_by(2) {
        administer(command);
    }
    sandbox.go();
    assert_eq!(leader.end().code, Some(0));

    let _new_job = repeat(&sandbox.store(), "echo $LEASEHOLD_PERIOD >> new-runs");
    wait_until("three runs in the new store", || sandbox.read("new-runs").lines().count() >= 3);
    // No record was copied, so the first period may have run before the old host was shut out.
    for period in sandbox.read("new-runs").lines().skip(1) {
        assert!(!sandbox.read("old-runs").contains(period), "{period} ran twice");
    }
    assert!(!sandbox.path("second-leader").exists(), "the forgotten standby was elected");
}

#[test]
fn guide_shuts_a_forgotten_host_out_of_redis() {
    let server = RedisServer::start(&[]);
    let administer = |command: &str| drop(server.cli(&command.split(' ').collect::<Vec<_>>()));
    administer("ACL SETUSER app on >secret ~* &* +@all");
    let url = with_long_timeouts(server.url());
    check_shut_out("Redis", &url.replace("://", "://app:secret@"), &url, administer);
}

#[test]
#[ignore = "full tier"]
fn guide_shuts_a_forgotten_host_out_of_postgres() {
    let server = PostgresServer::start(&[]);
    let url = with_long_timeouts(server.url());
    succeed(&Sandbox::new(), &["init", &url]);
    server.psql("create role app login; grant all on all tables in schema public to app");
    server.psql("grant all on all sequences in schema public to app");
    check_shut_out("PostgreSQL", &url.replace("postgres@", "app@"), &url, |command| drop(server.psql(command)));
}

#[test]
#[ignore = "full tier"]
fn guide_shuts_a_forgotten_host_out_of_mysql() {
    let server = MariaDb::start(&[]);
    let url = with_long_timeouts(server.url());
    succeed(&Sandbox::new(), &["init", &url]);
    server.sql("create user app identified by 'secret'; grant all on locks.* to app");
    let as_app = with_long_timeouts(format!("mysql://app:secret@127.0.0.1:{}/locks", server.port()));
    check_shut_out("MySQL", &as_app, &url, |command| {
        for kill in server.sql(command).lines() {
            // The connection may have ended by itself.
            let _ = server.try_sql(kill);
        }
    });
}

#[test]
#[ignore = "full tier"]
fn guide_shuts_a_forgotten_host_out_of_etcd() {
    let server = Etcd::start(1);
    server.require_login("app", "secret", "app/");
    let url = |login: &str| with_long_timeouts(format!("etcd://{login}@{}/app", server.endpoints()[0]));
    check_shut_out("etcd", &url("app:secret"), &url("root:r00t"), |command| {
        let output = server.etcdctl().args(["--user", "root:r00t"]).args(command.split(' ')).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    });
}
