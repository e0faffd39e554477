//! [`Crowd`]: many clients in one process.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use lock_core::kit::locked;
use lock_core::testing::Random;
use lock_core::{LockStore, Locks, Share};
use tokio::task::JoinSet;

use super::{Client, Held, Observation, Observations, Witness};

/// Many clients in one process that contend for a few names.
#[derive(Clone, Copy, Debug)]
pub struct Crowd {
    /// Number of clients.
    pub clients: usize,
    /// The shares that they request.
    pub shares: &'static [Share],
    /// The TTL of their leases, and their call timeout.
    pub ttl: Duration,
    /// The time scale of their pauses and timeouts.
    pub pace: Duration,
}

const NAMES: &[&str] = &["a", "b"];

impl Crowd {
    /// Runs the clients until `is_over`, assigning them round-robin to these handles on the same data.
    /// Returns what they observed.
    ///
    /// # Panics
    ///
    /// As [`Client::run`].
    pub async fn run(
        self,
        stores: &[Arc<dyn LockStore>],
        is_over: impl Fn(&Observations) -> bool + Clone + Send + 'static,
    ) -> Observations {
        let journal = Arc::new(Journal { start: Instant::now(), pace: self.pace, observations: Mutex::default() });
        let mut clients = JoinSet::new();
        for (number, store) in stores.iter().cycle().take(self.clients).enumerate() {
            let locks = Locks::builder_of(store.clone()).ttl(self.ttl).call_timeout(self.ttl).build();
            let (witness, random) = (journal.clone(), Random::new(number as u64));
            let mut client = Client { witness, locks, random, names: NAMES, shares: self.shares, pace: self.pace };
            let (journal, is_over) = (journal.clone(), is_over.clone());
            clients.spawn(async move {
                while !is_over(&locked(&journal.observations)) {
                    client.run(1).await;
                }
                client.locks.close().await;
            });
        }
        clients.join_all().await;
        std::mem::take(&mut *locked(&journal.observations))
    }
}

/// Collects the clients' observations.
#[derive(Debug)]
struct Journal {
    start: Instant,
    pace: Duration,
    observations: Mutex<Observations>,
}

#[async_trait]
impl Witness for Journal {
    fn time(&self) -> Duration {
        self.start.elapsed()
    }

    fn note(&self, observation: &Observation) {
        locked(&self.observations).note(observation.clone());
    }

    async fn access(&self, _held: &Held, _share: Share, random: &mut Random) {
        tokio::time::sleep(random.duration_below(self.pace / 4)).await;
    }
}
