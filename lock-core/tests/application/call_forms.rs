//! The forms in which applications call `run` and `lead` compile, and their futures can be spawned.

use std::future::pending;
use std::io;
use std::num::ParseIntError;
use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use lock_core::testing::TestStore;
use lock_core::*;
use tokio::task::yield_now;

use crate::application::{SECOND, is_free, processes};

async fn work() -> u32 {
    yield_now().await;
    7
}

#[async_trait]
trait Service {
    async fn add(&mut self, label: &str) -> Result<usize>;
}

struct Counter {
    locks: FencedLocks,
    total: usize,
}

#[async_trait]
impl Service for Counter {
    async fn add(&mut self, label: &str) -> Result<usize> {
        let lock = self.locks.lock(label);
        lock.run(async |guard| {
            yield_now().await;
            self.total += label.len() + guard.name().as_str().len();
            self.total
        })
        .await
    }
}

async fn wrapper<G: Guard, T>(locks: &Locks<G>, work: impl AsyncFnOnce(&G) -> T) -> Result<T> {
    locks.lock("wrapper").run(work).await
}

#[tokio::test]
async fn run_is_send_in_traits_streams_and_generic_wrappers() {
    let (locks, _) = processes();
    let task = tokio::spawn(async move {
        let total = Counter { locks: locks.clone(), total: 0 }.add("ab").await?;
        let text = String::from("abc");
        let wrapped = wrapper(&locks, async |_| text.len()).await?;
        let locks = &locks;
        let each = |name: String| async move { locks.lock(name).run(async |_| work().await).await };
        let streamed: Vec<_> = futures_util::stream::iter(["a".to_owned()]).then(each).collect().await;
        let fence = Fence::in_memory();
        let nested = locks
            .lock("outer")
            .run(async |guard| {
                let write = fence.write_to_completion(guard.name(), guard.token(), std::future::ready(text.len()));
                guard.while_held(write).await
            })
            .await???;
        Result::<_>::Ok((total, wrapped, streamed[0].clone()?, nested))
    });
    assert_eq!(task.await.unwrap().unwrap(), (4, 3, 7, 3));
}

#[tokio::test]
async fn question_mark_in_the_work_compiles_with_a_return_type() {
    let lock = processes().0.lock("a");
    let number = lock.run(async |_| -> Result<u32, ParseIntError> { Ok("6".parse::<u32>()? + 1) }).await;
    assert_eq!(number.unwrap(), Ok(7));
    let number =
        lock.run::<_, io::Result<u32>, _>(async |guard| guard.check().map_err(Error::from).map(|()| Ok(7))?).await;
    assert_eq!(number.unwrap().unwrap(), 7);
}

#[tokio::test]
async fn run_owned_takes_plain_and_async_closures() {
    let lock = processes().0.lock("a");
    assert_eq!(lock.run_owned(|_| work()).await.unwrap(), 7);
    let first = lock.run_owned(|guard| async move { guard.token().number() }).await.unwrap();
    let second = lock.run_owned(async |guard| guard.token().number()).await.unwrap();
    assert!(first < second);
    let mut count = 0;
    lock.run_owned(async |_| count += work().await).await.unwrap();
    assert_eq!(count, 7);
}

/// Calls one form of `run` on a temporary lock, in `spawn`, `select!` and `map`. `$call` uses `$name`.
macro_rules! check_temporary_lock {
    ($expected:expr, |$name:ident| $call:expr) => {{
        let $name = "a";
        assert_eq!(tokio::spawn($call).await.unwrap().unwrap(), $expected);
        tokio::select! {
            ended = $call => assert_eq!(ended.unwrap(), $expected),
            () = pending() => unreachable!(),
        }
        for ended in join_all(["b", "c"].map(|$name| $call)).await {
            assert_eq!(ended.unwrap(), $expected);
        }
    }};
}

/// Checks the waiting and the skipping form of one primitive.
macro_rules! check_temporary_primitive {
    (|$name:ident| $primitive:expr, $run:ident, $or_skip:ident) => {
        check_temporary_lock!(7, |$name| $primitive.$run(async |_| work().await));
        check_temporary_lock!(MaybeRan::Ran(7), |$name| $primitive.$or_skip(async |_| work().await));
    };
}

#[tokio::test]
async fn run_does_not_borrow_its_lock() {
    let (locks, _) = processes();
    check_temporary_primitive!(|name| locks.lock(name), run, run_or_skip);
    check_temporary_primitive!(|name| locks.rw_lock(name), run_read, run_read_or_skip);
    check_temporary_primitive!(|name| locks.rw_lock(name), run_write, run_write_or_skip);
}

#[tokio::test]
async fn run_does_not_borrow_its_semaphore_or_set() {
    let (locks, _) = processes();
    check_temporary_primitive!(|name| locks.semaphore(name, 2), run, run_or_skip);
    check_temporary_lock!(7, |name| locks.semaphore(name, 2).run_many(2, async |_| work().await));
    check_temporary_primitive!(|name| locks.all([name]), run, run_or_skip);
    check_temporary_primitive!(|name| locks.any_of([name]), run, run_or_skip);
}

#[tokio::test]
async fn reentrant_run_does_not_borrow_its_lock() {
    let (locks, _) = processes();
    check_temporary_primitive!(|name| locks.lock(name).reentrant(), run, run_or_skip);
    check_temporary_primitive!(|name| locks.rw_lock(name).reentrant(), run_read, run_read_or_skip);
    check_temporary_primitive!(|name| locks.rw_lock(name).reentrant(), run_write, run_write_or_skip);
}

#[tokio::test]
async fn lead_does_not_borrow_its_election() {
    let (locks, _) = processes();
    check_temporary_lock!(7, |name| locks.election(name).lead("me", |_| work()));
    check_temporary_lock!(7, |name| locks.election(name).lead_with("me", async move |_| work().await));
}

#[tokio::test(start_paused = true)]
async fn spawned_run_keeps_its_lock_after_the_last_handle_is_dropped() {
    let (here, there) = processes();
    let task = tokio::spawn(here.lock("a").ttl(SECOND).run(async |guard| {
        tokio::time::sleep(10 * SECOND).await;
        guard.is_valid()
    }));
    drop(here);
    assert!(task.await.unwrap().unwrap());
    assert!(is_free(&there, "a").await);
}

#[tokio::test]
async fn owned_forms_fit_spawn_select_and_map() {
    let (locks, _) = processes();
    assert_eq!(tokio::spawn(locks.lock("a").run_owned(|_| work())).await.unwrap().unwrap(), 7);
    assert_eq!(tokio::spawn(locks.lock("a").run_to_completion(|_| work())).await.unwrap().unwrap(), 7);
    assert_eq!(tokio::spawn(locks.election("a").lead_owned("me", |_| work())).await.unwrap().unwrap(), 7);
    tokio::select! {
        ended = locks.lock("a").run_owned(|_| work()) => assert_eq!(ended.unwrap(), 7),
        _ = locks.election("b").lead_owned("me", |_| pending::<()>()) => unreachable!(),
    }
    let ended = join_all(["a", "b"].map(|name| locks.lock(name).run_owned(|_| work()))).await;
    assert_eq!(ended.into_iter().sum::<Result<u32>>().unwrap(), 14);
}

#[tokio::test]
async fn run_owned_releases_although_the_work_keeps_the_guard() {
    let (here, there) = processes();
    let kept = here.lock("a").run_owned(async |guard| guard).await.unwrap();
    assert!(!kept.is_valid() && is_free(&there, "a").await);
}

#[tokio::test]
async fn every_form_of_lead_can_be_spawned() {
    let (locks, _) = processes();
    let task = tokio::spawn(async move {
        let (election, app, address) = (locks.election("a"), Arc::new(1), String::from("me"));
        let borrowed = election.lead(&address, |_| async { *app + work().await }).await?;
        let asynchronous = election.lead("me", async |_| work().await).await?;
        let cloned = election
            .lead("me", |_leader| {
                let app = app.clone();
                async move { *app }
            })
            .await?;
        let mut terms = 0;
        let changed = election
            .lead_with(&address, async move |leader| {
                terms += work().await;
                leader.proclaim("busy").await.map(|()| terms)
            })
            .await??;
        Result::<_>::Ok([borrowed, asynchronous, cloned, changed])
    });
    assert_eq!(task.await.unwrap().unwrap(), [8, 7, 1, 7]);
}

#[tokio::test]
async fn shared_guards_convert_to_sequencers() {
    // The signature of the SQL stores' `FenceCondition::admit`.
    fn admit(holder: impl Into<Sequencer>) -> String {
        holder.into().name().as_str().to_owned()
    }
    let (locks, _) = processes();
    assert_eq!(locks.election("a").lead("me", async |leader| admit(&leader)).await.unwrap(), "a");
    assert_eq!(locks.lock("b").run_owned(async |guard| admit(&guard)).await.unwrap(), "b");
}

/// Checks the four forms of one primitive. `$rival` is an attempt that fails while the primitive is held.
macro_rules! check_forms {
    ($primitive:expr, $rival:expr, $run:ident, $or_skip:ident, $owned:ident, $to_completion:ident) => {{
        let (primitive, rival) = ($primitive, $rival);
        let is_excluded = move || {
            let attempt = rival();
            async move { attempt.await.unwrap().is_none() }
        };
        assert!(
            tokio::spawn(primitive.$owned({
                let check = is_excluded.clone();
                move |_| check()
            }))
            .await
            .unwrap()
            .unwrap()
        );
        assert!(
            tokio::spawn(primitive.$to_completion({
                let check = is_excluded.clone();
                move |_| check()
            }))
            .await
            .unwrap()
            .unwrap()
        );
        let task = tokio::spawn(async move {
            assert!(primitive.$run(async |_| is_excluded().await).await.unwrap());
            assert_eq!(primitive.$or_skip(async |_| is_excluded().await).await.unwrap().into_option(), Some(true));
            assert!(!is_excluded().await, "the primitive was released");
        });
        task.await.unwrap();
    }};
}

#[tokio::test(start_paused = true)]
async fn every_primitive_has_every_form_of_run() {
    let (here, there) = processes();
    let rival = |name| {
        let lock = there.lock(name);
        move || lock.try_acquire()
    };
    let permit = there.semaphore("s", 1);
    check_forms!(here.lock("a"), rival("a"), run, run_or_skip, run_owned, run_to_completion);
    check_forms!(here.all(["b", "c"]).wait(SECOND), rival("c"), run, run_or_skip, run_owned, run_to_completion);
    check_forms!(here.any_of(["d"]).ttl(SECOND), rival("d"), run, run_or_skip, run_owned, run_to_completion);
    check_forms!(here.semaphore("s", 1), move || permit.try_acquire(), run, run_or_skip, run_owned, run_to_completion);
    check_forms!(here.rw_lock("e"), rival("e"), run_read, run_read_or_skip, run_read_owned, run_read_to_completion);
    check_forms!(here.rw_lock("f"), rival("f"), run_write, run_write_or_skip, run_write_owned, run_write_to_completion);
}

#[tokio::test(start_paused = true)]
async fn held_locks_skip_the_work_or_end_the_wait() {
    let (here, there) = processes();
    let _held = there.lock("a").acquire().await.unwrap();
    let skipped = here.all(["a", "b"]).run_or_skip(async |_| Err::<(), _>("it ran")).await.unwrap();
    assert_eq!(skipped.transpose(), Ok(None));
    let failed = here.lock("b").run_or_skip(async |_| Err::<(), _>("it ran")).await.unwrap();
    assert_eq!(failed.transpose(), Err("it ran"));
    assert_eq!(here.all(["a", "b"]).wait(SECOND).acquire().await.unwrap_err().kind(), ErrorKind::Contended);
    assert_eq!(here.any_of(["a"]).wait(SECOND).acquire().await.unwrap_err().kind(), ErrorKind::Contended);
}

#[cfg(feature = "blocking")]
#[test]
fn every_blocking_primitive_has_run() {
    let locks = Locks::new(MemoryStore::new()).blocking();
    let is_held = |name| locks.lock(name).run_or_skip(|_| ()).unwrap().into_option().is_none();
    assert!(locks.all(["a", "b"]).wait(SECOND).run(|_| is_held("a") && is_held("b")).unwrap());
    assert!(locks.any_of(["a"]).ttl(SECOND).run(|_| is_held("a")).unwrap());
    assert!(locks.rw_lock("a").run_read(|_| is_held("a")).unwrap());
    assert!(locks.rw_lock("a").run_write(|_| is_held("a")).unwrap());
    let semaphore = locks.semaphore("a", 1);
    assert_eq!(semaphore.run(|_| semaphore.run_or_skip(|_| ()).unwrap().into_option()).unwrap(), None);
    assert!(!is_held("a") && !is_held("b"));
}

#[tokio::test]
async fn test_store_serves_code_that_takes_unfenced_locks() {
    async fn application(locks: &Locks) -> Result<u32> {
        locks.lock("a").run(async |_| work().await).await
    }
    assert_eq!(application(&TestStore::new().locks().unfenced()).await.unwrap(), 7);
}
