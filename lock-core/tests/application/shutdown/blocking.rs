//! The blocking API shuts down like the async one.

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use lock_core::{ErrorKind, LossReason, MemoryStore, Space};

use crate::application::SECOND;

/// Longer than any test may take.
const HOUR: Duration = Duration::from_secs(3600);

#[test]
fn standby_ends_and_leader_finishes_its_step() {
    let store = MemoryStore::new();
    let here = lock_core::Locks::new(store.clone()).blocking();
    let there = lock_core::Locks::new(store).blocking();
    let (elect, elected) = mpsc::channel();
    thread::scope(|scope| {
        let leader = scope.spawn(|| {
            here.election("a").lead("me", |_| {
                elect.send(()).unwrap();
                assert!(here.shutting_down_within(HOUR).unwrap());
                here.lock("further").run(|_| "finished").unwrap()
            })
        });
        elected.recv().unwrap();
        let standby = scope.spawn(|| there.election("a").lead("me", |_| ()));
        while there.waiters_in(Space::Locks, "a").unwrap().is_empty() {
            thread::sleep(Duration::from_millis(1));
        }

        there.shutdown(HOUR).unwrap();
        assert_eq!(standby.join().unwrap().unwrap_err().kind(), ErrorKind::Closed);
        assert!(!here.shutting_down_within(Duration::ZERO).unwrap());

        here.shutdown(HOUR).unwrap();
        assert!(here.is_shutting_down());
        assert!(there.inspect("a").unwrap().is_empty());
        assert_eq!(leader.join().unwrap().unwrap(), "finished");
    });
}

#[test]
fn thread_is_told_to_stop_and_keeps_its_lock_until_it_returns() {
    let locks = lock_core::Locks::builder(MemoryStore::new()).call_timeout(SECOND / 10).build().blocking();
    let (start, started) = mpsc::channel();
    let (finish, finished) = mpsc::channel::<()>();
    let lock = locks.lock("a");
    let worker = thread::spawn(move || {
        lock.run(|guard| {
            start.send(()).unwrap();
            let interrupted = guard.sleep_blocking(HOUR);
            finished.recv().unwrap_err();
            interrupted
        })
    });
    started.recv().unwrap();
    locks.shutdown(Duration::ZERO).unwrap();
    assert_eq!(locks.inspect("a").unwrap().len(), 1);
    drop(finish);
    assert_eq!(worker.join().unwrap().unwrap(), Err(LossReason::ShutDown));
    assert!(locks.inspect("a").unwrap().is_empty());
}
