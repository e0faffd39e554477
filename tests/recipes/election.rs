//! Elect a leader.

use std::io;

use leasehold::Locks;

/// Runs `service`, and ends it if the campaign or the observer fails.
async fn serve(locks: &Locks, service: impl Future<Output = io::Result<()>>) -> io::Result<()> {
    let election = locks.election("scheduler");
    tokio::select! {
        ended = election.repeat("10.0.0.7:8080", |_leader| schedule()) => Ok(ended?),
        ended = follow(locks) => ended,
        ended = service => ended,
    }
}

async fn follow(locks: &Locks) -> io::Result<()> {
    let mut leader = locks.election("scheduler").observe().await?; // a tokio watch channel
    loop {
        let value = leader.borrow_and_update().as_ref().and_then(|leader| leader.value.clone());
        println!("{}", String::from_utf8_lossy(&value.unwrap_or_default())); // empty without a leader
        if leader.changed().await.is_err() {
            return Err(io::Error::other("the observer stopped: access was refused, or the handle was closed"));
        }
    }
}

async fn schedule() -> io::Result<()> {
    std::future::pending().await // your work, which runs while this process leads
}

// End of the recipe.

mod tests {
    use std::future::pending;
    use std::pin::pin;
    use std::time::Duration;

    use leasehold::testing::TestStore;
    use lock_testkit::{bounded, eventually};
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn leader_resigns_when_the_service_ends() {
        let store = TestStore::new();
        let locks = store.locks().unfenced();
        let election = store.locks().election("scheduler");
        let service = async {
            eventually("a leader", async || election.leader().await.unwrap()).await;
            Ok(())
        };
        serve(&locks, service).await.unwrap();
        locks.shutdown(Duration::from_secs(1)).await;
        assert!(election.leader().await.unwrap().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn failed_campaign_ends_the_service() {
        // Only the campaign uses the TTL, so the observer keeps working.
        let locks = TestStore::new().builder().ttl(Duration::ZERO).build();
        assert!(locks.election("scheduler").observe().await.is_ok());
        bounded("the end of the service", serve(&locks, pending())).await.unwrap_err();
    }

    #[tokio::test(start_paused = true)]
    async fn stopped_observer_is_an_error() {
        let locks = TestStore::new().locks().unfenced();
        let mut following = pin!(follow(&locks));
        timeout(Duration::from_secs(60), &mut following).await.unwrap_err();
        locks.close().await;
        let error = bounded("the end of the observer", following).await.unwrap_err();
        assert!(error.to_string().starts_with("the observer stopped"), "{error}");
    }
}
