//! Takes both locks after a crash, with redis-py's lock, which nobody renews.

use std::time::Duration;

use leasehold::Result;
use lock_testkit::{Inconclusive, Proxy, RedisServer, WAIT_TIMEOUT, conclude_async, wait_until};
use tokio::time::Instant;

use crate::clients::{Client as _, Interactive};
use crate::guide::{Order, order};
use crate::programs::python;

const OLD_TTL: Duration = Duration::from_secs(3);
/// After a crash, leasehold's lock outlasts two of the old ones.
const TTL: Duration = Duration::from_secs(15);

#[tokio::main]
pub(crate) async fn check() -> Result<()> {
    conclude_async(async || {
        let with_guide = old_host_enters(order()).await?;
        assert!(!with_guide, "an old host entered beside one that took both locks in the guide's order");
        let with_reverse = old_host_enters(Order::OldLockFirst).await?;
        assert!(with_reverse, "the old lock did not expire during the wait for leasehold's");
        Ok(())
    })
    .await;
    Ok(())
}

/// One host crashes with both locks, and the next takes them. Returns true if an old host gets in beside that one.
async fn old_host_enters(order: Order) -> Result<bool, Inconclusive> {
    let server = RedisServer::start(&[]);
    let mut old_host = old_client(&server);
    let mut next_old_lock = old_client(&server);
    let next = leasehold::connect(url(server.port())).await.unwrap();
    crash_with_both_locks(&server).await;

    if order == Order::OldLockFirst {
        lock(&mut next_old_lock);
    }
    let _guard = next.lock("report").wait(WAIT_TIMEOUT).acquire().await.unwrap();
    let work_began = Instant::now();
    if order == Order::LeaseholdFirst {
        lock(&mut next_old_lock);
    }

    let has_entered = old_host.try_lock().unwrap();
    if work_began.elapsed() >= OLD_TTL {
        return Err(Inconclusive("the work took longer than the old lock's TTL".to_owned()));
    }
    Ok(has_entered)
}

/// Leaves both locks to expire: the old client is killed, and leasehold's never reaches the server again.
async fn crash_with_both_locks(server: &RedisServer) {
    let mut old_lock = old_client(server);
    let proxy = Proxy::to(server.port());
    let locks = leasehold::connect(url(proxy.port())).await.unwrap();
    let _guard = locks.lock("report").ttl(TTL).acquire().await.unwrap();
    lock(&mut old_lock);
    proxy.cut();
}

/// Starts redis-py, and waits until it works.
fn old_client(server: &RedisServer) -> Interactive {
    let address = format!("127.0.0.1:{}", server.port());
    let mut client =
        Interactive::program(python("redis-py"), &[&address, "app:report", &OLD_TTL.as_secs().to_string()]);
    lock(&mut client);
    client.unlock();
    client
}

fn lock(client: &mut Interactive) {
    wait_until("the old lock", || client.try_lock().unwrap());
}

fn url(port: u16) -> String {
    format!("redis://127.0.0.1:{port}?connect_timeout=30s&response_timeout=30s")
}
