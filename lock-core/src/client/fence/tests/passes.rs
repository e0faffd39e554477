//! Who may enter beside or after a reader or a writer.

use super::*;

fn is_blocked(fence: &Fence, token: &FencingToken) -> bool {
    fence.try_enter_blocking(&name("a"), token).unwrap().is_none()
}

#[test]
fn writer_must_reach_every_token_and_reader_only_those_of_writers() {
    on_both(|fence| {
        for admitted in [token(3), reader(7), reader(5)] {
            fence.raise(&name("a"), &admitted).unwrap();
        }
        for stale in [token(3), token(6), reader(2)] {
            assert_eq!(kind(fence.raise(&name("a"), &stale)), ErrorKind::Fenced, "{stale}");
            assert_eq!(kind(fence.try_enter_blocking(&name("a"), &stale)), ErrorKind::Fenced, "{stale}");
        }
        fence.raise(&name("a"), &token(8)).unwrap();
        assert_eq!(kind(fence.raise(&name("a"), &reader(7))), ErrorKind::Fenced);
    });
}

#[test]
fn only_readers_hold_passes_together() {
    on_both(|fence| {
        let pass = fence.enter_blocking(&name("a"), &reader(1)).unwrap();
        assert!(!is_blocked(&fence, &reader(2)));
        assert!(is_blocked(&fence, &token(3)));
        drop(pass);
        let _pass = fence.enter_blocking(&name("a"), &token(3)).unwrap();
        assert!(is_blocked(&fence, &reader(4)));
    });
}

#[tokio::test]
async fn pass_keeps_its_gate_while_unused_gates_are_removed() {
    let fence = Fence::in_memory();
    let _pass = fence.enter(&name("a"), &token(1)).await.unwrap();
    for at in 0..200 {
        drop(fence.enter(&name(&format!("n{at}")), &token(1)).await.unwrap());
    }
    // An exhausted task budget would also look like a closed gate.
    tokio::task::yield_now().await;
    assert!(is_blocked(&fence, &token(2)));
}

#[tokio::test]
async fn every_kind_of_pass_locks_the_file() {
    let (_directory, path) = temp_path();
    let fence = Fence::open(&path).unwrap();
    let assert_locked = |_pass: Pass| assert!(File::open(&path).unwrap().try_lock_shared().is_err());
    assert_locked(fence.enter(&name("a"), &token(1)).await.unwrap());
    assert_locked(fence.enter_blocking(&name("a"), &token(1)).unwrap());
    assert_locked(fence.try_enter_blocking(&name("a"), &token(1)).unwrap().unwrap());
}
