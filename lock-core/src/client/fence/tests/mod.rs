//! Tokens, passes and realms.

mod damage;
mod files;
mod moves;
mod passes;
mod processes;
#[cfg(target_os = "linux")]
mod syncs;

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Waker};
use std::thread;

use super::*;
use crate::types::{Error, ErrorKind, Share};

fn name(text: &str) -> LockName {
    LockName::new(text).unwrap()
}

fn reader(number: u64) -> FencingToken {
    token(number).of_share(Share::Read)
}

fn token(number: u64) -> FencingToken {
    FencingToken::new(Realm::new("test:one"), number)
}

fn foreign(number: u64) -> FencingToken {
    FencingToken::new(Realm::new("test:two"), number)
}

/// A directory for a fence's file, removed at the end of the test.
fn temp_path() -> (tempfile::TempDir, PathBuf) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("invoices.fence");
    (directory, path)
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    PathBuf::from(format!("{}{suffix}", path.display()))
}

/// Runs the same test with a fence in memory and with one in a file.
fn on_both(test: impl Fn(Fence)) {
    test(Fence::in_memory());
    let (_directory, path) = temp_path();
    test(Fence::open(path).unwrap());
}

fn kind<T: fmt::Debug>(refused: Result<T>) -> ErrorKind {
    refused.unwrap_err().kind()
}

#[test]
fn only_smaller_tokens_are_refused() {
    on_both(|fence| {
        for number in [5, 5, 6, u64::MAX] {
            drop(fence.enter_blocking(&name("a"), &token(number)).unwrap());
        }
        assert_eq!(kind(fence.enter_blocking(&name("a"), &token(u64::MAX - 1))), ErrorKind::Fenced);
        assert_eq!(fence.highest(&name("a")).unwrap(), Some(token(u64::MAX)));
    });
}

#[test]
fn tokens_are_tracked_per_name() {
    on_both(|fence| {
        fence.raise(&name("b"), &token(9)).unwrap();
        fence.raise(&name("a"), &token(1)).unwrap();
        assert_eq!(fence.highest(&name("c")).unwrap(), None);
        assert_eq!(fence.list().unwrap(), [(name("a"), token(1)), (name("b"), token(9))]);
    });
}

#[test]
fn refusal_names_both_tokens_and_the_remedy() {
    on_both(|fence| {
        fence.raise(&name("a"), &token(8)).unwrap();
        let text = fence.enter_blocking(&name("a"), &token(7)).unwrap_err().to_string();
        assert!(text.contains("x.7.test:one") && text.contains("seen 8") && text.contains("acquire"), "{text}");
        let text = fence.enter_blocking(&name("a"), &foreign(9)).unwrap_err().to_string();
        assert!(text.contains("x.9.test:two") && text.contains("x.8.test:one") && text.contains("adopt"), "{text}");
        assert!(text.contains(r#"leasehold fence adopt --file FILE "$(leasehold realm)""#), "{text}");
    });
}

#[test]
fn adopting_a_realm_admits_it_and_refuses_the_old_one() {
    on_both(|fence| {
        fence.raise(&name("a"), &token(8)).unwrap();
        for asked in ["a", "never seen"] {
            assert_eq!(kind(fence.enter_blocking(&name(asked), &foreign(100))), ErrorKind::Fenced);
        }
        fence.adopt(foreign(0).realm()).unwrap();
        assert_eq!(fence.highest(&name("a")).unwrap(), None, "a new realm must start without tokens");
        assert_eq!(kind(fence.enter_blocking(&name("a"), &token(9))), ErrorKind::Fenced);
        fence.raise(&name("a"), &foreign(1)).unwrap();
        assert_eq!(fence.highest(&name("a")).unwrap(), Some(foreign(1)));
    });
}

#[test]
fn adopting_the_current_realm_keeps_its_tokens() {
    on_both(|fence| {
        fence.raise(&name("a"), &token(8)).unwrap();
        fence.adopt(token(0).realm()).unwrap();
        assert_eq!(kind(fence.enter_blocking(&name("a"), &token(7))), ErrorKind::Fenced);
    });
}

#[test]
fn an_adopted_realm_is_kept_before_its_first_token() {
    let (_directory, path) = temp_path();
    Fence::open(&path).unwrap().adopt(token(0).realm()).unwrap();
    let fence = Fence::open(&path).unwrap();
    assert_eq!(kind(fence.enter_blocking(&name("a"), &foreign(1))), ErrorKind::Fenced);
}

#[tokio::test]
async fn a_greater_token_waits_until_the_pass_is_dropped() {
    let (_directory, path) = temp_path();
    for fence in [Fence::in_memory(), Fence::open(path).unwrap()] {
        let (a, newer) = (name("a"), token(2));
        let pass = fence.enter(&a, &token(1)).await.unwrap();
        let mut later = pin!(fence.enter(&a, &newer));
        assert!(later.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        assert_eq!(fence.highest(&name("a")).unwrap(), Some(token(1)), "the waiting token must not be recorded yet");
        drop(fence.enter(&name("b"), &token(1)).await.unwrap());
        drop(pass);
        assert_eq!(later.await.unwrap().token(), &token(2));
    }
}

#[tokio::test]
async fn cancelled_entry_blocks_no_other() {
    let fence = Fence::in_memory();
    let pass = fence.enter(&name("a"), &token(1)).await.unwrap();
    {
        let (a, newer) = (name("a"), token(2));
        let mut given_up = pin!(fence.enter(&a, &newer));
        assert!(given_up.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }
    drop(pass);
    drop(fence.enter(&name("a"), &token(1)).await.unwrap());
}

#[tokio::test]
async fn refused_token_does_not_start_the_work() {
    let fence = Fence::in_memory();
    assert_eq!(fence.write_to_completion(&name("a"), &token(2), async { 7 }).await.unwrap(), 7);
    let refused = fence.write_to_completion(&name("a"), &token(1), async { panic!("the work started") }).await;
    assert_eq!(kind(refused), ErrorKind::Fenced);
}

#[tokio::test]
async fn unused_gates_are_removed() {
    let fence = Fence::in_memory();
    for at in 0..1_000 {
        drop(fence.enter(&name(&format!("n{at}")), &token(1)).await.unwrap());
    }
    assert!(locked(&fence.0.gates).by_name.len() < 200);
}

#[test]
fn only_async_entry_to_a_fence_file_needs_a_runtime() {
    let (_directory, path) = temp_path();
    let fence = Fence::open(path).unwrap();
    let (name, token) = (name("a"), token(1));
    assert_eq!(kind(block_on(fence.enter(&name, &token))), ErrorKind::InvalidConfig);
    drop(fence.enter_blocking(&name, &token).unwrap());
}

/// Many writers with rising tokens; each checks at its write that no greater token wrote before.
fn writes_never_go_down(fences: &[Fence]) {
    let written = AtomicU64::new(0);
    thread::scope(|scope| {
        for start in 1..=4_u64 {
            let (written, fence) = (&written, &fences[start as usize % fences.len()]);
            scope.spawn(move || {
                for number in (start..160).step_by(4) {
                    let pass = match fence.enter_blocking(&name("a"), &token(number)) {
                        Ok(pass) => pass,
                        Err(error) => {
                            assert_eq!(error.kind(), ErrorKind::Fenced);
                            continue;
                        }
                    };
                    // The pause between check and write, in which another writer could enter.
                    (0..20).for_each(|_| thread::yield_now());
                    let before = written.swap(number, Ordering::SeqCst);
                    assert!(before < number, "{number} was written after {before}");
                    drop(pass);
                }
            });
        }
    });
    assert_eq!(written.load(Ordering::SeqCst), 159);
}

#[test]
fn a_pass_holds_across_check_and_write() {
    writes_never_go_down(&[Fence::in_memory()]);
    let (_directory, path) = temp_path();
    writes_never_go_down(&[Fence::open(path).unwrap()]);
}

#[test]
fn two_handles_of_one_file_exclude_each_other() {
    let (_directory, path) = temp_path();
    writes_never_go_down(&[Fence::open(&path).unwrap(), Fence::open(&path).unwrap()]);
}

#[test]
fn file_is_locked_while_any_pass_is_held() {
    let (_directory, path) = temp_path();
    let fence = Fence::open(&path).unwrap();
    let other = File::open(&path).unwrap();
    let a = fence.enter_blocking(&name("a"), &token(1)).unwrap();
    let b = fence.enter_blocking(&name("b"), &token(1)).unwrap();
    for pass in [a, b] {
        assert!(other.try_lock().is_err());
        drop(pass);
    }
    other.try_lock().unwrap();
}

#[test]
fn waiting_entry_does_not_block_runtime_shutdown() {
    let (_directory, path) = temp_path();
    let (one, two) = (Fence::open(&path).unwrap(), Fence::open(&path).unwrap());
    let pass = one.enter_blocking(&name("a"), &token(1)).unwrap();
    let (sender, receiver) = std::sync::mpsc::channel();
    let waiting = two.clone();
    thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let (a, newer) = (name("a"), token(2));
            let mut entry = pin!(waiting.enter(&a, &newer));
            // Until the entry has found the lock taken and its thread waits.
            while !fs::read_dir("/proc/self/task").unwrap().any(|task| {
                fs::read_to_string(task.unwrap().path().join("comm")).is_ok_and(|name| name == "leasehold-fence\n")
            }) {
                tokio::select! { _ = &mut entry => panic!("two passes are held"), () = tokio::task::yield_now() => {} }
            }
        });
        drop(runtime);
        sender.send(()).unwrap();
    });
    receiver.recv_timeout(std::time::Duration::from_secs(60)).expect("the runtime's shutdown is blocked by the entry");
    drop(pass);
    drop(two.enter_blocking(&name("a"), &token(3)).unwrap());
}

#[test]
fn handles_share_tokens_and_realms() {
    let (_directory, path) = temp_path();
    let (one, two) = (Fence::open(&path).unwrap(), Fence::open(&path).unwrap());
    one.raise(&name("a"), &token(5)).unwrap();
    assert_eq!(kind(two.enter_blocking(&name("a"), &token(4))), ErrorKind::Fenced);
    two.adopt(foreign(0).realm()).unwrap();
    assert_eq!(kind(one.enter_blocking(&name("a"), &token(6))), ErrorKind::Fenced);
}

#[test]
fn token_is_written_once_and_before_its_pass() {
    let (_directory, path) = temp_path();
    let fence = Fence::open(&path).unwrap();
    let pass = fence.enter_blocking(&name("a"), &token(5)).unwrap();
    let before = fs::read(&path).unwrap();
    assert_eq!(Fence::open(&path).unwrap().highest(&name("a")).unwrap(), Some(token(5)));
    drop(pass);
    drop(fence.enter_blocking(&name("a"), &token(5)).unwrap());
    assert_eq!(fs::read(&path).unwrap(), before);
}

#[test]
fn blocking_calls_in_a_task_outlast_its_cooperative_budget() {
    let (_directory, path) = temp_path();
    let (done, is_done) = std::sync::mpsc::channel();
    thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
        let task = runtime.spawn(async move {
            for fence in [Fence::in_memory(), Fence::open(&path).unwrap()] {
                for _ in 0..300 {
                    fence.raise(&name("a"), &token(1)).unwrap();
                    drop(fence.enter_blocking(&name("a"), &token(1)).unwrap());
                }
            }
        });
        done.send(runtime.block_on(task).is_ok())
    });
    assert_eq!(is_done.recv_timeout(std::time::Duration::from_secs(20)), Ok(true));
}
