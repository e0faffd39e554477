//! A service that locks a new name for each piece of work leaves nothing behind for ever.
//!
//! S3 and Azure are missing, because they have no conditional delete.

mod server;

use std::time::Duration;

use futures_util::future::join_all;
use leasehold::guarantees::Offer;
use leasehold::{Locks, registry};
use lock_testkit::eventually;
use lock_testkit::fixture::{LONG_TTL, unique_name};
use store_tests::fixture::answered;

use self::server::Server;

/// Consul's shortest. PostgreSQL counts a name as unused only from the end of its last TTL.
const TTL: Duration = Duration::from_secs(10);
const HOLD: Duration = Duration::from_secs(2);
const NAMES_OF_EACH_KIND: usize = 10;

per_store!(server_forgets_old_names:
    consul,
    etcd,
    #[ignore = "full tier"] kubernetes,
    #[ignore = "full tier"] mongodb,
    mysql,
    nats,
    postgres,
    redis,
    redlock,
    sqlite,
    zk
);

async fn server_forgets_old_names(store: &str) {
    let server = Server::start(store);
    let url = server.url();
    answered(async || registry().init(&url.parse()?).await).await;
    let connect = async || answered(async || leasehold::connect(&url).ttl(TTL).await).await;
    let service = connect().await;

    let held = service.lock("busy-lock").acquire().await.unwrap();
    service.lock("busy-hold").hold_at_least(LONG_TTL).acquire().await.unwrap().release().await.unwrap();
    assert_ne!(server.count("busy-lock").await, 0, "the count misses what is stored");
    let first = service.lock("early-plain-first").acquire().await.unwrap();
    let first_token = first.token_if_any().cloned();
    first.release().await.unwrap();
    take_names(&service, "early-plain", Duration::ZERO).await;
    // These holds outlast their process.
    let command = connect().await;
    take_names(&command, "early-hold", HOLD).await;
    command.close().await;
    drop(command);
    tokio::time::sleep(server.min_pruned_age()).await;

    eventually("the names without a hold to go", async || {
        take_later_names(&service, &server).await;
        server.has_none("early-plain").await
    })
    .await;
    eventually("the ended holds to go", async || {
        take_later_names(&service, &server).await;
        if server.leaves_holds_to_prune() {
            registry().prune(&url.parse().unwrap(), Some(Duration::from_secs(1))).await.unwrap();
        }
        server.has_none("early-hold").await
    })
    .await;

    let newcomer = connect().await;
    for name in ["busy-lock", "busy-hold"] {
        assert!(newcomer.lock(name).try_acquire().await.unwrap().is_none(), "{name} was pruned");
    }
    let again = newcomer.lock("early-plain-first").acquire().await.unwrap();
    if let Some(first_token) = &first_token {
        assert!(again.token_if_any() > Some(first_token), "{:?} follows {first_token}", again.token_if_any());
    }
    held.release().await.unwrap();
}

/// Takes and releases locks, and permits if the store has them, each on a new name.
async fn take_names(locks: &Locks, prefix: &str, hold: Duration) {
    for number in 0..NAMES_OF_EACH_KIND {
        let lock = locks.lock(format!("{prefix}-lock-{number}")).hold_at_least(hold);
        lock.acquire().await.unwrap().release().await.unwrap();
        if locks.guarantees().offers.contains(Offer::Permits.into()) {
            let semaphore = locks.semaphore(format!("{prefix}-permit-{number}"), 3).hold_at_least(hold);
            semaphore.acquire().await.unwrap().release().await.unwrap();
        }
    }
}

/// The service keeps working. On most stores, that is what deletes the old names.
async fn take_later_names(locks: &Locks, server: &Server) {
    let take = async |_| locks.lock(unique_name("later")).acquire().await.unwrap().release().await.unwrap();
    join_all((0..server.names_per_round()).map(take)).await;
    // Leaves the machine to other tests while the old names age.
    tokio::time::sleep(Duration::from_millis(250)).await;
}
