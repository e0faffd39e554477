//! [`Load`]: background load.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use lock_core::LockStore;
use tokio::task::JoinHandle;

use super::{Crowd, Observations};

/// A [`Crowd`] that runs in the background while a test injects faults.
#[derive(Debug)]
pub struct Load {
    leases: Arc<AtomicUsize>,
    over: Arc<AtomicBool>,
    observed: JoinHandle<Observations>,
}

/// Time limit for further leases.
const MAX_PAUSE: Duration = Duration::from_secs(180);

impl Load {
    /// Starts the clients on these handles, which share the same data.
    pub fn start(crowd: Crowd, stores: Vec<Arc<dyn LockStore>>) -> Load {
        let (leases, over) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(false)));
        let (counted, is_over) = (leases.clone(), over.clone());
        let is_over = move |seen: &Observations| {
            counted.store(seen.len(), Ordering::Relaxed);
            is_over.load(Ordering::Relaxed)
        };
        let observed = tokio::spawn(async move { crowd.run(&stores, is_over).await });
        Load { leases, over, observed }
    }

    /// Waits for `time` to pass and for the clients to acquire this many more leases.
    ///
    /// # Panics
    ///
    /// If that takes longer than three minutes.
    pub async fn go_on(&self, time: Duration, leases: usize) {
        let enough = self.leases.load(Ordering::Relaxed) + leases;
        tokio::time::sleep(time).await;
        let more = async {
            while self.leases.load(Ordering::Relaxed) < enough {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(MAX_PAUSE, more).await.expect("the clients get further leases");
    }

    /// Ends the clients, and returns what they observed.
    ///
    /// # Panics
    ///
    /// As [`Crowd::run`].
    pub async fn end(self) -> Observations {
        self.over.store(true, Ordering::Relaxed);
        self.observed.await.expect("no client panics")
    }
}
