//! Manual changes to the file never make a token repeat within a realm.

use std::time::Duration;

use lock_core::{ErrorKind, LockStore};
use lock_sqlite::SqliteStore;

use crate::fixture::{TestDir, acquire, claim, is_renewed, reader, token};

#[tokio::test]
async fn deleted_rows_start_a_new_realm() {
    const RECREATE: &str = "create table copy (
            name text, space integer, token integer, holder blob, expires_at integer, since integer, info text,
            flags integer default 0, value blob, boot text, primary key (name, space)
        );
        drop table lease;
        alter table copy rename to lease";
    for edit in ["delete from lease", "delete from lease where name = 'x'", RECREATE] {
        for is_reopened in [false, true] {
            let dir = TestDir::new();
            let (mut store, read) = (dir.open().await, reader("x"));
            let before = acquire(&store, &read).await.token.unwrap();
            acquire(&store, &claim("y")).await;
            dir.write(edit);
            if is_reopened {
                store = dir.open().await;
            }
            let after = acquire(&store, &claim("x")).await.token.unwrap();
            assert_ne!(after.realm(), before.realm(), "{edit}");
            assert!(!is_renewed(&store, &read).await, "a reader was renewed beside the writer");
            let next = acquire(&dir.open().await, &claim("z")).await.token.unwrap();
            assert_eq!(
                (next.realm(), &store.realm()),
                (after.realm(), after.realm()),
                "the realm should change only once"
            );
        }
    }
}

#[tokio::test]
async fn damaged_schema_is_refused_with_a_remedy() {
    for (edit, expected_text) in [
        ("drop table lease", "has no table lease"),
        ("drop table meta", "has no table meta"),
        ("drop table share", "has no table share"),
        ("pragma user_version = 1", "set user_version back to 2"),
    ] {
        let dir = TestDir::new();
        dir.open().await.close().await;
        dir.write(edit);
        let error = SqliteStore::open(dir.config()).await.unwrap_err();
        assert!(
            error.kind() == ErrorKind::InvalidConfig && error.to_string().contains(expected_text),
            "{edit}: {error}"
        );
    }
}

#[tokio::test]
async fn a_trigger_cannot_change_tokens() {
    let dir = TestDir::new();
    let store = dir.open().await;
    dir.write("create trigger reset after update on lease begin update lease set token = 1; end");
    for expected in 1..=3 {
        let claim = claim("x");
        assert_eq!(token(&store, &claim).await, expected);
        store.release(&claim, Duration::ZERO).await.unwrap();
    }
}
