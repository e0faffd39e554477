//! A hundred requests miss the cache at once, and only one of them renders the page.
//!
//! Run with `cargo run --example cache`.

mod recipe;

use std::io;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use leasehold::Locks;
use tokio::task::{JoinSet, yield_now};

/// Stands for a cache that all hosts share, such as Redis.
static CACHE: Mutex<Option<String>> = Mutex::new(None);
static RENDERINGS: AtomicU32 = AtomicU32::new(0);

async fn read_page() -> Option<String> {
    CACHE.lock().expect("no holder of the mutex panics").clone()
}

async fn render_page() -> io::Result<String> {
    RENDERINGS.fetch_add(1, SeqCst);
    yield_now().await; // the other requests arrive meanwhile
    let page = "<h1>Prices</h1>".to_owned();
    *CACHE.lock().expect("no holder of the mutex panics") = Some(page.clone());
    Ok(page)
}

async fn handle_request(locks: Locks) -> io::Result<String> {
    recipe::get_or_fill(&locks, "prices", read_page, render_page()).await
}

#[tokio::main]
pub(crate) async fn main() -> io::Result<()> {
    let locks = leasehold::connect("memory:").await?;
    let requests: JoinSet<_> = (0..100).map(|_| handle_request(locks.clone())).collect();
    for page in requests.join_all().await {
        assert_eq!(page?, "<h1>Prices</h1>");
    }
    println!("Renderings for 100 requests: {}", RENDERINGS.load(SeqCst));
    Ok(())
}
