//! Opening a store that is slow, is interrupted, or is behind a proxy with fewer features.

use std::time::Duration;

use leasehold::ErrorKind;
use leasehold::store::kit::is_server_full;
use lock_testkit::{Proxy, RedisServer, bounded, eventually};
use store_tests::fixture::{Fixture, Needs, answered};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

/// Longer than any default connect timeout, and than the default call timeout.
const WAKE_UP_TIME: Duration = Duration::from_secs(6);

per_store!(first_connection_waits_for_a_suspended_server: etcd, mysql, postgres, redis, redlock, zk);

async fn first_connection_waits_for_a_suspended_server(store: &str) {
    let deployment = Fixture::of(store).make(Needs::OnlyData);
    deployment.init().await;
    let deployment = deployment.with_default_timeouts();
    let (url, proxies) = deployment.proxied();
    proxies.iter().for_each(Proxy::stall_new);
    let wake_up = async {
        tokio::time::sleep(WAKE_UP_TIME).await;
        proxies.iter().for_each(Proxy::accept_new);
    };
    let (connected, ()) = tokio::join!(leasehold::connect(&url).into_future(), wake_up);
    connected.unwrap();
}

per_store!(explicit_connect_timeout_limits_the_first_connection: mysql, postgres, redis);

/// The value is the store's default, so only the URL shows that it was set.
async fn explicit_connect_timeout_limits_the_first_connection(store: &str) {
    let timeout = if store == "redis" { "1s" } else { "2s" };
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("{store}://app:secret@{}/0?connect_timeout={timeout}", silent.local_addr().unwrap());
    let error = leasehold::connect(url).await.unwrap_err();
    assert!(error.to_string().contains(&format!("connecting timed out after {timeout}")), "{error}");
}

per_store!(interrupted_probe_is_a_temporary_error: mysql, postgres);

async fn interrupted_probe_is_a_temporary_error(store: &str) {
    let deployment = Fixture::of(store).make(Needs::Nothing);
    deployment.init().await;
    let (url, proxies) = deployment.proxied();
    let proxy = &proxies[0];
    proxy.hold_at(if store == "mysql" { "slave_connections" } else { "pg_stat_replication" });
    let interrupt = async {
        eventually("the probe for replicas", async || proxy.is_holding()).await;
        proxy.cut();
        proxy.forward();
    };
    let (connected, ()) = tokio::join!(leasehold::connect(&url).for_correctness().into_future(), interrupt);
    let error = connected.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    answered(async || leasehold::connect(&url).for_correctness().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_without_the_script_command_works() {
    let server = RedisServer::start(&["--rename-command", "SCRIPT", ""]);
    let locks = answered(async || leasehold::connect(server.url()).await).await;
    let guard = bounded("the lock", locks.lock("job").acquire()).await.unwrap();
    answered(async || guard.renew().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_behind_rds_proxy_is_used_as_pooled() {
    let mut deployment = Fixture::of("postgres").make(Needs::Nothing);
    deployment.init().await;
    let port = deployment.server().ports()[0];
    let front = postgres_front_end(port, |startup| {
        let message = "Feature not supported: RDS Proxy currently doesn't support command-line options.";
        startup.contains("\0options\0").then_some(("0A000", message))
    });
    let url = deployment.url().unwrap().replace(&format!(":{port}"), &format!(":{}", front.await));
    let locks = leasehold::connect(url).await.unwrap();
    let findings = locks.diagnose().await.unwrap();
    let pooler = findings.iter().find(|finding| finding.code == "pooler").unwrap();
    assert!(pooler.text.contains("a pooler is in use"), "{pooler:?}");
    locks.lock("job").acquire().await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_behind_a_full_supavisor_is_a_full_server() {
    let front = postgres_front_end(0, |_| Some(("XX000", "Max client connections reached"))).await;
    let error = leasehold::connect(format!("postgres://app:secret@127.0.0.1:{front}/app")).await.unwrap_err();
    assert!(is_server_full(&error), "{error}");
}

/// The SQLSTATE and message with which a front end refuses a startup message.
type Refusal = fn(&str) -> Option<(&'static str, &'static str)>;

/// Imitates a managed pooler in front of the server at `target`, and returns its port.
async fn postgres_front_end(target: u16, refusal: Refusal) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(serve(client, target, refusal));
        }
    });
    port
}

async fn serve(mut client: TcpStream, target: u16, refusal: Refusal) -> std::io::Result<()> {
    const TLS_REQUEST_BYTES: u32 = 8;
    let mut length = client.read_u32().await?;
    if length == TLS_REQUEST_BYTES {
        client.read_u32().await?;
        client.write_u8(b'N').await?;
        length = client.read_u32().await?;
    }
    let mut startup = vec![0; length as usize - size_of::<u32>()];
    client.read_exact(&mut startup).await?;
    if let Some((sqlstate, message)) = refusal(&String::from_utf8_lossy(&startup)) {
        let fields = format!("SFATAL\0VFATAL\0C{sqlstate}\0M{message}\0\0");
        client.write_u8(b'E').await?;
        client.write_u32((size_of::<u32>() + fields.len()) as u32).await?;
        return client.write_all(fields.as_bytes()).await;
    }
    let mut server = TcpStream::connect(("127.0.0.1", target)).await?;
    server.write_u32(length).await?;
    server.write_all(&startup).await?;
    copy_bidirectional(&mut client, &mut server).await.map(drop)
}
