//! Files with layout 1, which had no sharers.

use std::time::Duration;

use lock_core::{BreakMode, ErrorKind, LockStore, ReleaseOutcome};

use crate::fixture::{TestDir, acquire, claim, expect_held, holders, is_renewed, permit, reader, token};

/// Converts the file to layout 1, with the same leases and tokens.
const MAKE_OLD: &str = "
    create table old_lease (
        name text not null primary key,
        token integer not null,
        holder blob,
        boot text,
        expires_at integer,
        since integer,
        info text,
        revoked integer not null default 0
    ) strict, without rowid;
    insert into old_lease
        select name, token, holder, (select boot from meta), expires_at, since, info, flags & 1 from lease;
    drop table lease;
    drop table share;
    drop table mark;
    alter table old_lease rename to lease;
    pragma user_version = 1;
";

#[tokio::test]
async fn migration_preserves_leases_and_tokens() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let (held, revoked, released) = (claim("held"), claim("revoked"), claim("released"));
    let held_token = token(&store, &held).await;
    acquire(&store, &revoked).await;
    let seen = holders(&store, &revoked).await.remove(0);
    let used_up = store.break_lock(revoked.name(), &seen, BreakMode::Revoke).await.unwrap().unwrap().token.unwrap();
    let mut last = 0;
    for _ in 0..7 {
        last = token(&store, &released).await;
        store.release(&released, Duration::ZERO).await.unwrap();
    }
    let realm = store.realm();
    store.close().await;
    drop(store);
    dir.write(MAKE_OLD);
    dir.write("update lease_floor set floor = 1000");

    // Several processes open the file at once after an upgrade.
    let opening: Vec<_> = (0..4).map(|_| tokio::spawn(lock_sqlite::SqliteStore::open(dir.config()))).collect();
    let mut stores = Vec::new();
    for store in opening {
        stores.push(store.await.unwrap().unwrap());
    }
    let store = &stores[0];
    assert_eq!(dir.number("pragma user_version"), 2);
    for store in &stores {
        assert_eq!(holders(store, &held).await[0].holder, Some(held.holder()));
        expect_held(store, &claim("held")).await;
    }
    assert_eq!(dir.number("select count(*) from sqlite_schema where name = 'old_lease'"), 0);
    assert_eq!(dir.number("select rows from lease_floor"), dir.number("select count(*) from lease"));
    assert_eq!(store.realm(), realm);
    let by = expect_held(store, &reader("held")).await.by;
    assert_eq!((by.holder, by.token.unwrap().number()), (Some(held.holder()), held_token));
    assert!(by.info.is_some() && is_renewed(store, &held).await);
    assert_eq!(token(store, &held).await, held_token);
    let vacant = expect_held(store, &revoked).await.by;
    assert!(vacant.vacant && vacant.token == Some(used_up));
    assert_eq!(store.release(&held, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    assert!(token(store, &reader("held")).await > held_token);
    assert!(token(store, &released).await > last);
    for new in [claim("new"), permit("released", 2)] {
        assert!(token(store, &new).await > 1000, "a new name should start above the floor");
    }
}

#[tokio::test]
async fn migration_ends_leases_of_an_earlier_boot() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let (ended, held) = (claim("ended"), claim("held"));
    let last = token(&store, &ended).await;
    acquire(&store, &held).await;
    store.close().await;
    drop(store);
    dir.write(MAKE_OLD);
    // A layout 1 program has opened the file since the reboot.
    dir.write("update lease set boot = 'earlier' where name = 'ended'");
    let store = dir.open().await;
    assert!(holders(&store, &ended).await.is_empty());
    assert!(token(&store, &claim("ended")).await > last);
    expect_held(&store, &claim("held")).await;
}

#[tokio::test]
async fn migration_adds_the_place_column() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let mine = claim("x");
    let first = token(&store, &mine).await;
    store.close().await;
    drop(store);
    dir.write(MAKE_OLD);
    dir.write("alter table meta drop column place");
    let store = dir.open().await;
    assert_eq!(token(&store, &mine).await, first);
    assert_eq!(dir.number("select count(*) from meta where place is not null"), 1);
}

/// A layout 1 program knows nothing of readers, so it must not acquire a lock beside them.
#[tokio::test]
async fn old_program_can_only_renew_after_the_migration() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let mine = claim("x");
    acquire(&store, &mine).await;
    store.close().await;
    drop(store);
    dir.write(MAKE_OLD);
    // The old program's statements, prepared before the migration.
    let old = dir.connect();
    let mut find =
        old.prepare("select token, holder, boot, expires_at, since, info, revoked from lease where name = ?1").unwrap();
    let mut extend = old
        .prepare("update lease set expires_at = expires_at + 1 where name = ?1 and holder = ?2 and boot = boot")
        .unwrap();
    assert!(find.exists(["x"]).unwrap());
    let store = dir.open().await;
    let holder = mine.holder().as_u128().to_be_bytes();
    assert_eq!(extend.execute(rusqlite::params!["x", holder]).unwrap(), 1);
    assert!(find.exists(["x"]).unwrap_err().to_string().contains("revoked"));
    assert_eq!(store.release(&mine, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

#[tokio::test]
async fn open_store_reports_a_newer_layout() {
    let dir = TestDir::new();
    let store = dir.open().await;
    acquire(&store, &claim("x")).await;
    dir.write("alter table lease rename column flags to bits");
    let error = store.request(&claim("x")).await.unwrap_err();
    assert_eq!((error.kind(), error.may_have_taken_effect()), (ErrorKind::Protocol, false), "{error}");
    assert!(error.to_string().contains("newer version"), "{error}");
}
