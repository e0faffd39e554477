//! Standbys keep waiting, and leaders outlast errors and resign at shutdown.

use std::future::pending;

use lock_core::*;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use crate::application::{SECOND, is_free, processes};
use crate::fixture::break_now;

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

#[tokio::test(start_paused = true)]
async fn repeat_campaigns_again_after_a_pause_however_the_work_ends() {
    let locks = Locks::new(MemoryStore::new());
    let (began, mut terms) = mpsc::unbounded_channel();
    let operator = locks.clone();
    let mut number = 0;
    let leader = tokio::spawn(locks.election("a").repeat("me", move |_| {
        began.send(Instant::now()).unwrap();
        number += 1;
        let operator = operator.clone();
        async move {
            match number {
                1 => return Err("the database is down"),
                2 => {}
                3 => break_now(&operator, "a").await,
                _ => pending().await,
            }
            Ok(())
        }
    }));
    let first = terms.recv().await.unwrap();
    for pauses in 1..=3 {
        assert_eq!((terms.recv().await.unwrap() - first).as_secs(), pauses);
    }
    locks.shutdown(SECOND).await;
    leader.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn standby_takes_over_from_a_leader_whose_work_fails() {
    let store = MemoryStore::new().without_queue();
    let failing = tokio::spawn(Locks::new(store.clone()).election("a").repeat("failing", async |_| {
        sleep(5 * SECOND).await;
        Err("the disk is full")
    }));
    sleep(SECOND).await;
    // This store polls three times in a TTL.
    let _leader = Locks::new(store).election("a").ttl(2 * SECOND).wait(5 * SECOND).campaign("healthy").await.unwrap();
    assert!(!failing.is_finished());
}

#[tokio::test(start_paused = true)]
async fn repeat_ends_if_it_cannot_campaign() {
    let ended = Locks::new(MemoryStore::new()).election("").repeat("me", |_| pending::<Result<()>>()).await;
    assert_eq!(ended.unwrap_err().kind(), ErrorKind::InvalidName);
}

#[tokio::test(start_paused = true)]
async fn lead_reports_a_loss_that_only_its_resignation_shows() {
    let locks = Locks::new(MemoryStore::new());
    let election = locks.election("a");
    for ended in [
        locks.lock("a").run(async |_| break_now(&locks, "a").await).await,
        election.lead("me", |_| break_now(&locks, "a")).await,
        election.lead_with("me", async |_| break_now(&locks, "a").await).await,
    ] {
        let error = ended.unwrap_err();
        assert_eq!((error.loss(), error.work_finished()), (Some(LossReason::NotHeld), true));
    }
}
