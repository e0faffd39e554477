//! Own a shard.

use leasehold::{LockGuard, Locks, Result};
use tokio::sync::Mutex;

struct Shard {
    lease: LockGuard,
    mutexes: [Mutex<()>; 32],
}

impl Shard {
    async fn own(locks: &Locks, number: u32) -> Result<Shard> {
        let lease = locks.lock(format!("shard/{number}")).acquire().await?;
        Ok(Shard { lease, mutexes: Default::default() })
    }

    async fn with_key<T>(&self, key: usize, work: impl Future<Output = T>) -> Result<T> {
        let _turn = self.mutexes[key % self.mutexes.len()].lock().await;
        Ok(self.lease.while_held(work).await?) // cancels the work if the lease is lost
    }
}

// End of the recipe.

mod tests {
    use std::time::Duration;

    use leasehold::ErrorKind;
    use leasehold::locking::LossReason;
    use leasehold::testing::{Call, TestStore};
    use tokio::time::{Instant, sleep, timeout};

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn keys_are_locked_without_store_requests() {
        let store = TestStore::new();
        let shard = Shard::own(&store.locks().unfenced(), 7).await.unwrap();
        let began = Instant::now();
        let update = |key| {
            shard.with_key(key, async move {
                sleep(MINUTE).await;
                began.elapsed().as_secs()
            })
        };
        assert_eq!(tokio::try_join!(update(1), update(1), update(2)).unwrap(), (60, 120, 60));
        assert_eq!(store.calls(Call::Request), 1);

        let rival = store.locks().unfenced();
        assert!(timeout(MINUTE, Shard::own(&rival, 7)).await.is_err());
        drop(shard);
        timeout(MINUTE, Shard::own(&rival, 7)).await.unwrap().unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn lost_lease_stops_running_and_queued_work() {
        let store = TestStore::new();
        let shard = Shard::own(&store.locks().unfenced(), 7).await.unwrap();
        let mut has_started = false;
        let running = shard.with_key(1, sleep(2 * MINUTE));
        let queued = shard.with_key(1, async { has_started = true });
        let lose = async {
            sleep(MINUTE).await;
            assert!(store.lose("shard/7", LossReason::NotHeld));
        };
        let (running, queued, ()) = tokio::join!(running, queued, lose);
        assert_eq!(running.unwrap_err().kind(), ErrorKind::Lost);
        assert_eq!(queued.unwrap_err().kind(), ErrorKind::Lost);
        assert!(!has_started);
    }
}
