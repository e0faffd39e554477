//! Calls that reach the server after their caller has moved on.

use std::time::Duration;

use futures_util::future::join_all;
use lock_conformance::faults::{Call, Disturbance, Faulty};
use lock_core::{Converter, Holder, LockStore, Locks, Result, Share, Space};
use lock_testkit::{Proxy, RedisServer, equal, eventually, wait_until};

use crate::batch::set_privileges;
use crate::fixture::{LONG_TTL, calls, grant, is_held, locks, name, open, proxy_url, reader, writer};

fn tombstones(server: &RedisServer) -> Vec<String> {
    server.cli(&["KEYS", "*withdrawn*"]).lines().map(str::to_owned).collect()
}

/// Makes a request for "job" fail and be withdrawn. Returns the proxy in which it is still in flight.
async fn strand_request<T>(server: &RedisServer, request: impl AsyncFnOnce(&Locks) -> Result<T>) -> Proxy {
    let detour = Proxy::to(server.port());
    let address = Proxy::to(detour.port());
    let store = open(&proxy_url(&address)).await;
    // The late request must find its script and the counter, or it would fail anyway.
    grant(&store, &reader("first")).await;
    let locks = locks(&store);

    detour.hold_at("lock:job");
    let disconnect = async {
        eventually("the request at the proxy", async || detour.is_holding()).await;
        address.retarget(server.port());
    };
    let (answer, ()) = tokio::join!(request(&locks), disconnect);
    assert!(answer.map(drop).unwrap_err().may_have_taken_effect());

    let tombstone = wait_until("the tombstone", || tombstones(server).pop());
    let remaining = Duration::from_millis(server.cli(&["PTTL", &tombstone]).parse().unwrap());
    assert!(remaining > LONG_TTL / 2, "the tombstone lasts only {remaining:?}");
    locks.close().await;
    detour
}

fn deliver(server: &RedisServer, detour: &Proxy) {
    let before = calls(server, "evalsha");
    detour.forward();
    wait_until("the late request", || calls(server, "evalsha") > before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn withdrawn_request_does_not_shorten_a_newer_lease_of_its_holder() {
    let server = RedisServer::start(&[]);
    let holder = Holder::fresh();
    let detour = strand_request(&server, async |locks| locks.lock("job").as_holder(holder).try_acquire().await).await;
    let store = open(&server.url()).await;
    let _guard = locks(&store).lock("job").as_holder(holder).ttl(10 * LONG_TTL).acquire().await.unwrap();

    deliver(&server, &detour);
    let remaining = store.inspect(&name("job"), Space::Locks).await.unwrap()[0].remaining.unwrap();
    assert!(remaining > LONG_TTL, "the lease was shortened to {remaining:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn withdrawn_request_takes_no_share() {
    let server = RedisServer::start(&[]);
    let detour = strand_request(&server, async |locks| locks.rw_lock("job").try_read().await).await;
    deliver(&server, &detour);
    assert!(!is_held(&*open(&server.url()).await, "job").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_withdrawal_of_a_batch_leaves_a_tombstone_and_spares_the_holder() {
    const COUNT: usize = 20;
    // Without `MGET`, a batch runs its releases one by one.
    for privilege in ["+mget", "-mget"] {
        let server = RedisServer::start(&[]);
        set_privileges(&server, &[privilege]);
        let store = open(&server.url()).await;
        let names: Vec<_> = (0..COUNT).map(|number| format!("job {number}")).collect();
        for text in &names {
            grant(&store, &writer(text)).await;
        }
        let faulty = Faulty::new(store.clone());
        faulty.always(Call::Request, Disturbance::ApplyLate(LONG_TTL));
        let locks = Locks::builder_of(faulty.clone()).ttl(LONG_TTL).build();

        server.pause();
        let resume = async {
            eventually("all withdrawals", async || faulty.calls(Call::Release) >= COUNT).await;
            server.resume();
        };
        tokio::join!(join_all(names.iter().map(|text| locks.lock(text.as_str()).try_acquire())), resume);
        wait_until("all tombstones", || equal(tombstones(&server).len(), COUNT));
        assert_eq!(store.list(Space::Locks, None, COUNT).await.unwrap().len(), COUNT);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_upgrade_does_not_undo_a_later_downgrade() {
    let server = RedisServer::start(&[]);
    let store = open(&server.url()).await;
    let claim = reader("job");
    let first = grant(&store, &claim).await.number();
    let upgraded = store.convert(&claim, first, Share::Write).await.unwrap().unwrap();
    store.convert(&claim, upgraded.token.unwrap().number(), Share::Read).await.unwrap().unwrap();

    assert!(store.convert(&claim, first, Share::Write).await.unwrap().is_none());
    grant(&store, &reader("job")).await;
}
