//! `leasehold init` and `prune`.

use crate::place::Place;
#[cfg(feature = "postgres")]
use crate::place::patient;

#[test]
fn init_prints_only_a_notice_if_not_needed() {
    let place = Place::new();
    for args in [vec!["init"], vec!["init", "--print"], vec!["init", "memory:"]] {
        let said = place.say(&args);
        assert_eq!((said.code, said.out.as_str()), (Some(0), ""), "{said:?}");
        assert!(said.err.contains("needs no initialization"), "{said:?}");
    }
    assert_eq!(place.say(&["init", "nowhere:"]).code, Some(78));
}

#[cfg(feature = "postgres")]
#[test]
fn init_creates_postgresql_tables_idempotently() {
    let place = Place::new();
    let server = lock_testkit::PostgresServer::start(&[]);
    let url = patient(server.url()) + "&table=locks.lease";
    let run = |place: &Place| place.say(&["run", "--store", &url, "--try", "demo", "--", "echo", "held"]);
    let refused = run(&place);
    assert_eq!(refused.code, Some(78), "{refused:?}");
    assert!(refused.err.contains("leasehold init"), "{refused:?}");
    let printed = place.say(&["init", "--print", &url]);
    assert!(printed.out.contains("create table if not exists \"locks\".\"lease\""), "{printed:?}");
    assert_eq!(run(&place).code, Some(78), "--print created the tables");
    for _ in 0..2 {
        let made = place.say(&["init", &url]);
        assert_eq!((made.code, made.out.as_str(), made.err.as_str()), (Some(0), "", ""));
    }
    let held = run(&place);
    assert_eq!((held.code, held.out.as_str()), (Some(0), "held\n"), "{held:?}");
    // The printed statements are valid and idempotent.
    server.psql(&printed.out);
    assert_eq!(run(&place).code, Some(0));
}

#[cfg(feature = "postgres")]
#[test]
fn prune_removes_old_rows() {
    let place = Place::new();
    let server = lock_testkit::PostgresServer::start(&[]);
    let url = patient(server.url());
    assert_eq!(place.say(&["init", &url]).code, Some(0));
    server.psql(
        "insert into leasehold (name, token, since, expires_at)
         select 'old ' || n, 1, now(), now() - interval '2 days' from generate_series(1, 3000) n",
    );
    let nothing = place.say(&["prune", &url]);
    assert_eq!((nothing.code, nothing.out.as_str()), (Some(0), "0 rows removed\n"), "{nothing:?}");
    let removed = place.say(&["--store", &url, "prune", "--idle", "1d"]);
    assert_eq!((removed.code, removed.out.as_str()), (Some(0), "3000 rows removed\n"), "{removed:?}");
    assert_eq!(server.psql("select count(*) from leasehold"), "0");
}

#[test]
fn prune_prints_only_a_notice_if_not_needed() {
    let place = Place::new();
    let said = place.say(&["prune"]);
    assert_eq!((said.code, said.out.as_str()), (Some(0), ""), "{said:?}");
    assert!(said.err.contains("has nothing to prune"), "{said:?}");
    assert_eq!(place.say(&["prune", "nowhere:"]).code, Some(78));
}
