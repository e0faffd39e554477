//! The number of connections.

use std::time::Duration;

use tokio::task::JoinSet;

use crate::fixture::{Table, locks};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_busy_process_uses_two_connections() {
    let table = Table::new().await;
    let locks = locks(&table.open().await);
    let mut tasks = JoinSet::new();
    for task in 0..64 {
        let locks = locks.clone();
        tasks.spawn(async move {
            for cycle in 0..10 {
                let guard = locks.lock(format!("job {}", task % 48)).acquire().await.unwrap();
                // A dropped guard is released in the background.
                if cycle % 2 == 0 { guard.release().await.unwrap() } else { drop(guard) }
            }
        });
    }
    let mut most = 0;
    while !tasks.is_empty() {
        most = most.max(table.count_connections("true"));
        while tasks.try_join_next().transpose().unwrap().is_some() {}
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!((1..=2).contains(&most), "{most} connections");
}
