//! Wrapping work adds a constant to the size of its future, so nested calls do not overflow the stack.

use std::hint::black_box;

use lock_core::*;

use crate::application::processes;

const SMALL: usize = 16 << 10;
const LARGE: usize = 64 << 10;

async fn work<const N: usize>() {
    let buffer = [0u8; N];
    tokio::task::yield_now().await;
    black_box(&buffer);
}

/// The size of each wrapper around work with a buffer of `N` bytes.
async fn sizes<const N: usize>() -> Vec<(&'static str, usize)> {
    let (locks, _) = processes();
    let (lock, election, fence) = (locks.lock("a"), locks.election("e"), Fence::in_memory());
    let (guard, several) = (lock.acquire().await.unwrap(), locks.all(["b", "c"]).acquire().await.unwrap());
    let (name, token, captured) = (guard.name(), guard.token(), [0u8; N]);
    macro_rules! measure {
        ($($future:expr,)*) => { vec![$((stringify!($future), size_of_val(&$future))),*] };
    }
    measure![
        lock.run(async |_| work::<N>().await),
        lock.run(async move |_| black_box(captured).len()),
        lock.run_or_skip(async |_| work::<N>().await),
        lock.reentrant().run(async |_| work::<N>().await),
        lock.reentrant().run_or_skip(async |_| work::<N>().await),
        lock.run_owned(|_| work::<N>()),
        lock.run_to_completion(|_| work::<N>()),
        locks.semaphore("s", 1).run(async |_| work::<N>().await),
        locks.rw_lock("a").run_read(async |_| work::<N>().await),
        locks.all(["a"]).run(async |_| work::<N>().await),
        locks.any_of(["a"]).run(async |_| work::<N>().await),
        election.lead("me", |_| work::<N>()),
        election.lead_owned("me", |_| work::<N>()),
        election.repeat("me", async |_| {
            work::<N>().await;
            Ok::<_, Error>(())
        }),
        election.lead_with("me", async |_| work::<N>().await),
        guard.while_held(work::<N>()),
        several.while_held(work::<N>()),
        fence.write_to_completion(name, token, work::<N>()),
        fence.write_blocking(name, token, move || black_box(captured).len()),
    ]
}

#[tokio::test]
async fn wrappers_store_the_work_at_most_once() {
    for ((call, small), (_, large)) in sizes::<SMALL>().await.into_iter().zip(sizes::<LARGE>().await) {
        assert!(large - small <= LARGE - SMALL, "{call} grew from {small} to {large} bytes");
        assert!(small < SMALL + 4096, "{call} has {small} bytes");
    }
}

#[test]
fn nested_calls_fit_the_stack_of_a_worker_thread() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let (locks, _) = processes();
    let task = runtime.spawn(async move {
        let account = async || locks.lock("account").run(async |_| work::<LARGE>().await).await;
        let batch = async || locks.semaphore("batch", 1).run(async |_| account().await).await;
        locks.election("scheduler").lead("me", |_| batch()).await
    });
    runtime.block_on(task).unwrap().unwrap().unwrap().unwrap();
}
