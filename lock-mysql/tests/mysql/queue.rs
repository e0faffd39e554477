//! The queue on servers that the conformance suite does not use.

use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, LockStore, Share, Space};
use lock_testkit::MariaDb;

use crate::fixture::{LONG_TTL, grant, init, name, open, session};

/// Checks that a lock, a reader and a writer are served in order, and leave no entry.
pub(crate) async fn serve_in_order(store: &dyn LockStore, server: &MariaDb) {
    let claims = [Share::Lock, Share::Lock, Share::Read, Share::Write]
        .map(|share| Claim::queueing(name(Contention::LONG_ENTRY_MARKER), LONG_TTL).with_share(share));
    grant(store, &claims[0]).await;
    for waiter in &claims[1..] {
        let attempt = store.request(waiter).await.unwrap();
        assert!(matches!(&attempt, Attempt::Held(held) if held.has_leased_entry), "{attempt:?}");
    }
    for pair in claims.windows(2) {
        store.release(&pair[0], Duration::ZERO).await.unwrap();
        let Attempt::Held(held) =
            store.request(&Claim::new(name(Contention::LONG_ENTRY_MARKER), LONG_TTL)).await.unwrap()
        else {
            panic!("a try overtook the queue")
        };
        assert_eq!(held.by.holder, Some(pair[1].holder()));
        assert_eq!(
            store.waiters(&name(Contention::LONG_ENTRY_MARKER), Space::Locks).await.unwrap()[0].holder,
            held.by.holder
        );
        grant(store, &pair[1]).await;
    }
    assert_eq!(server.sql("select count(*) from leasehold_queue"), "0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queue_works_with_statement_logging() {
    let server = MariaDb::start(&["--log-bin=binlog", "--binlog-format=statement"]);
    init(&server.url()).await.unwrap();
    let store = open(&server.url()).await;
    serve_in_order(&*store, &server).await;
    let enter = "begin; insert into leasehold_queue values ('job', repeat('a', 16), 1, 1, now(), '2999-01-01', null)";
    let _uncommitted = session(&server, enter).await;
    for share in [Share::Lock, Share::Lock, Share::Read, Share::Write] {
        let claim = Claim::new(name("job"), LONG_TTL).with_share(share);
        grant(&*store, &claim).await;
        store.release(&claim, Duration::ZERO).await.unwrap();
    }
}
