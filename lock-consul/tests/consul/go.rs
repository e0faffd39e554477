//! Go's `api.Lock` and this store exclude each other, and tokens increase across both.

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

    /// Waits for the next grant, and returns its index.
    fn granted(&self) -> u64 {
        let mut output = self.0.says();
        if output == "waits" {
            output = self.0.says();
        }
        output.parse().unwrap()
    }

    fn unlock(&mut self) {
        self.0.tell("");
        assert_eq!(self.0.says(), "unlocked");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn go_lock_and_leasehold_exclude_each_other() {
    let (consul, name) = (shared_server(), unique_name("go"));
    let locks = locks(consul.endpoints(), secs(60)).await;
    let first = locks.lock(&name).acquire().await.unwrap();
    let mut go = GoLock::start(consul, name.as_str(), 1);
    assert_eq!(go.0.says(), "waits", "Go acquired a lock that leasehold holds");
    let mut tokens = vec![first.token_if_any().unwrap().number()];
    first.release().await.unwrap();
    tokens.push(go.granted());
    assert!(locks.lock(&name).try_acquire().await.unwrap().is_none(), "leasehold acquired a lock that Go holds");
    let waiting = tokio::spawn(locks.lock(&name).acquire());
    go.unlock();
    // Go's release leaves a key without a session.
    let last = waiting.await.unwrap().unwrap();
    tokens.push(last.token_if_any().unwrap().number());
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
    last.release().await.unwrap();
    go.0.finish();
    assert!(keys(consul.server(0), name.as_str()).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn tokens_increase_strictly_across_go_and_leasehold() {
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
    // Go's client waits for five seconds whenever it loses a race, so it gets only a few rounds.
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
