//! [`Stores`]: the stores of a schedule.

use std::sync::Arc;

use lock_conformance::Random;
use lock_conformance::faults::{Faulty, Mix};
use lock_core::{LockStore, MemoryStore, Quorum, Share};

use crate::{MAX_DELAY, TTL};

/// The stores of a schedule: one store, or the members of a quorum.
#[derive(Clone)]
pub(crate) struct Stores {
    members: Vec<MemoryStore>,
    /// Members lose their data at random moments.
    pub(crate) lossy: bool,
    /// The shares that the clients request.
    pub(crate) shares: &'static [Share],
}

impl Stores {
    pub(crate) fn one(store: MemoryStore) -> Stores {
        Stores { members: vec![store], lossy: false, shares: &[Share::Lock] }
    }

    pub(crate) fn quorum(members: usize) -> Stores {
        let members = (0..members).map(|_| MemoryStore::new()).collect();
        Stores { members, lossy: false, shares: &[Share::Lock] }
    }

    /// Sets the shares that the clients request.
    pub(crate) fn shared_by(self, shares: &'static [Share]) -> Stores {
        Stores { shares, ..self }
    }

    pub(crate) fn lossy(self) -> Stores {
        Stores { lossy: true, ..self }
    }

    /// Lets members lose their data, one after the other.
    pub(crate) async fn forget(self, mut random: Random) {
        for _ in 0..random.below(6) {
            tokio::time::sleep(random.duration_below(3 * TTL)).await;
            self.members[random.below(self.members.len() as u64) as usize].forget();
        }
    }

    /// Opens one client's store over dedicated faulty links, and returns the links too.
    pub(crate) async fn open_faulty(&self, random: &mut Random) -> (Arc<dyn LockStore>, Vec<Arc<Faulty>>) {
        let link = |store: &MemoryStore| {
            let mix = Mix::new(random.below(60), MAX_DELAY);
            Faulty::random(Arc::new(store.clone()), random.next_u64(), mix)
        };
        let links: Vec<_> = self.members.iter().map(link).collect();
        let stores = links.iter().map(|link| link.clone() as Arc<dyn LockStore>).collect();
        (Stores::open(stores).await, links)
    }

    pub(crate) async fn open_plain(&self) -> Arc<dyn LockStore> {
        Stores::open(self.members.iter().map(|store| Arc::new(store.clone()) as Arc<dyn LockStore>).collect()).await
    }

    /// Opens the store. Opening a quorum is retried, because the faults may leave too few members responding.
    async fn open(mut stores: Vec<Arc<dyn LockStore>>) -> Arc<dyn LockStore> {
        if stores.len() == 1 {
            return stores.remove(0);
        }
        loop {
            match Quorum::open(stores.clone()).await {
                Ok(quorum) => return Arc::new(quorum.longest_ttl(TTL)),
                Err(error) => assert!(error.is_retryable(), "{error:?}"),
            }
        }
    }
}
