//! Readers and writers.

use lock_core::*;
use tokio::time::sleep;

use super::NAME;
use crate::application::{SECOND, processes};

#[tokio::test(start_paused = true)]
async fn reader_reenters_while_a_writer_is_queued() {
    let (locks, other) = processes();
    let lock = locks.rw_lock(NAME).reentrant();
    let work = async |outer: &FencedReadGuard| {
        tokio::spawn(other.rw_lock(NAME).write());
        sleep(SECOND).await;
        assert!(locks.rw_lock(NAME).try_read().await.unwrap().is_none());
        assert_eq!(lock.run_read_or_skip(async |inner| inner.holder()).await.unwrap(), MaybeRan::Ran(outer.holder()));
    };
    lock.run_read(work).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn reader_reenters_while_a_writer_waits_for_its_turn() {
    let (locks, _) = processes();
    let lock = locks.rw_lock(NAME).reentrant();
    let reader = lock.run_read(async |_| {
        sleep(SECOND).await;
        lock.run_read_or_skip(async |_| {}).await.unwrap()
    });
    let writer = lock.run_write(async |_| {});
    let (inner, ()) = locks.lock(NAME).run(async |_| tokio::try_join!(reader, writer)).await.unwrap().unwrap();
    assert_eq!(inner, MaybeRan::Ran(()));
}

#[tokio::test(start_paused = true)]
async fn innermost_reader_cannot_write() {
    let (locks, _) = processes();
    let lock = locks.rw_lock(NAME).reentrant();
    let is_refused = async |_: &FencedReadGuard| {
        let errors = [
            lock.run_write(async |_| {}).await.unwrap_err(),
            lock.run_write_or_skip(async |_| {}).await.unwrap_err(),
            locks.lock(NAME).reentrant().run(async |_| {}).await.unwrap_err(),
        ];
        for error in errors {
            assert_eq!(error.kind(), ErrorKind::InvalidConfig);
            assert!(error.to_string().contains("the enclosing work holds it as a reader"), "{error}");
        }
    };
    lock.run_read(&is_refused).await.unwrap();
    let writer = async |_: &FencedGuard| {
        lock.run_read(&is_refused).await.unwrap();
        lock.run_write(async |_| {}).await.unwrap();
    };
    lock.run_write(writer).await.unwrap();
}
