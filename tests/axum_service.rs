//! The axum example on a real PostgreSQL server, with clients that hang up.

#[path = "../examples/axum_service/service.rs"]
mod service;

use std::net::SocketAddr;

use leasehold::{ErrorKind, Locks};
use lock_testkit::{PostgresServer, bounded, equal, eventually};
use sqlx::{Connection as _, PgConnection};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, JoinSet};

use self::service::{App, Result};

struct Instance {
    address: SocketAddr,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result>,
}

impl Instance {
    async fn start(server: &PostgresServer) -> Result<Instance> {
        let (app, listener) = (App::connect(&server.url()).await?, TcpListener::bind("127.0.0.1:0").await?);
        let (address, (stop, stopped)) = (listener.local_addr()?, oneshot::channel());
        Ok(Instance { address, stop, task: tokio::spawn(app.serve(listener, async { _ = stopped.await })) })
    }

    async fn stop(self) -> Result {
        drop(self.stop);
        bounded("the shutdown", self.task).await?
    }
}

async fn send_deposit(address: SocketAddr, id: u32) -> Result<TcpStream> {
    let mut client = TcpStream::connect(address).await?;
    let head = format!("PUT /accounts/ada/deposits/{id} HTTP/1.1\r\nhost: test\r\nconnection: close");
    client.write_all(format!("{head}\r\ncontent-length: 2\r\n\r\n10").as_bytes()).await?;
    Ok(client)
}

async fn response(mut client: TcpStream) -> Result<String> {
    let mut response = String::new();
    bounded("the response", client.read_to_string(&mut response)).await?;
    Ok(response)
}

async fn leader(locks: &Locks) -> Option<String> {
    String::from_utf8(locks.election("totals").leader().await.expect("the store answers")?.value?).ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_deposit_outlives_its_client_and_delays_the_shutdown() -> Result {
    let server = PostgresServer::start(&[]);
    let (instance, locks) = (Instance::start(&server).await?, leasehold::connect(server.url()).await?);
    eventually("a leader", async || leader(&locks).await).await;
    let mut blocker = PgConnection::connect(&server.url()).await?;
    sqlx::raw_sql("begin; lock table deposits").execute(&mut blocker).await?;

    let mut client = send_deposit(instance.address, 1).await?;
    let waiting = "select count(*) from pg_locks where relation = 'deposits'::regclass and not granted";
    eventually("the deposit to block", async || equal(server.psql(waiting), "1")).await;
    client.shutdown().await?;
    assert_eq!(response(client).await?, "", "axum dropped the handler");

    let shutdown = tokio::spawn(instance.stop());
    eventually("the leader to resign", async || equal(leader(&locks).await, None)).await;
    assert!(!locks.inspect("account/ada").await?.is_empty() && !shutdown.is_finished());
    blocker.close().await?;
    shutdown.await??;
    assert_eq!(server.psql("select balance from accounts"), "10");
    assert_eq!(locks.list(None, 10).await?, []);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_balance_is_exact_when_clients_hang_up() -> Result {
    let server = PostgresServer::start(&[]);
    let (first, locks) = (Instance::start(&server).await?, leasehold::connect(server.url()).await?);
    eventually("a leader", async || leader(&locks).await).await;
    let second = Instance::start(&server).await?;

    let mut clients = JoinSet::new();
    for id in 0..60 {
        let address = [first.address, second.address][id as usize % 2];
        clients.spawn(async move {
            let client = send_deposit(address, id).await?;
            if id % 5 == 0 {
                return response(client).await.map(drop);
            }
            // Hang up at different stages of the request.
            tokio::time::sleep(std::time::Duration::from_millis(u64::from(id) * 3)).await;
            Ok(())
        });
    }
    clients.join_all().await.into_iter().collect::<Result>()?;
    first.stop().await?;
    assert_eq!(server.psql("select (select sum(amount) from deposits) = (select balance from accounts)"), "t");

    // Repeating every request books the missing deposits, and none twice.
    for id in 0..60 {
        let response = response(send_deposit(second.address, id).await?).await?;
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    }
    assert_eq!(server.psql("select balance from accounts"), "600");
    let standby = Some(second.address.to_string());
    eventually("the standby to lead", async || equal(leader(&locks).await, standby.clone())).await;
    second.stop().await?;
    assert_eq!(locks.list(None, 10).await?, []);
    assert_eq!(server.psql("select count(*) from pg_stat_activity where state like 'idle in transaction%'"), "0");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn postgres_refusal_of_access_ends_the_service() -> Result {
    let server = PostgresServer::start(&[]);
    let instance = Instance::start(&server).await?;
    eventually("the first total", async || equal(server.psql("select count(*) > 0 from totals"), "t")).await;
    server.psql(
        "alter role postgres nologin; commit;
         select pg_terminate_backend(pid) from pg_stat_activity
         where backend_type = 'client backend' and pid <> pg_backend_pid()",
    );
    let error = bounded("the end of the service", instance.task).await?.unwrap_err();
    assert_eq!(error.downcast_ref::<leasehold::Error>().unwrap().kind(), ErrorKind::Denied, "{error}");
    Ok(())
}
