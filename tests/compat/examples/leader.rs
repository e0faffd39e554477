//! Two schedulers elect a leader. When its work fails, the other takes over, and a client follows the change.
//!
//! Run with `cargo run --example leader`.

use std::error::Error;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use leasehold::Locks;
use leasehold::inspecting::HeldBy;
use tokio::sync::Notify;

static LEADERS: AtomicU32 = AtomicU32::new(0);
static FAULT: Notify = Notify::const_new();

/// Campaigns with this address, and works whenever it leads, until the shutdown.
async fn scheduler(locks: &Locks, address: &str) -> Result<(), Box<dyn Error>> {
    let work = |_leader| async {
        assert_eq!(LEADERS.fetch_add(1, SeqCst), 0, "two leaders at once");
        let worked = tokio::select! {
            () = FAULT.notified() => Err("the database is down"),
            () = locks.shutting_down() => Ok(()),
        };
        LEADERS.fetch_sub(1, SeqCst);
        worked
    };
    // If the work fails or the leadership is lost, the scheduler campaigns again.
    Ok(locks.election("scheduler").repeat(address, work).await?)
}

/// Returns the leader's published address, if there is a leader.
fn address(leader: Option<&HeldBy>) -> Option<String> {
    leader.and_then(|by| String::from_utf8(by.value.clone()?).ok())
}

/// Prints two successive leaders, makes the work of each fail, and shuts the schedulers down.
async fn client(locks: &Locks) -> Result<(), Box<dyn Error>> {
    let mut seen = locks.election("scheduler").observe().await?;
    let mut known = vec![None];
    for _ in 0..2 {
        // This fails if the observer has stopped, as it does when the store keeps refusing access.
        let leader = address(seen.wait_for(|by| !known.contains(&address(by.as_ref()))).await?.as_ref());
        println!("The leader is at {}.", leader.as_deref().unwrap_or_default());
        known.push(leader);
        FAULT.notify_one();
    }
    locks.shutdown(Duration::from_secs(10)).await;
    Ok(())
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    let locks = leasehold::connect("memory:").await?;
    // The first failure ends the program, so the client never waits for a candidate that has given up.
    tokio::try_join!(scheduler(&locks, "10.0.0.7:80"), scheduler(&locks, "10.0.0.8:80"), client(&locks))?;
    assert!(locks.election("scheduler").leader().await?.is_none(), "a leader remains after both schedulers ended");
    Ok(())
}
