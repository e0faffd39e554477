//! Go's `api.Lock` and this store exclude each other, and tokens rise over both.

use std::sync::{Arc, Mutex};

use lock_testkit::{Consul, GoProgram, GoPrograms};

use crate::fixture::{keys, locks, secs, shared_server, unique_name};

static PROGRAMS: GoPrograms =
    GoPrograms::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/go-lock"), env!("CARGO_TARGET_TMPDIR"));

/// A holder in Go.
struct GoLock(GoProgram);

impl GoLock {
    /// Starts a holder that acquires and releases the lock this number of times.
    fn start(consul: &Consul, name: &str, times: u32) -> GoLock {
        GoLock(PROGRAMS.start("go-lock", &[&consul.server(0).endpoint(), name, &times.to_string()]))
    }

    /// The index of its next grant, when it comes.
    fn granted(&self) -> u64 {
        let mut said = self.0.says();
        if said == "waits" {
            said = self.0.says();
        }
        said.parse().unwrap()
    }

    fn unlock(&mut self) {
        self.0.tell("");
        assert_eq!(self.0.says(), "unlocked");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn gos_lock_waits_for_ours_and_ours_for_gos_lock() {
    let (consul, name) = (shared_server(), unique_name("go"));
    let locks = locks(consul.endpoints(), secs(60)).await;
    let first = locks.lock(&name).acquire().await.unwrap();
    let mut go = GoLock::start(consul, name.as_str(), 1);
    assert_eq!(go.0.says(), "waits", "Go holds what we hold");
    let mut tokens = vec![first.token_if_any().unwrap().number()];
    first.release().await.unwrap();
    tokens.push(go.granted());
    assert!(locks.lock(&name).try_acquire().await.unwrap().is_none(), "we hold what Go holds");
    let waiting = tokio::spawn(locks.lock(&name).acquire());
    go.unlock();
    // What Go leaves behind is a key without a session.
    let last = waiting.await.unwrap().unwrap();
    tokens.push(last.token_if_any().unwrap().number());
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
    last.release().await.unwrap();
    go.0.finish();
    assert!(keys(consul.server(0), name.as_str()).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn the_tokens_of_forty_holders_of_ours_and_of_go_rise_strictly() {
    let (consul, name) = (shared_server(), unique_name("go-many"));
    let locks = locks(consul.endpoints(), secs(60)).await;
    let tokens = Arc::new(Mutex::new(Vec::new()));
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..3 {
        let (locks, name, tokens) = (locks.clone(), name.clone(), tokens.clone());
        ours.push(tokio::spawn(async move {
            for _ in 0..10 {
                let guard = locks.lock(&name).acquire().await.unwrap();
                tokens.lock().unwrap().push(guard.token_if_any().unwrap().number());
                guard.release().await.unwrap();
            }
        }));
    }
    // Go's client waits for five seconds whenever it loses a race: a few are enough.
    for _ in 0..2 {
        let (name, tokens) = (name.clone(), tokens.clone());
        theirs.push(tokio::task::spawn_blocking(move || {
            let mut go = GoLock::start(shared_server(), name.as_str(), 5);
            for _ in 0..5 {
                let token = go.granted();
                tokens.lock().unwrap().push(token);
                go.unlock();
            }
            go.0.finish();
        }));
    }
    for task in ours.into_iter().chain(theirs) {
        task.await.unwrap();
    }
    let tokens = tokens.lock().unwrap();
    assert_eq!(tokens.len(), 40);
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}
