//! What released names leave behind: a handle deletes its own containers and holds, and `prune` the holds of others.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Clock, LockName, Locks, Registry};
use lock_testkit::{ZooKeeper, equal, eventually};
use lock_zk::{ZkDriver, ZkStore};
use zookeeper_client::{Acls, Client, CreateMode};

use crate::fixture::{client, config, secs, unique_name};

const SHORT_HOLD: Duration = Duration::from_millis(500);
const LONG_HOLD: Duration = secs(30 * 86_400);

/// A server that deletes no container itself during the tests.
fn server() -> &'static ZooKeeper {
    static SHARED: OnceLock<ZooKeeper> = OnceLock::new();
    SHARED.get_or_init(|| ZooKeeper::start_configured(&[], &["znode.container.checkIntervalMs=86400000"]))
}

async fn locks_at(prefix: &str, clock: &Clock) -> Locks {
    let mut config = config(server().endpoints());
    config.prefix = prefix.to_owned();
    Locks::builder_of(Arc::new(ZkStore::connect(config, clock).await.unwrap())).ttl(secs(120)).build()
}

/// The lock nodes below a prefix, in order.
async fn lock_nodes(client: &Client, prefix: &str) -> Vec<String> {
    let mut nodes = client.list_children(prefix).await.unwrap();
    nodes.retain(|node| !node.starts_with('%'));
    nodes.sort();
    nodes
}

/// Locks a name once, and returns its token.
async fn cycle(locks: &Locks, name: &str) -> u64 {
    let guard = locks.lock(name).acquire().await.unwrap();
    let token = guard.token_if_any().unwrap().number();
    guard.release().await.unwrap();
    token
}

/// Takes a new name in each way that creates a container.
async fn use_new_names(locks: &Locks, number: usize) {
    let name = |kind: &str| LockName::new(format!("{kind}-{number}")).unwrap();
    locks.lock(name("lock")).acquire().await.unwrap().release().await.unwrap();
    locks.lock(name("tried")).try_acquire().await.unwrap().unwrap().release().await.unwrap();
    locks.rw_lock(name("read")).read().await.unwrap().release().await.unwrap();
    locks.semaphore(name("permit"), 2).acquire().await.unwrap().release().await.unwrap();
    locks.semaphore(name("tried-permit"), 2).try_acquire().await.unwrap().unwrap().release().await.unwrap();
}

async fn leave_holds(locks: &Locks, name: &str, time: Duration) {
    locks.lock(format!("{name}-lock")).hold_at_least(time).acquire().await.unwrap().release().await.unwrap();
    let semaphore = locks.semaphore(format!("{name}-permit"), 1).hold_at_least(time);
    semaphore.acquire().await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn handle_deletes_only_its_own_empty_containers() {
    // With the long prefix, a full batch would exceed the server's limit for a request.
    for padding in [0, 5000] {
        let prefix = format!("/{}{}", unique_name("app"), "p".repeat(padding));
        let path = |node: &str| format!("{prefix}/{node}");
        let (clock, suspender) = Clock::for_tests();
        let locks = locks_at(&prefix, &clock).await;
        let client = client(server()).await;
        let persistent = CreateMode::Persistent.with_acls(Acls::anyone_all());

        // kazoo has created one path before our first use, and another after the servers deleted our container.
        client.create(&path("kazoo"), b"", &persistent).await.unwrap();
        cycle(&locks, "kazoo").await;
        locks.semaphore("kazoo", 2).acquire().await.unwrap().release().await.unwrap();
        cycle(&locks, "recreated").await;
        client.delete(&path("recreated"), None).await.unwrap();
        client.create(&path("recreated"), b"", &persistent).await.unwrap();
        cycle(&locks, "busy").await;
        let entry = path("busy/lock-0000000001");
        client.create(&entry, b"", &CreateMode::Ephemeral.with_acls(Acls::anyone_all())).await.unwrap();
        let token = cycle(&locks, "again").await;
        join_all((0..60).map(|number| use_new_names(&locks, number))).await;

        let wait_for = async |expected: &[&str]| {
            eventually("the deletion of the containers", async || {
                suspender.suspend(secs(11));
                equal(lock_nodes(&client, &prefix).await.join(" "), expected.join(" "))
            })
            .await;
        };
        wait_for(&["busy", "kazoo", "recreated"]).await;
        client.delete(&entry, None).await.unwrap();
        wait_for(&["kazoo", "recreated"]).await;
        assert_eq!(client.list_children(&path("kazoo")).await.unwrap(), [""; 0]);
        assert!(cycle(&locks_at(&prefix, &Clock::system()).await, "again").await > token);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn handle_deletes_its_holds_once_they_have_ended_by_the_servers_clock() {
    let prefix = format!("/{}", unique_name("app"));
    let (clock, suspender) = Clock::for_tests();
    let locks = locks_at(&prefix, &clock).await;
    leave_holds(&locks, "running", LONG_HOLD).await;
    leave_holds(&locks, "ended", SHORT_HOLD).await;
    // By the handle's clock, all holds are over.
    suspender.suspend(2 * LONG_HOLD);
    let client = client(server()).await;
    eventually("the deletion of the ended holds", async || {
        suspender.suspend(secs(11));
        equal(lock_nodes(&client, &prefix).await.join(" "), "running-lock running-permit".to_owned())
    })
    .await;
    let others = locks_at(&prefix, &Clock::system()).await;
    assert!(others.lock("running-lock").try_acquire().await.unwrap().is_none());
    assert!(others.semaphore("running-permit", 1).try_acquire().await.unwrap().is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn prune_deletes_only_ended_holds() {
    let prefix = format!("/{}", unique_name("app"));
    let exited = locks_at(&prefix, &Clock::system()).await;
    leave_holds(&exited, "running", LONG_HOLD).await;
    leave_holds(&exited, "ended", secs(3)).await;
    drop(exited);
    let client = client(server()).await;
    let data = format!("{prefix}/ended-lock/vacant_rooms");
    client.create(&data, b"7", &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.unwrap();
    let others = locks_at(&prefix, &Clock::system()).await;
    let held = others.lock("held").acquire().await.unwrap();

    let url = format!("zk://{}{prefix}?tick=500ms", server().endpoints()[0]).parse().unwrap();
    let vacancies = async |name: &str| {
        let children = client.list_children(&format!("{prefix}/{name}")).await.unwrap();
        children.iter().filter(|child| child.starts_with("vacant_")).count()
    };
    let mut pruned = 0;
    eventually("both ended holds to be pruned", async || {
        pruned += Registry::new().with(ZkDriver).prune(&url, None).await.unwrap().unwrap();
        equal(pruned, 2)
    })
    .await;
    assert_eq!((vacancies("ended-lock").await, vacancies("ended-permit").await), (1, 0));
    assert_eq!(client.get_data(&data).await.unwrap().0, b"7");
    assert!(others.lock("running-lock").try_acquire().await.unwrap().is_none());
    assert!(others.semaphore("running-permit", 1).try_acquire().await.unwrap().is_none());
    held.renew().await.unwrap();
}
