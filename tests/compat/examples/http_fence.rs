//! An axum service rejects a write from a stale lock holder.
//!
//! The client sends its sequencer with each write, and a layer checks it against a fence before the handler
//! runs.
//!
//! Run with `cargo run --example http_fence --features http,sqlite`. It uses a temporary SQLite file.
//! It needs a fence file, so it does not run on Windows.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::put;
use leasehold::Fence;
use leasehold::http::{FenceLayer, name_from_path, set_sequencer};
use leasehold::locking::FencedGuard;
use tokio::net::TcpListener;
use tower_http::limit::RequestBodyLimitLayer;
use tower_http::timeout::TimeoutLayer;

/// Only the latest holder of the lock "ledger" reaches this handler.
async fn write(State(ledger): State<Arc<Mutex<String>>>, text: String) {
    *ledger.lock().expect("the mutex is not poisoned") = text;
}

/// The timeout must be outside the fence. Inside, it would release the pass while a write can still be running.
pub(crate) fn service(fence: Fence, ledger: Arc<Mutex<String>>) -> Router {
    // Each layer wraps those above it.
    Router::new()
        .route("/ledger", put(write))
        .layer(FenceLayer::new(fence, name_from_path)) // the lock "ledger" protects the path /ledger
        .layer(RequestBodyLimitLayer::new(1 << 20))
        .layer(TimeoutLayer::with_status_code(StatusCode::GATEWAY_TIMEOUT, Duration::from_secs(30)))
        .with_state(ledger)
}

/// Builds a request that carries the holder's sequencer.
pub(crate) fn request(guard: &FencedGuard, url: &str, text: &'static str) -> reqwest::RequestBuilder {
    let mut headers = HeaderMap::new();
    set_sequencer(&mut headers, &guard.sequencer());
    reqwest::Client::new().put(url).headers(headers).body(text)
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    // Next to the executable, because `for_correctness` refuses a temporary directory that is in memory.
    let program = std::env::current_exe()?;
    let directory = tempfile::tempdir_in(program.parent().ok_or("the executable has no parent directory")?)?;

    let fence = Fence::open(directory.path().join("ledger.fence"))?;
    let ledger = Arc::new(Mutex::new(String::new()));
    let service = service(fence, ledger.clone());
    let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
    let url = format!("http://{}/ledger", listener.local_addr()?);
    tokio::spawn(async move { axum::serve(listener, service).await });

    let locks = leasehold::connect(format!("sqlite:{}/locks.db", directory.path().display())).for_correctness().await?;
    let first = locks.lock("ledger").acquire().await?;
    let slow = request(&first, &url, "from the first holder"); // delayed in transit
    first.release().await?;
    let second = locks.lock("ledger").acquire().await?;
    assert_eq!(request(&second, &url, "from the second holder").send().await?.status(), StatusCode::OK);

    let late = slow.send().await?; // the delayed request arrives
    assert_eq!(late.status(), StatusCode::PRECONDITION_FAILED, "the late write was admitted");
    println!("The late write was rejected: {}", late.text().await?.trim_end());
    println!("The ledger is {}.", ledger.lock().expect("the mutex is not poisoned"));
    second.release().await?;
    Ok(())
}
