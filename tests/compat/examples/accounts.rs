//! Concurrent transfers between accounts. Each transfer locks both of its accounts, without deadlock.
//!
//! Run with `cargo run --example accounts`.

use std::sync::atomic::{AtomicI64, Ordering::SeqCst};

use leasehold::{Locks, Result};
use tokio::task::{JoinSet, yield_now};

const ACCOUNTS: [&str; 3] = ["account/ada", "account/ben", "account/cem"];
static BALANCES: [AtomicI64; 3] = [const { AtomicI64::new(100) }; 3];

/// A read-modify-write that must not run concurrently on the same account.
async fn transfer(locks: Locks, from: usize, to: usize) -> Result<()> {
    // The locks are acquired in a fixed order, whatever the order of the names, so transfers cannot deadlock.
    let both = locks.all([ACCOUNTS[from], ACCOUNTS[to]]).acquire().await?;
    let moved = async {
        let [poorer, richer] = [from, to].map(|account| BALANCES[account].load(SeqCst));
        yield_now().await;
        BALANCES[from].store(poorer - 1, SeqCst);
        BALANCES[to].store(richer + 1, SeqCst);
    };
    both.while_held(moved).await?; // stops if either lock is lost
    both.release().await
}

#[tokio::main]
pub(crate) async fn main() -> Result<()> {
    let locks = leasehold::connect("memory:").await?;
    let mut transfers = JoinSet::new();
    for _ in 0..20 {
        for (from, to) in [(0, 1), (1, 0), (1, 2), (2, 0)] {
            transfers.spawn(transfer(locks.clone(), from, to));
        }
    }
    transfers.join_all().await.into_iter().collect::<Result<()>>()?;
    let balances = BALANCES.each_ref().map(|balance| balance.load(SeqCst));
    println!("After 80 transfers {ACCOUNTS:?} have {balances:?}.");
    assert_eq!(balances, [120, 80, 100], "the total balance changed");
    Ok(())
}
