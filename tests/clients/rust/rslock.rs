//! Takes a lock with `rslock`; see `tests/clients/README.md`.

use std::time::Duration;

use rslock::{LockError, LockManager};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<_> = std::env::args().collect();
    let [_, addresses, name] = &*arguments else { return Err("usage: rslock-client ADDRESS,... NAME".into()) };
    let manager = LockManager::new(addresses.split(',').map(|address| format!("redis://{address}/")).collect());
    let mut held = None;
    for line in std::io::stdin().lines() {
        if line? == "release" {
            manager.unlock(&held.take().ok_or("the lock is not held")?).await;
            println!("true");
            continue;
        }
        match manager.lock(name.as_str(), Duration::from_secs(600)).await {
            Ok(lock) => {
                held = Some(lock);
                println!("true");
            }
            Err(LockError::Unavailable) => println!("false"),
            Err(error) => println!("{error}"),
        }
    }
    Ok(())
}
