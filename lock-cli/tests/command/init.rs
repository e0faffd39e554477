//! `leasehold init` and `prune`.

use crate::command::sandbox::Sandbox;
#[cfg(feature = "postgres")]
use crate::command::sandbox::with_long_timeouts;

#[test]
fn init_prints_only_a_notice_if_not_needed() {
    let sandbox = Sandbox::new();
    for args in [vec!["init", "--print"], vec!["init", "memory:"]] {
        let result = sandbox.exec(&args);
        assert_eq!((result.code, result.out.as_str()), (Some(0), ""), "{result:?}");
        assert!(result.err.contains("needs no initialization"), "{result:?}");
    }
    assert!(!sandbox.path("locks.db").exists(), "--print created the file");
    assert_eq!(sandbox.exec(&["init", "nowhere:"]).code, Some(78));
}

#[test]
fn init_creates_a_missing_sqlite_file_and_keeps_an_existing_one() {
    let sandbox = Sandbox::new();
    let refused = sandbox.exec(&["status", "demo"]);
    assert!(refused.code == Some(78) && refused.err.contains("leasehold init"), "{refused:?}");

    let created = sandbox.exec(&["init"]);
    assert_eq!((created.code, created.out.as_str(), created.err.as_str()), (Some(0), "", ""));
    assert_eq!(sandbox.exec(&["status", "demo"]).out, "free\n");

    let realm = sandbox.exec(&["realm"]).out;
    assert_eq!(sandbox.exec(&["acquire", "demo", "--ttl", "1h"]).code, Some(0));
    assert_eq!(sandbox.exec(&["init"]).code, Some(0));
    assert_eq!(sandbox.exec(&["realm"]).out, realm);
    assert_eq!(sandbox.exec(&["run", "--try", "demo", "true"]).code, Some(75));
}

#[test]
fn init_fails_if_the_sqlite_file_cannot_be_created() {
    let refused = Sandbox::new().exec(&["init", "sqlite:missing/locks.db"]);
    assert!(refused.code == Some(78) && refused.err.contains("directory must exist"), "{refused:?}");
}

#[test]
fn init_creates_each_sqlite_member_of_a_quorum() {
    let sandbox = Sandbox::new();
    let members = ["a.db", "b.db", "c.db"].map(|file| format!("sqlite:{}", sandbox.path(file).display()));
    let profile = format!("[locks.app]\nmembers = {members:?}");
    std::fs::write(sandbox.path("quorum.toml"), profile).unwrap();
    assert_eq!(sandbox.exec(&["--config", "quorum.toml", "init"]).code, Some(0));
    for member in ["a.db", "b.db", "c.db"] {
        assert!(sandbox.path(member).exists(), "{member} is missing");
    }
}

#[cfg(feature = "postgres")]
#[test]
fn init_creates_postgresql_tables_idempotently() {
    let sandbox = Sandbox::new();
    let server = lock_testkit::PostgresServer::start(&[]);
    let url = with_long_timeouts(server.url()) + "&table=locks.lease";
    let run = |sandbox: &Sandbox| sandbox.exec(&["run", "--store", &url, "--try", "demo", "--", "echo", "held"]);
    let refused = run(&sandbox);
    assert_eq!(refused.code, Some(78), "{refused:?}");
    assert!(refused.err.contains("leasehold init"), "{refused:?}");
    let printed = sandbox.exec(&["init", "--print", &url]);
    assert!(printed.out.contains("create table if not exists \"locks\".\"lease\""), "{printed:?}");
    assert_eq!(run(&sandbox).code, Some(78), "--print created the tables");
    for _ in 0..2 {
        let made = sandbox.exec(&["init", &url]);
        assert_eq!((made.code, made.out.as_str(), made.err.as_str()), (Some(0), "", ""));
    }
    let held = run(&sandbox);
    assert_eq!((held.code, held.out.as_str()), (Some(0), "held\n"), "{held:?}");
    // The printed statements are valid and idempotent.
    server.psql(&printed.out);
    assert_eq!(run(&sandbox).code, Some(0));
}

#[cfg(feature = "postgres")]
#[test]
fn prune_removes_old_rows() {
    let sandbox = Sandbox::new();
    let server = lock_testkit::PostgresServer::start(&[]);
    let url = with_long_timeouts(server.url());
    assert_eq!(sandbox.exec(&["init", &url]).code, Some(0));
    server.psql(
        "insert into leasehold (name, token, since, expires_at)
         select 'old ' || n, 1, now(), now() - interval '2 days' from generate_series(1, 3000) n",
    );
    let nothing = sandbox.exec(&["prune", &url]);
    assert_eq!((nothing.code, nothing.out.as_str()), (Some(0), "0 rows removed\n"), "{nothing:?}");
    let removed = sandbox.exec(&["--store", &url, "prune", "--idle", "1d"]);
    assert_eq!((removed.code, removed.out.as_str()), (Some(0), "3000 rows removed\n"), "{removed:?}");
    assert_eq!(server.psql("select count(*) from leasehold"), "0");
}

#[test]
fn prune_prints_only_a_notice_if_not_needed() {
    let sandbox = Sandbox::initialized();
    let result = sandbox.exec(&["prune"]);
    assert_eq!((result.code, result.out.as_str()), (Some(0), ""), "{result:?}");
    assert!(result.err.contains("has nothing to prune"), "{result:?}");
    assert_eq!(sandbox.exec(&["prune", "nowhere:"]).code, Some(78));
}

#[test]
fn prune_fails_if_the_file_is_missing() {
    let result = Sandbox::new().exec(&["prune"]);
    assert_eq!((result.code, result.out.as_str()), (Some(78), ""), "{result:?}");
    assert!(!result.err.contains("nothing to prune"), "{result:?}");
}

#[cfg(feature = "zk")]
#[test]
fn prune_fails_if_zookeeper_is_down() {
    let url = format!("zk://127.0.0.1:{}/app?connect_timeout=1s", lock_testkit::free_port());
    let result = Sandbox::at(url).exec(&["prune"]);
    assert_eq!((result.code, result.out.as_str()), (Some(69), ""), "{result:?}");
}

#[cfg(feature = "redis")]
#[test]
fn prune_fails_if_it_may_not_list_the_jobs() {
    let server = lock_testkit::RedisServer::start(&[]);
    let sandbox = Sandbox::at(format!("redis://127.0.0.1:{}?connect_timeout=60s&response_timeout=60s", server.port()));
    assert_eq!(sandbox.exec(&["run", "--once-for", "monday", "job", "true"]).code, Some(0));
    assert_eq!(server.cli(&["ACL", "SETUSER", "default", "-scan"]), "OK");
    let result = sandbox.exec(&["prune", "--jobs-idle", "0s"]);
    assert_eq!((result.code, result.out.as_str()), (Some(78), ""), "{result:?}");
}
