//! Lock nodes whose sequence numbers are used up.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{LockGuard, LockName, LockStore, Locks, Share};
use lock_testkit::{ZooKeeper, bounded};

use crate::fixture::{client, locks, nodes, notification, secs};
use crate::relay::{Kind, Loss};
use crate::rivals::{Rivals, claim, hold, is_granted, release};
use crate::snapshot;

fn start_near_overflow() -> ZooKeeper {
    let mut zookeeper = ZooKeeper::start(1);
    let server = zookeeper.server_mut(0);
    server.kill();
    let paths = ["/app", "/app/job", "/app/rw", "/app/pool", "/app/pool/leases", "/app/answered", "/app/unanswered"];
    snapshot::replace_data(&server.data(), &paths, i32::MAX - 1);
    server.start();
    zookeeper
}

fn token(guard: &LockGuard) -> u64 {
    guard.token_if_any().unwrap().number()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn exclusion_and_token_order_survive_sequence_overflow() {
    let zookeeper = start_near_overflow();
    let handles: Vec<Locks> = join_all((0..4).map(|_| locks(zookeeper.endpoints(), secs(30)))).await;
    let client = client(&zookeeper).await;

    let first = handles[0].lock("job").acquire().await.unwrap();
    assert!(nodes(&client, "job").await[0].ends_with("2147483646"));
    let latest = AtomicU64::new(token(&first));
    let (callbacks, waits): (Vec<_>, Vec<_>) = (0..8).map(|_| notification()).unzip();
    let turns = handles.iter().cycle().zip(callbacks).map(|(locks, on_wait)| async {
        let guard = locks.lock("job").on_wait(on_wait).acquire().await.unwrap();
        assert!(latest.swap(token(&guard), Ordering::SeqCst) < token(&guard), "a token decreased");
        // Long enough for a second holder to show up.
        tokio::time::sleep(Duration::from_millis(50)).await;
        assert_eq!(latest.load(Ordering::SeqCst), token(&guard), "two holders");
        guard.release().await.unwrap();
    });
    let release = async {
        join_all(waits).await;
        first.release().await.unwrap();
    };
    bounded("all turns", async { tokio::join!(join_all(turns), release) }).await;

    // The last number goes to the first holder, and the second gets a new container.
    for number in ["2147483646", "0000000000"] {
        let writer = handles[0].rw_lock("rw").try_write().await.unwrap().unwrap();
        let permit = handles[0].semaphore("pool", 1).try_acquire().await.unwrap().unwrap();
        for dir in ["rw", "pool/leases"] {
            assert!(nodes(&client, dir).await[0].ends_with(number), "{dir}");
        }
        writer.release().await.unwrap();
        permit.release().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn claims_with_the_same_number_exclude_each_other() {
    let zookeeper = start_near_overflow();
    let Rivals { relay, ours, .. } = Rivals::connect_to(&zookeeper).await;
    for (name, loses_reply) in [("answered", false), ("unanswered", true)] {
        let name = LockName::new(name).unwrap();
        let last_numbered = hold(&ours, &name, Share::Lock).await;
        release(&ours, &last_numbered).await;
        // Nodes with the same number sort by their holders, so the second claim would be ahead of the first.
        let mut claims = [claim(&name, Share::Lock), claim(&name, Share::Lock)];
        claims.sort_by_key(|claim| claim.holder().as_u128());
        let [second, first] = claims;
        for (claim, is_free) in [(&first, true), (&second, false)] {
            if loses_reply {
                let mut request = ours.request(claim);
                relay.pause_before(Kind::Write, &mut request).await.lose(Loss::Reply);
                request.await.unwrap_err();
            }
            assert_eq!(is_granted(&ours, claim).await, is_free, "{name}");
        }
    }
}
