//! The blocking form of every primitive.

use std::thread;

use lock_core::blocking::Cancellation;
use lock_core::{BreakMode, ErrorKind, Space};

use crate::blocking::{RENEWED_TTL, TTL, locks};

#[test]
fn readers_share_and_writers_exclude() {
    let locks = locks();
    let accounts = locks.rw_lock("accounts").ttl(60 * TTL);
    let (one, other) = (accounts.read().unwrap(), accounts.try_read().unwrap().unwrap());
    assert!(accounts.try_write().unwrap().is_none());
    let one = one.try_upgrade().unwrap().expect_err("there is another reader");
    other.release().unwrap();
    let writer = one.try_upgrade().unwrap().expect("it is the only reader");
    assert!(accounts.try_read().unwrap().is_none());
    let reader = writer.downgrade().unwrap();
    reader.renew().unwrap();
    reader.release().unwrap();
    accounts.write().unwrap().release().unwrap();
}

#[test]
fn semaphores_and_lock_sets_work() {
    let locks = locks();
    let render = locks.semaphore("render", 2);
    let permits = [render.acquire().unwrap(), render.acquire().unwrap()];
    assert!(render.try_acquire().unwrap().is_none());
    assert_eq!(locks.inspect_in(Space::Permits, "render").unwrap().len(), 2);
    drop(permits);

    let both = locks.all(["b", "a"]).each(|lock| lock.ttl(60 * TTL));
    let held = both.acquire().unwrap();
    assert!(both.try_acquire().unwrap().is_none());
    assert_eq!(locks.list(None, 9).unwrap().len(), 2);
    assert_eq!(held.while_held(|held| held.guards().len()), Ok(2));
    let free = locks.any_of(["a", "b", "c"]).acquire().unwrap();
    assert_eq!(free.name().as_str(), "c");
    held.release().unwrap();
}

#[test]
fn observed_leader_reruns_its_work_after_a_loss() {
    let locks = locks();
    let election = locks.election("scheduler").ttl(RENEWED_TTL);
    let mut leaders = election.observe().unwrap();
    assert_eq!(leaders.next(), Some(None), "nobody leads yet");
    let mut terms = 0;
    let done = election.lead("10.0.0.7", |leader| {
        terms += 1;
        let seen = thread::scope(|scope| scope.spawn(|| leaders.find_map(|by| by?.value)).join().unwrap());
        assert_eq!(seen.as_deref(), Some(&b"10.0.0.7"[..]));
        if terms == 1 {
            let seen = election.leader().unwrap().unwrap();
            locks.break_lock("scheduler", &seen, lock_core::BreakMode::Now).unwrap();
            assert_eq!(leader.proclaim("still me?").unwrap_err().kind(), ErrorKind::Lost);
            leader.sleep_blocking(60 * TTL).unwrap_err();
        }
        terms
    });
    assert_eq!(done.unwrap(), 2);
}

#[test]
fn repeating_leader_outlasts_an_error_until_it_is_cancelled() {
    let stop = Cancellation::new();
    let mut terms = 0;
    let repeated = locks().election("a").cancelled_by(&stop).repeat("me", |_| {
        terms += 1;
        if terms == 2 {
            stop.cancel();
        }
        Err("the database is down")
    });
    repeated.unwrap();
    assert_eq!(terms, 2);
}

#[test]
fn leader_reports_a_loss_that_only_its_resignation_shows() {
    let locks = locks();
    let ended = locks.election("a").ttl(60 * TTL).lead("me", |_| {
        let seen = locks.inspect("a").unwrap().remove(0);
        locks.break_lock("a", &seen, BreakMode::Now).unwrap();
    });
    let error = ended.unwrap_err();
    assert_eq!((error.kind(), error.work_finished()), (ErrorKind::Lost, true));
}
