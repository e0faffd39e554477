//! What every host application does. Its arguments are the address of its own service, and then store URLs.

use leasehold::Locks;

pub type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Takes a lock at each URL and prints one line about it. Then calls `own`, which must be unaffected.
pub fn run(own: impl AsyncFnOnce(String) -> Result) -> Result {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let mut arguments = std::env::args().skip(1);
    let address = arguments.next().ok_or("no address")?;
    tokio::runtime::Runtime::new()?.block_on(async {
        for url in arguments {
            match lock_at(&url).await {
                Ok(()) => println!("locked"),
                Err(error) => println!("{:?}: {error}", error.kind()),
            }
        }
        own(address).await
    })
}

async fn lock_at(url: &str) -> leasehold::Result<()> {
    if url.starts_with("postgres:") || url.starts_with("mysql:") {
        leasehold::registry().init(&url.parse()?).await?;
    }
    lock(&leasehold::connect(url).await?).await
}

/// Acquires and releases a lock, and checks that it excludes a second holder.
pub async fn lock(locks: &Locks) -> leasehold::Result<()> {
    let guard = locks.lock("host").acquire().await?;
    assert!(locks.lock("host").try_acquire().await?.is_none());
    guard.release().await
}
