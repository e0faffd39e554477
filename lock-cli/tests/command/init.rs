//! `leasehold init` and `prune`.

use crate::command::sandbox::Sandbox;
#[cfg(feature = "postgres")]
use crate::command::sandbox::with_long_timeouts;

#[test]
fn init_prints_only_a_notice_if_not_needed() {
    let sandbox = Sandbox::new();
    for args in [vec!["init"], vec!["init", "--print"], vec!["init", "memory:"]] {
        let result = sandbox.exec(&args);
        assert_eq!((result.code, result.out.as_str()), (Some(0), ""), "{result:?}");
        assert!(result.err.contains("needs no initialization"), "{result:?}");
    }
    assert_eq!(sandbox.exec(&["init", "nowhere:"]).code, Some(78));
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
    let sandbox = Sandbox::new();
    let result = sandbox.exec(&["prune"]);
    assert_eq!((result.code, result.out.as_str()), (Some(0), ""), "{result:?}");
    assert!(result.err.contains("has nothing to prune"), "{result:?}");
    assert_eq!(sandbox.exec(&["prune", "nowhere:"]).code, Some(78));
}
