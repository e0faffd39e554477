//! Published values and their observers.

use std::time::Duration;

use lock_core::{BreakMode, HeldBy, LockStore};

use crate::fixture::{TestDir, acquire, claim, holders, is_renewed, reader};
use crate::steps::within;

#[tokio::test]
async fn value_is_visible_from_grant_to_release() {
    let dir = TestDir::new();
    let (a, b) = (dir.open().await, dir.open().await);
    let (publisher, bytes) = (a.publisher().unwrap(), [0, 0xff, b'\'', 7]);
    for mine in [claim("x").with_value(&b"first"[..]), reader("x").with_value(&b"first"[..])] {
        acquire(&a, &mine).await;
        assert_eq!(holders(&b, &mine).await[0].value.as_deref(), Some(&b"first"[..]));
        assert!(publisher.publish(&mine, &bytes).await.unwrap());
        assert!(!publisher.publish(&claim("x"), b"a stranger's").await.unwrap());
        assert!(is_renewed(&a, &mine).await);
        assert_eq!(holders(&b, &mine).await[0].value.as_deref(), Some(&bytes[..]));
        a.release(&mine, Duration::from_secs(60)).await.unwrap();
        let vacant = holders(&b, &mine).await.remove(0);
        assert!(vacant.vacant && vacant.value.is_none());
        assert!(!publisher.publish(&mine, b"late").await.unwrap());
        a.break_lock(mine.name(), &vacant, BreakMode::Now).await.unwrap().unwrap();
        acquire(&a, &claim("x")).await;
        let next = holders(&b, &mine).await.remove(0);
        assert_eq!(next.value, None);
        a.break_lock(mine.name(), &next, BreakMode::Now).await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn observer_wakes_on_every_change() {
    let dir = TestDir::new();
    let (here, elsewhere) = (dir.open().await, dir.open().await);
    let mine = claim("x");
    let mut seen: Vec<HeldBy> = Vec::new();
    for observing in [&here, &elsewhere] {
        let (publisher, observer) = (here.publisher().unwrap(), observing.publisher().unwrap());
        // A change before the call is reported at once.
        acquire(&here, &mine).await;
        within(observer.changed(mine.name(), &seen)).await.unwrap();
        seen = holders(observing, &mine).await;
        let unchanged = observer.changed(mine.name(), &seen);
        assert!(
            tokio::time::timeout(Duration::from_millis(100), unchanged).await.is_err(),
            "the observer woke without a change"
        );
        for value in ["one", "two"] {
            let publishing = publisher.publish(&mine, value.as_bytes());
            let (notified, published) =
                within(async { tokio::join!(observer.changed(mine.name(), &seen), publishing) }).await;
            notified.unwrap();
            assert!(published.unwrap());
            seen = holders(observing, &mine).await;
            assert_eq!(seen[0].value.as_deref(), Some(value.as_bytes()));
        }
        let releasing = here.release(&mine, Duration::ZERO);
        let (notified, _) = within(async { tokio::join!(observer.changed(mine.name(), &seen), releasing) }).await;
        notified.unwrap();
        seen = holders(observing, &mine).await;
        assert!(seen.is_empty());
    }
}

#[tokio::test]
async fn observer_ignores_a_vacant_entry() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let mine = claim("x");
    acquire(&store, &mine).await;
    store.release(&mine, Duration::from_secs(60)).await.unwrap();
    let notified = store.publisher().unwrap().changed(mine.name(), &[]);
    assert!(
        tokio::time::timeout(Duration::from_millis(100), notified).await.is_err(),
        "a vacant entry woke the observer"
    );
}
