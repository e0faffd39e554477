//! Elections: leadership, published values and takeover.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use lock_core::*;
use tokio::time::{sleep, timeout};

use crate::fixture::{SECOND, pairs};

fn shown(by: Option<&HeldBy>) -> Option<String> {
    by.and_then(|by| by.value.clone()).map(|value| String::from_utf8(value).unwrap())
}

#[tokio::test(start_paused = true)]
async fn observers_see_the_leader_and_its_value() {
    for (here, there) in pairs() {
        let mut seen = there.election("scheduler").observe().await.unwrap();
        assert_eq!(shown(seen.borrow_and_update().as_ref()), None);
        let leader = here.election("scheduler").campaign("one").await.unwrap();
        assert!(leader.token_if_any().is_some() && leader.is_valid(), "it derefs to its guard");
        let next = there.election("scheduler");
        let next = tokio::spawn(async move { next.campaign("two").await });
        seen.changed().await.unwrap();
        assert_eq!(shown(seen.borrow_and_update().as_ref()).as_deref(), Some("one"));
        leader.proclaim("one, with 3 jobs").await.unwrap();
        seen.changed().await.unwrap();
        let epoch = seen.borrow_and_update().as_ref().unwrap().token.clone();
        assert_eq!(shown(seen.borrow().as_ref()).as_deref(), Some("one, with 3 jobs"));
        leader.resign().await.unwrap();
        let second = timeout(60 * SECOND, next).await.expect("it is elected").unwrap().unwrap();
        while shown(seen.borrow_and_update().as_ref()).as_deref() != Some("two") {
            seen.changed().await.unwrap();
        }
        assert!(seen.borrow().as_ref().unwrap().token > epoch, "epochs rise");
        drop(second);
    }
}

#[tokio::test(start_paused = true)]
async fn lead_restarts_the_work_after_a_loss() {
    for (here, there) in pairs() {
        let runs = Arc::new(AtomicUsize::new(0));
        let (election, count) = (here.election("a").ttl(SECOND), runs.clone());
        let leading = tokio::spawn(async move {
            let work = |leader: Arc<Leader>| {
                let run = count.fetch_add(1, Ordering::SeqCst);
                async move {
                    match run {
                        0 => std::future::pending().await,
                        _ => leader.remaining(),
                    }
                }
            };
            election.lead("x", work).await
        });
        while runs.load(Ordering::SeqCst) == 0 {
            sleep(SECOND / 10).await;
        }
        let seen = there.inspect("a").await.unwrap().remove(0);
        there.break_lock("a", &seen, BreakMode::Now).await.unwrap().unwrap();
        let left = timeout(60 * SECOND, leading).await.expect("it ends").unwrap().unwrap();
        assert!(!left.is_zero());
        assert_eq!(runs.load(Ordering::SeqCst), 2);
        assert!(there.election("a").leader().await.unwrap().is_none(), "it resigned");
    }
}

#[tokio::test(start_paused = true)]
async fn oversized_value_is_refused_and_the_leader_stays() {
    let (election, oversized) = (Locks::new(MemoryStore::new()).election("scheduler"), vec![0; (16 << 20) + 1]);
    assert!(election.try_campaign(&oversized).await.unwrap_err().to_string().contains("limit of 16 MiB"));
    let leader = election.campaign("one").await.unwrap();
    assert_eq!(leader.proclaim(&oversized).await.unwrap_err().kind(), ErrorKind::InvalidConfig);
    assert_eq!(shown(election.leader().await.unwrap().as_ref()).as_deref(), Some("one"));
}
