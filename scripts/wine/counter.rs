//! The Windows side of `count.sh`. It increments the file `counter` under a lock, until the file `stop` exists.

use std::time::Duration;
use std::{env, fs, thread};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let url = env::args().nth(1).ok_or("give the store's URL")?;
    let locks = leasehold::connect(url).await?;
    let mut turns = 0;
    while !fs::exists("stop")? {
        let guard = locks.lock("counter").acquire().await?;
        let count: u32 = fs::read_to_string("counter")?.trim().parse()?;
        // Without exclusion, the other side's increments during this pause would be lost.
        thread::sleep(Duration::from_millis(20));
        fs::write("counter", (count + 1).to_string())?;
        turns += 1;
        fs::write("windows-turns", turns.to_string())?;
        guard.release().await?;
    }
    Ok(())
}
