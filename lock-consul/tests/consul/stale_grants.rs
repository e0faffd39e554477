//! Grants whose reply arrives after a renewal of their session.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};

use lock_core::{BreakMode, LockGuard, LockName, Locks};
use lock_testkit::{bounded, eventually};

use crate::fixture::{keys, locks, secs, shared_server, unique_name};
use crate::relay::Relay;

/// An agent that withholds its reply to the first request for this lock until the sender is dropped.
fn slow_agent(name: &LockName) -> (Relay, Sender<()>) {
    let (resume, resumed) = channel();
    let resumed = Mutex::new(resumed);
    let is_first = AtomicBool::new(true);
    let name = name.to_string();
    let relay = Relay::to(shared_server().server(0), move |request| {
        let response = request.forward();
        let takes_lock = request.body.contains(r#""Verb":"lock""#) && request.body.contains(&name);
        if takes_lock && is_first.swap(false, Ordering::SeqCst) {
            _ = resumed.lock().unwrap().recv();
        }
        response
    });
    (relay, resume)
}

/// Tries a free lock. Between its grant and the reply, `meanwhile` runs and the session is renewed.
async fn try_with_late_reply(meanwhile: impl AsyncFnOnce(&Locks, &LockName)) -> Option<LockGuard> {
    let server = shared_server().server(0);
    let name = unique_name("late-reply");
    let (agent, resume) = slow_agent(&name);
    let ours = locks(vec![agent.endpoint], secs(60)).await;
    let operator = locks(vec![server.endpoint()], secs(60)).await;
    let on_same_session = ours.lock(unique_name("same-session")).acquire().await.unwrap();

    let trying = tokio::spawn(ours.lock(&name).try_acquire());
    eventually("the key", async || keys(server, name.as_str()).contains(&name.to_string())).await;
    meanwhile(&operator, &name).await;
    on_same_session.renew().await.unwrap();
    drop(resume);
    bounded("the try", trying).await.unwrap().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn consul_grant_that_was_revoked_before_a_renewal_is_not_returned() {
    let revoke = async |operator: &Locks, name: &LockName| {
        let seen = operator.inspect(name).await.unwrap().remove(0);
        operator.break_lock(name, &seen, BreakMode::Revoke).await.unwrap().unwrap();
    };
    assert!(try_with_late_reply(revoke).await.is_none(), "a revoked lock was granted");
}

#[tokio::test(flavor = "multi_thread")]
async fn consul_grant_that_overlaps_a_renewal_is_kept() {
    let guard = try_with_late_reply(async |_, _| {}).await.expect("the lock was free");
    guard.renew().await.unwrap();
    guard.release().await.unwrap();
}
