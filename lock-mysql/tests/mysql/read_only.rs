//! A primary that an operator makes read-only.

use std::time::Duration;

use lock_core::{Attempt, Claim, Clock, ErrorKind, LockStore, ReleaseOutcome, RenewalBatch, Share, Space};
use lock_testkit::MariaDb;

use crate::fixture::{LONG_TTL, grant, init, name, open, try_open};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn privileged_user_leaves_a_read_only_server() {
    let (old, new) = (MariaDb::start(&[]), MariaDb::start(&[]));
    init(&old.url()).await.unwrap();
    init(&new.url()).await.unwrap();
    let url = format!("mysql://root@127.0.0.1:{},127.0.0.1:{}/locks", old.port(), new.port());
    let mut stores = Vec::new();
    for _ in 0..5 {
        stores.push(open(&url).await);
    }
    let (moved, released) = (Claim::new(name("moved"), LONG_TTL), Claim::new(name("released"), LONG_TTL));
    grant(&*stores[0], &moved).await;
    let free = Claim::new(name("taken"), LONG_TTL);
    grant(&*stores[0], &free).await;
    stores[0].release(&free, Duration::ZERO).await.unwrap();
    old.sql("set global read_only = 1");
    let before = old.sql("checksum table leasehold, leasehold_shares");
    let successor = open(&url).await;
    grant(&*successor, &Claim::new(name("taken"), LONG_TTL)).await;
    grant(&*successor, &released).await;

    let batch = RenewalBatch::new(&Clock::system(), [moved]);
    stores[0].renew(&batch).await.unwrap();
    assert_eq!(batch.iter().next().unwrap().outcome(), Some(lock_core::RenewalOutcome::NotHeld));
    for (store, share) in stores[1..].iter().zip([Share::Lock, Share::Read]) {
        let attempt = store.request(&Claim::new(name("taken"), LONG_TTL).with_share(share)).await.unwrap();
        assert!(matches!(attempt, Attempt::Held(_)), "{share}: {attempt:?}");
    }
    assert_eq!(stores[3].inspect(&name("taken"), Space::Locks).await.unwrap().len(), 1);
    assert_eq!(stores[4].release(&released, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    assert_eq!(old.sql("checksum table leasehold, leasehold_shares"), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_only_transactions_are_not_overridden() {
    let server = MariaDb::start(&[]);
    init(&server.url()).await.unwrap();
    let store = open(&server.url().replace("/locks", "/locks?connect_timeout=2s")).await;
    // The switch comes during a grant, which the next primary may therefore lack.
    server.sql("create trigger switch after insert on leasehold_shares for each row set global tx_read_only = 1");
    let reader = Claim::new(name("read"), LONG_TTL).with_share(Share::Read);
    let error = store.request(&reader).await.unwrap_err();
    assert!(error.may_have_taken_effect(), "{error:?}");

    let error = try_open(&server.url()).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Unavailable && error.to_string().contains("tx_read_only"), "{error}");
    assert_eq!(store.request(&Claim::new(name("job"), LONG_TTL)).await.unwrap_err().kind(), ErrorKind::Unavailable);
}
