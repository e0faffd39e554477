//! Standbys keep waiting, and leaders resign at shutdown.

use std::future::pending;

use lock_core::*;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use crate::application::{SECOND, is_free, processes};

#[tokio::test(start_paused = true)]
async fn default_wait_does_not_end_a_standby_but_its_own_does() {
    let locks = Locks::builder(MemoryStore::new()).wait(2 * SECOND).build();
    let leader = locks.election("a").campaign("first").await.unwrap();
    let standby = tokio::spawn(locks.election("a").lead_owned("second", async |_| "led"));
    let limited = locks.election("a").wait(2 * SECOND).lead("third", async |_| ()).await;
    assert_eq!(limited.unwrap_err().kind(), ErrorKind::Contended);
    assert_eq!(locks.lock("a").acquire().await.unwrap_err().kind(), ErrorKind::Contended);
    sleep(600 * SECOND).await;
    leader.resign().await.unwrap();
    assert_eq!(standby.await.unwrap().unwrap(), "led");
}

#[tokio::test(start_paused = true)]
async fn close_stops_spawned_leaders_and_awaits_their_resignation() {
    let (here, there) = processes();
    let (elected, mut elections) = mpsc::unbounded_channel();
    let work = move || {
        elected.send(()).unwrap();
        pending::<()>()
    };
    let (election, other) = (here.election("b"), work.clone());
    let leaders = [
        tokio::spawn(here.election("a").lead_owned("me", move |_| work())),
        tokio::spawn(async move { election.lead_with("me", async move |_| other().await).await }),
    ];
    elections.recv().await.unwrap();
    elections.recv().await.unwrap();
    let started = Instant::now();
    here.close().await;
    assert!(is_free(&there, "a").await && is_free(&there, "b").await);
    assert!(started.elapsed() < SECOND, "close did not wait for a timeout");
    for leader in leaders {
        let error = leader.await.unwrap().unwrap_err();
        assert_eq!((error.kind(), error.work_finished()), (ErrorKind::Closed, false));
    }
}
