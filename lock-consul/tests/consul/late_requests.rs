//! Requests that arrive after their claim has ended.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use lock_core::{Attempt, Claim, LockStore as _};

use crate::fixture::{keys, locks, secs, shared_server, store, unique_name};
use crate::relay::{Relay, Request};

/// An agent that keeps the first request for a lock, and hangs up.
fn delaying_agent() -> (Relay, Receiver<Request>) {
    let ((keep, kept), is_first) = (channel(), AtomicBool::new(true));
    let relay = Relay::to(shared_server().server(0), move |request| {
        if request.body.contains(r#""Verb":"lock""#) && is_first.swap(false, Ordering::SeqCst) {
            keep.send(request).unwrap();
            return String::new();
        }
        request.forward()
    });
    (relay, kept)
}

#[tokio::test(flavor = "multi_thread")]
async fn late_copy_of_an_answered_request_locks_nothing() {
    let server = shared_server().server(0);
    for is_contended in [false, true] {
        let ((agent, kept), name) = (delaying_agent(), unique_name("late-copy"));
        let ours = locks(vec![agent.endpoint, server.endpoint()], secs(600)).await;
        let others = locks(vec![server.endpoint()], secs(600)).await;
        let other = if is_contended { others.lock(&name).try_acquire().await.unwrap() } else { None };
        let guard = ours.lock(&name).try_acquire().await.unwrap();
        other.xor(guard).expect("one holder").release().await.unwrap();
        kept.try_recv().unwrap().forward();
        assert!(!keys(server, name.as_str()).contains(&name.to_string()), "contended: {is_contended}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn request_arriving_after_withdrawal_locks_nothing() {
    let ((agent, kept), name) = (delaying_agent(), unique_name("withdrawn"));
    let (store, claim) = (store(vec![agent.endpoint]).await, Claim::new(name.clone(), secs(600)));
    assert!(store.request(&claim).await.unwrap_err().may_have_taken_effect());
    store.release(&claim, Duration::ZERO).await.unwrap();
    kept.try_recv().unwrap().forward();
    assert!(keys(shared_server().server(0), name.as_str()).is_empty());
    assert!(matches!(store.request(&claim).await.unwrap(), Attempt::Granted(_)));
}
