//! A process that could take a lock can renew and release it, whatever happens to new connections.

use std::any::Any;
use std::time::Duration;

use leasehold::{LockGuard, Locks};
use lock_testkit::{Azurite, Proxy, RedisCluster, RedisSentinels, RedisServer, bounded, eventually, until};
use store_tests::fixture::{Deployment, Fixture, Needs, answered};
use tokio::runtime::{Builder, Runtime};
use tokio::task::spawn_blocking;

/// The first renewal is due after five seconds.
const TTL: Duration = Duration::from_secs(15);

macro_rules! per_network_store {
    ($function:ident) => {
        per_store!(
            $function: consul, etcd, mysql, mysql_advisory, postgres, postgres_advisory, redis, redis_cluster,
            redis_sentinel, redlock, zk,
            #[ignore = "full tier"] azure,
            #[ignore = "full tier"] kubernetes,
            #[ignore = "full tier"] mongodb,
            #[ignore = "full tier"] nats,
            #[ignore = "full tier"] s3
        );
    };
}

per_network_store!(holder_survives_refused_connections);
per_network_store!(holder_survives_stalled_connections);

async fn holder_survives_refused_connections(store: &str) {
    hold_despite(Proxy::refuse_new, store).await;
}

async fn holder_survives_stalled_connections(store: &str) {
    hold_despite(Proxy::stall_new, store).await;
}

/// Takes one lock on a runtime that then ends, and one on a runtime that is then no longer driven.
async fn hold_despite(fault: fn(&Proxy), store: &str) {
    let site = Site::start(store).await;
    let url = site.url.clone();
    let (locks, guards, idle) = spawn_blocking(move || {
        let ended = runtime();
        let idle = runtime();
        let locks = ended.block_on(answered(async || leasehold::connect(&url).ttl(TTL).await));
        let guards = [ended.block_on(acquire(&locks, "1")), idle.block_on(acquire(&locks, "2"))];
        (locks, guards, idle)
    })
    .await
    .unwrap();
    site.proxies.iter().for_each(fault);

    for guard in &guards {
        assert_eq!(bounded("a renewal", guard.validity().renewed()).await, Ok(()), "{}", guard.name());
    }
    if store == "consul" {
        // As `ConsulStore` documents, a release needs a new connection, unless the agent itself refuses that.
        site.proxies.iter().for_each(Proxy::accept_new);
    }
    let [released, dropped] = guards;
    // This runtime has not used the store yet.
    bounded("the release", released.release()).await.unwrap();
    drop(dropped);
    bounded("the handle to close", locks.close()).await;

    site.proxies.iter().for_each(Proxy::accept_new);
    let other = answered(async || leasehold::connect(&site.url).await).await;
    for name in ["1", "2"] {
        assert!(answered(async || other.inspect(name).await).await.is_empty(), "{name} was not released");
    }
    idle.shutdown_background();
}

per_store!(#[ignore = "full tier"] holder_keeps_its_connection_after_a_slow_reply: azure, kubernetes, mongodb, nats, s3);

/// These stores send a slow call again on a new connection, which fails here.
async fn holder_keeps_its_connection_after_a_slow_reply(store: &str) {
    let deployment = deploy(store).await.with_default_timeouts();
    let (url, proxies) = deployment.proxied();
    let [proxy] = &proxies[..] else { panic!("{store} has {} servers", proxies.len()) };
    let locks = answered(async || leasehold::connect(&url).ttl(lock_testkit::fixture::LONG_TTL).await).await;
    let guard = acquire(&locks, "job").await;

    proxy.refuse_new();
    proxy.hold_replies();
    let before = proxy.attempts();
    let deliver_reply = async {
        eventually("an attempt to connect", async || proxy.attempts() > before).await;
        proxy.forward();
    };
    let (slow, ()) = tokio::join!(guard.renew(), deliver_reply);
    slow.unwrap();
    guard.renew().await.unwrap();
    guard.release().await.unwrap();
}

/// The connection that timed out is the only one there is.
#[tokio::test(flavor = "multi_thread")]
async fn redis_holder_survives_a_stall_that_times_out_its_calls() {
    let deployment = Fixture::of("redis").make(Needs::OnlyData).with_default_timeouts();
    let (url, proxies) = deployment.proxied();
    let locks = answered(async || leasehold::connect(&url).ttl(lock_testkit::fixture::LONG_TTL).await).await;
    let guard = acquire(&locks, "job").await;
    proxies.iter().for_each(Proxy::refuse_new);
    proxies.iter().for_each(Proxy::hold);
    let error = guard.renew().await.unwrap_err();
    assert!(error.is_retryable(), "{error}");
    proxies.iter().for_each(Proxy::forward);
    eventually("a renewal", async || guard.renew().await.is_ok()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_holder_outlasts_the_idle_timeout() {
    let server = RedisServer::start(&["--timeout", "4"]);
    let proxy = Proxy::to(server.port());
    let url = format!("redis://127.0.0.1:{}?{TIMEOUTS}", proxy.port());
    let locks = leasehold::connect(url).ttl(Duration::from_secs(21)).await.unwrap();
    let guard = acquire(&locks, "job").await;
    proxy.refuse_new();
    assert_eq!(bounded("a renewal", guard.validity().renewed()).await, Ok(()));
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

async fn acquire(locks: &Locks, name: &str) -> LockGuard {
    answered(async || locks.lock(name).acquire().await).await
}

async fn deploy(store: &str) -> Deployment {
    let deployment = if store == "azure" {
        let server = Azurite::start();
        Deployment::served(format!("{}&{TIMEOUTS}", server.url("app")), server)
    } else if let Some(store) = store.strip_suffix("_advisory") {
        Fixture::of(store).make(Needs::Nothing).with_parameter("mode=advisory")
    } else {
        Fixture::of(store).make(Needs::OnlyData)
    };
    deployment.init().await;
    deployment
}

/// A store that a new connection can reach only through a proxy.
struct Site {
    url: String,
    proxies: Vec<Proxy>,
    _servers: Box<dyn Any>,
}

/// Longer than the TTL, so that a renewal must not wait for a stalled connection.
const TIMEOUTS: &str = "connect_timeout=30s&response_timeout=30s";

impl Site {
    async fn start(store: &str) -> Site {
        match store {
            "redis_cluster" => return Site::redis_cluster(),
            "redis_sentinel" => return Site::redis_sentinel(),
            _ => {}
        }
        let deployment = deploy(store).await;
        let (url, proxies) = deployment.proxied();
        Site { url, proxies, _servers: Box::new(deployment) }
    }

    /// Each node announces the port of its proxy.
    fn redis_cluster() -> Site {
        let mut cluster = RedisCluster::start_without_replicas(&[]);
        let mut proxies = Vec::new();
        for server in cluster.servers().iter() {
            let proxy = Proxy::to(server.port());
            assert_eq!(server.cli(&["CONFIG", "SET", "cluster-announce-port", &proxy.port().to_string()]), "OK");
            proxies.push(proxy);
        }
        for server in cluster.servers().iter() {
            until("the ports of all proxies in the slot map", || {
                let nodes = server.cli(&["CLUSTER", "NODES"]);
                proxies.iter().all(|proxy| nodes.contains(&format!(":{}@", proxy.port()))).then_some(())
            });
        }
        let url = format!("redis-cluster://127.0.0.1:{}?{TIMEOUTS}", proxies[0].port());
        Site { url, proxies, _servers: Box::new(cluster) }
    }

    /// The sentinels are behind proxies, and a new connection to the master has to ask them.
    fn redis_sentinel() -> Site {
        let group = RedisSentinels::start(&[]);
        let mut url = format!("{}?{TIMEOUTS}", group.url());
        let mut proxies = Vec::new();
        for port in group.ports() {
            let proxy = Proxy::to(port);
            url = url.replace(&format!(":{port}"), &format!(":{}", proxy.port()));
            proxies.push(proxy);
        }
        Site { url, proxies, _servers: Box::new(group) }
    }
}
