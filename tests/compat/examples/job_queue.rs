//! A queue delivers some orders to several workers, but each order is shipped once.
//!
//! Run with `cargo run --example job_queue`.

use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use leasehold::{Locks, Result};
use tokio::task::{JoinSet, yield_now};

const ORDERS: usize = 10;

/// The program's own database: how many parcels were sent for each order.
static PARCELS: [AtomicU32; ORDERS] = [const { AtomicU32::new(0) }; ORDERS];

async fn ship(order: usize) {
    yield_now().await;
    PARCELS[order].fetch_add(1, SeqCst);
}

/// Handles one delivery. Ok acknowledges it; after an error, or without an answer, the queue delivers the order again.
async fn handle(locks: Locks, order: usize) -> Result<()> {
    // A duplicate delivery waits here until the first has finished. If it only tried the lock and acknowledged, the
    // order would be lost if the first worker died.
    let lock = locks.lock(format!("order/{order}"));
    // A request to the carrier cannot be cancelled, so the lock is held until it completes.
    lock.run_to_completion(async move |_guard| {
        if PARCELS[order].load(SeqCst) == 0 {
            ship(order).await;
        }
    })
    .await
}

#[tokio::main]
pub(crate) async fn main() -> Result<()> {
    let locks = leasehold::connect("memory:").await?;
    let mut deliveries = JoinSet::new();
    for order in (0..ORDERS).chain(0..ORDERS).chain(0..ORDERS) {
        deliveries.spawn(handle(locks.clone(), order));
    }
    deliveries.join_all().await.into_iter().collect::<Result<()>>()?;
    println!("{ORDERS} orders were delivered three times each. Parcels: {PARCELS:?}");
    assert!(PARCELS.iter().all(|parcels| parcels.load(SeqCst) == 1));
    Ok(())
}
