//! Interoperation with Go's `concurrency.Mutex`: mutual exclusion, one queue, and increasing tokens.

use lock_testkit::{Etcd, GoProgram, GoPrograms, bounded, equal, wait_until};

use crate::fixture::{keys, locks, secs, shared_server, unique_name};
use crate::interop::{append, etcdctl, numbers};

static PROGRAMS: GoPrograms =
    GoPrograms::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/go-mutex"), env!("CARGO_TARGET_TMPDIR"));

/// Starts one of the programs in `tests/go-mutex`, passing the cluster's endpoints first.
pub(crate) fn start_program(etcd: &Etcd, program: &str, args: &[&str]) -> GoProgram {
    let endpoints = etcd.endpoints().join(",");
    PROGRAMS.start(program, &[&[endpoints.as_str()][..], args].concat())
}

/// A holder in Go.
pub(crate) struct GoMutex(GoProgram);

impl GoMutex {
    /// Starts a holder that acquires and releases the lock this number of times.
    pub(crate) fn start(etcd: &Etcd, name: &str, times: u32) -> GoMutex {
        GoMutex(start_program(etcd, "go-mutex", &[name, &times.to_string()]))
    }

    /// Waits for the next grant, and returns its token.
    pub(crate) fn granted(&self) -> u64 {
        self.0.says().parse().unwrap()
    }

    pub(crate) fn waits(&self) -> bool {
        self.0.is_silent()
    }

    pub(crate) fn unlock(&mut self) {
        self.0.tell("");
        assert_eq!(self.0.says(), "unlocked");
    }

    pub(crate) fn finish(self) {
        self.0.finish();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn go_mutex_and_our_lock_share_one_fifo_queue() {
    let (etcd, name) = (shared_server(), unique_name("go-fifo"));
    let locks = locks(etcd.endpoints(), secs(60)).await;
    let places = |count| wait_until("the waiter to queue", || equal(keys(etcd, name.as_str()).len(), count));
    let first = locks.lock(&name).acquire().await.unwrap();
    let mut second = GoMutex::start(etcd, name.as_str(), 1);
    places(2);
    let third = tokio::spawn(locks.lock(&name).acquire());
    places(3);
    let mut fourth = GoMutex::start(etcd, name.as_str(), 1);
    places(4);
    assert!(second.waits(), "Go acquired the lock while we hold it");

    let mut tokens = vec![first.token_if_any().unwrap().number()];
    first.release().await.unwrap();
    tokens.push(second.granted());
    assert!(!third.is_finished(), "we acquired the lock while Go holds it");
    assert!(locks.lock(&name).try_acquire().await.unwrap().is_none());

    second.unlock();
    let third = bounded("our grant", third).await.unwrap().unwrap();
    tokens.push(third.token_if_any().unwrap().number());
    assert!(fourth.waits(), "Go acquired the lock while we hold it");

    third.release().await.unwrap();
    tokens.push(fourth.granted());
    fourth.unlock();
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
    second.finish();
    fourth.finish();
    assert!(keys(etcd, name.as_str()).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn tokens_increase_across_our_lock_etcdctl_and_go() {
    let (etcd, name) = (shared_server(), unique_name("three-kinds"));
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("tokens");
    let locks = locks(etcd.endpoints(), secs(60)).await;
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    for _ in 0..4 {
        let (locks, name, file) = (locks.clone(), name.clone(), file.clone());
        ours.push(tokio::spawn(async move {
            for _ in 0..10 {
                let guard = locks.lock(&name).acquire().await.unwrap();
                append(&file, guard.token_if_any().unwrap().number());
                guard.release().await.unwrap();
            }
        }));
    }
    for _ in 0..3 {
        let (go_name, go_file) = (name.clone(), file.clone());
        theirs.push(std::thread::spawn(move || {
            let mut go = GoMutex::start(shared_server(), go_name.as_str(), 10);
            for _ in 0..10 {
                append(&go_file, go.granted());
                go.unlock();
            }
            go.finish();
        }));
        let (name, file) = (name.clone(), file.clone());
        theirs.push(std::thread::spawn(move || {
            for _ in 0..10 {
                let script = "echo $ETCD_LOCK_REV >> $0";
                assert!(etcdctl(shared_server(), name.as_str(), script, &file).status().unwrap().success());
            }
        }));
    }
    for task in ours {
        task.await.unwrap();
    }
    tokio::task::spawn_blocking(move || theirs.into_iter().for_each(|thread| thread.join().unwrap())).await.unwrap();
    let tokens = numbers(&file);
    assert_eq!(tokens.len(), 100);
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}
