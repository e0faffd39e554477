//! Two schedulers elect a leader. When it stops, the other takes over, and a client follows the change.
//!
//! Run with `cargo run --example leader`.

use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use leasehold::Locks;
use leasehold::inspecting::HeldBy;
use tokio::sync::Notify;

static LEADERS: AtomicU32 = AtomicU32::new(0);
static DONE: Notify = Notify::const_new();

/// Campaigns with this address, and works as the leader until the work is done.
async fn scheduler(locks: Locks, address: &str) -> leasehold::Result<()> {
    let work = |_leader| async {
        assert_eq!(LEADERS.fetch_add(1, SeqCst), 0, "two leaders at once");
        DONE.notified().await;
        LEADERS.fetch_sub(1, SeqCst);
    };
    // If the leadership is lost, the work is dropped, and the scheduler campaigns again.
    locks.election("scheduler").lead(address, work).await
}

/// Returns the leader's published address, if there is a leader.
fn address(leader: Option<&HeldBy>) -> Option<String> {
    leader.and_then(|by| String::from_utf8(by.value.clone()?).ok())
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let locks = leasehold::connect("memory:").await?;
    let schedulers = ["10.0.0.7:80", "10.0.0.8:80"].map(|at| tokio::spawn(scheduler(locks.clone(), at)));

    let mut seen = locks.election("scheduler").observe().await?;
    let mut known = vec![None];
    for _ in &schedulers {
        let leader = address(seen.wait_for(|by| !known.contains(&address(by.as_ref()))).await?.as_ref());
        println!("The leader is at {}.", leader.as_deref().unwrap_or_default());
        known.push(leader);
        DONE.notify_one();
    }
    for scheduler in schedulers {
        scheduler.await??;
    }
    assert!(locks.election("scheduler").leader().await?.is_none(), "a leader remains after both schedulers ended");
    Ok(())
}
