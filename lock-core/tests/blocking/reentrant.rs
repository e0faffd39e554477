//! Reentrant calls, whose identity is the thread.

use std::convert::Infallible;
use std::time::Duration;

use lock_core::blocking::{LockGuard, Locks};
use lock_core::{ErrorKind, LossReason, MaybeRan};

use super::{TTL, WAIT_TIMEOUT, locks};

fn enters(locks: &Locks) -> bool {
    locks.lock("a").reentrant().run_or_skip(|_| {}).unwrap() == MaybeRan::Ran(())
}

#[test]
fn every_form_of_work_can_be_reentered() {
    let locks = locks();
    assert!(locks.lock("a").run(|_| enters(&locks)).unwrap());
    assert!(locks.lock("a").reentrant().run(|_| enters(&locks)).unwrap());
    assert!(locks.all(["a", "b"]).run(|_| enters(&locks)).unwrap());
    assert!(locks.election("a").lead("me", |_| enters(&locks)).unwrap());
    let ran = locks.lock("a").once_for("today").run_once(|_| Ok::<_, Infallible>(enters(&locks)));
    assert_eq!(ran.unwrap(), MaybeRan::Ran(Ok(true)));
}

#[test]
fn only_work_on_the_same_thread_is_reentered() {
    let locks = locks();
    let lock = locks.lock("a").reentrant();
    let work = |outer: &LockGuard| {
        assert_eq!(lock.run(|inner| inner.holder()).unwrap(), outer.holder());
        assert!(!std::thread::scope(|scope| scope.spawn(|| enters(&locks)).join().unwrap()));
    };
    lock.run(work).unwrap();
    let guard = locks.lock("a").acquire().unwrap();
    assert!(!guard.while_held(|_| enters(&locks)).unwrap());
}

#[test]
fn innermost_reader_cannot_write() {
    let lock = locks().rw_lock("a").reentrant();
    let refused = lock.run_write(|_| lock.run_read(|_| lock.run_write(|_| {}))).unwrap().unwrap();
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::InvalidConfig);
}

#[test]
fn lease_is_checked_before_and_after_the_inner_work() {
    let locks = locks();
    let inner = locks.lock("a").reentrant();
    let work = |_: &LockGuard| {
        let after = inner.run(|guard| guard.sleep_blocking(WAIT_TIMEOUT)).unwrap_err();
        assert!(after.kind() == ErrorKind::Lost && after.work_finished(), "{after}");
        let before = inner.run(|_| panic!("the work began after the loss")).unwrap_err();
        assert_eq!(before.kind(), ErrorKind::Lost);
    };
    assert!(locks.lock("a").at_most(TTL).run(work).unwrap_err().work_finished());
}

#[test]
fn running_reentry_outlasts_a_shutdown_and_a_new_one_fails() {
    let locks = locks();
    let lock = locks.lock("a").ttl(Duration::from_secs(60)).reentrant();
    std::thread::scope(|scope| {
        let work = |_: &LockGuard| {
            let running = lock.run(|guard| {
                scope.spawn(|| locks.shutdown(Duration::ZERO));
                guard.sleep_blocking(WAIT_TIMEOUT)
            });
            assert_eq!(running.unwrap(), Err(LossReason::ShutDown));
            assert_eq!(lock.run(|_| {}).unwrap_err().loss(), Some(LossReason::ShutDown));
        };
        lock.run(work).unwrap();
    });
}

#[test]
fn maximum_hold_of_a_reentry_ends_its_guard_and_a_missing_protection_is_refused() {
    let lock = locks().lock("a").ttl(Duration::from_secs(60));
    let work = |outer: &LockGuard| {
        let limited = lock.clone().at_most(TTL).reentrant();
        let error = limited.run(|guard| assert_eq!(guard.sleep_blocking(WAIT_TIMEOUT), Err(LossReason::Expired)));
        assert_eq!(error.unwrap_err().loss(), Some(LossReason::Expired));
        outer.check().unwrap();

        let refused = lock.clone().detect_abandonment().reentrant().run(|_| panic!("the work began"));
        assert_eq!(refused.unwrap_err().kind(), ErrorKind::InvalidConfig);
    };
    lock.run(work).unwrap();
}
