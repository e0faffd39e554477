//! Check leadership in a request handler.

use axum::{Router, extract::State, http::StatusCode, routing::get};
use leasehold::{Locks, locking::Validity};
use tokio::{net::TcpListener, sync::watch};

async fn ready(State(term): State<watch::Receiver<Option<Validity>>>) -> StatusCode {
    let is_leader = term.borrow().as_ref().is_some_and(Validity::is_valid);
    if is_leader { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}

async fn serve(locks: Locks, listener: TcpListener) -> std::io::Result<()> {
    let (sender, term) = watch::channel(None);
    let routes = Router::new().route("/ready", get(ready)).with_state(term);
    let leading = locks.election("api").lead_owned("10.0.0.7:8080", |leader| {
        sender.send_replace(Some(leader.validity()));
        std::future::pending() // lead for as long as possible
    });
    tokio::select! {
        failed = leading => failed?,
        served = axum::serve(listener, routes) => served,
    }
}

// End of the recipe.

mod tests {
    use std::net::SocketAddr;

    use leasehold::locking::LossReason;
    use leasehold::testing::{Call, Disturbance, TestStore};
    use lock_testkit::{bounded, equal, eventually};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    use super::*;

    async fn probe(address: SocketAddr) -> u16 {
        let mut client = TcpStream::connect(address).await.unwrap();
        client.write_all(b"GET /ready HTTP/1.0\r\n\r\n").await.unwrap();
        let mut response = String::new();
        bounded("the response", client.read_to_string(&mut response)).await.unwrap();
        response.split(' ').nth(1).unwrap().parse().unwrap()
    }

    #[tokio::test]
    async fn service_is_ready_only_while_it_leads() {
        let store = TestStore::new();
        let rival = store.locks().election("api").campaign("rival").await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let locks = store.locks().unfenced();
        let service = tokio::spawn(serve(locks.clone(), listener));
        assert_eq!(probe(address).await, 503);

        rival.release().await.unwrap();
        eventually("the first term", async || equal(probe(address).await, 200)).await;

        store.always(Call::Request, Disturbance::Fail);
        assert!(store.lose("api", LossReason::Expired));
        assert_eq!(probe(address).await, 503);

        store.heal();
        eventually("the second term", async || equal(probe(address).await, 200)).await;

        locks.close().await;
        bounded("the end of the service", service).await.unwrap().unwrap_err();
    }
}
