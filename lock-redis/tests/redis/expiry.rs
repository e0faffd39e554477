//! The server keeps each lease for as long as its holder relies on it, whichever script wrote it last.
//!
//! The tests read the stored expiry instead of waiting for it.

use std::time::{Duration, Instant};

use lock_core::{
    BreakMode, Claim, Clock, Converter, LockStore, Publisher, RaiseOutcome, RenewalBatch, Share, Space, TokenRaiser,
};
use lock_redis::RedisStore;
use lock_testkit::RedisServer;

use crate::batch::request_together;
use crate::fixture::{LONG_TTL, grant, leader, name, open, reader, writer};

/// Covers rounding, and the drift of the server's wall clock.
const TOLERANCE: Duration = Duration::from_secs(2);

/// A claim that outlasts the other claims of these tests.
fn longer(text: &str, share: Share) -> Claim {
    Claim::new(name(text), 10 * LONG_TTL).with_share(share)
}

/// Checks that the name's last lease, and the keys that store it, last for the claim's TTL from `sent`.
async fn assert_lasts(server: &RedisServer, store: &RedisStore, claim: &Claim, sent: Instant) {
    let name = claim.name();
    let check = |what: &str, remaining: Duration| {
        let lasts = remaining + sent.elapsed();
        assert!(lasts + TOLERANCE >= claim.ttl(), "{what:?} lasts {lasts:?} instead of {:?}", claim.ttl());
    };
    let holders = store.inspect(name, Space::Locks).await.unwrap();
    let last = holders.iter().max_by_key(|by| by.remaining).expect("the name should be held");
    check(name.as_str(), last.remaining.unwrap());
    if last.share == Share::Read {
        for key in [format!("lock:{name}"), format!("lock:\u{1f}shares:{name}")] {
            check(&key, Duration::from_millis(server.cli(&["PTTL", &key]).parse().unwrap()));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_grant_of_a_batch_has_its_own_ttl() {
    let server = RedisServer::start(&[]);
    let store = open(&server.url()).await;
    grant(&store, &writer("held")).await;
    // A batch with a held lock runs its requests one by one.
    for first in ["free", "held"] {
        let claims = [writer(first), longer(&format!("beside {first}"), Share::Lock)];
        let sent = Instant::now();
        request_together(&server, &store, &claims).await;
        assert_lasts(&server, &store, &claims[1], sent).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_renewal_of_a_batch_has_its_own_ttl() {
    let server = RedisServer::start(&[]);
    let store = open(&server.url()).await;
    let claims = [writer("a"), longer("b", Share::Lock), reader("c"), longer("d", Share::Read)];
    for claim in &claims {
        grant(&store, claim).await;
    }
    let sent = Instant::now();
    store.renew(&RenewalBatch::new(&Clock::system(), claims.clone())).await.unwrap();
    for claim in &claims {
        assert_lasts(&server, &store, claim, sent).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shorter_readers_do_not_shorten_a_longer_one() {
    let server = RedisServer::start(&[]);
    let store = open(&server.url()).await;
    let long = longer("job", Share::Read);
    let sent = Instant::now();
    grant(&store, &long).await;
    let short = [reader("job"), reader("job")];
    for claim in &short {
        grant(&store, claim).await;
        assert_lasts(&server, &store, &long, sent).await;
    }
    for (claim, linger) in short.iter().zip([Duration::ZERO, LONG_TTL]) {
        store.release(claim, linger).await.unwrap();
        assert_lasts(&server, &store, &long, sent).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rewritten_lease_keeps_its_expiry() {
    let server = RedisServer::start(&[]);
    let store = open(&server.url()).await;
    for (claim, to) in [(leader("downgraded"), Share::Read), (reader("upgraded"), Share::Write)] {
        let sent = Instant::now();
        let raised = grant(&store, &claim).await.number() + 10;
        assert_lasts(&server, &store, &claim, sent).await;
        assert_eq!(store.raise(&claim, raised).await.unwrap(), RaiseOutcome::Raised);
        assert!(store.publish(&claim, b"value").await.unwrap());
        assert_lasts(&server, &store, &claim, sent).await;
        store.convert(&claim, raised, to).await.unwrap().unwrap();
        assert_lasts(&server, &store, &claim, sent).await;

        let seen = store.inspect(claim.name(), Space::Locks).await.unwrap();
        store.break_lock(claim.name(), &seen[0], BreakMode::Revoke).await.unwrap().unwrap();
        assert_lasts(&server, &store, &claim, sent).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn downgrade_restores_an_expiry_that_another_client_removed() {
    let server = RedisServer::start(&[]);
    let store = open(&server.url()).await;
    let claim = writer("job");
    let sent = Instant::now();
    let token = grant(&store, &claim).await.number();
    assert_eq!(server.cli(&["PERSIST", "lock:job"]), "1");
    store.convert(&claim, token, Share::Read).await.unwrap().unwrap();
    assert_lasts(&server, &store, &claim, sent).await;
}
