//! Tests of batching.

mod runtimes;

use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};

use tokio::runtime::{Builder, Runtime};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::*;

/// Replies with the operation itself, one call for each permit.
struct Echo {
    batcher: Batcher<u32, u32>,
    permits: Semaphore,
    batches: Mutex<Vec<Vec<u32>>>,
    in_flight: AtomicUsize,
    most_in_flight: AtomicUsize,
}

/// The executor panics at this operation.
const PANIC: u32 = u32::MAX;
/// The executor gives no reply to this operation.
const NO_REPLY: u32 = u32::MAX - 1;
const MANY: usize = 1_000_000;

impl BatchExecutor for Echo {
    type Op = u32;
    type Reply = u32;

    fn batcher(&self) -> &Batcher<u32, u32> {
        &self.batcher
    }

    async fn execute(self: Arc<Self>, batch: Vec<PendingOp<u32, u32>>) {
        locked(&self.batches).push(batch.iter().map(|pending| pending.op).collect());
        self.most_in_flight.fetch_max(self.in_flight.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
        self.permits.acquire().await.expect("it is open").forget();
        self.in_flight.fetch_sub(1, Ordering::SeqCst);
        for pending in batch {
            match pending.op {
                PANIC => panic!("BUG: on purpose"),
                NO_REPLY => {}
                op => pending.reply.send(Ok(op)),
            }
        }
    }
}

impl Echo {
    fn new(permits: usize, batcher: Batcher<u32, u32>) -> Arc<Echo> {
        Arc::new(Echo {
            batcher,
            permits: Semaphore::new(permits),
            batches: Mutex::default(),
            in_flight: AtomicUsize::new(0),
            most_in_flight: AtomicUsize::new(0),
        })
    }

    fn run(self: &Arc<Self>, op: u32) -> impl Future<Output = Result<u32>> + Send + 'static {
        let echo = self.clone();
        async move { Batcher::run(&echo, op, Priority::Normal).await }
    }

    fn run_urgent(self: &Arc<Self>, op: u32) -> impl Future<Output = Result<u32>> + Send + 'static {
        let echo = self.clone();
        async move { Batcher::run(&echo, op, Priority::Urgent).await }
    }

    async fn submit(self: &Arc<Self>, op: u32) -> Result<Submission<Echo>> {
        Batcher::submit(self, || op).await
    }

    /// A caller that sends by itself.
    async fn alone(self: &Arc<Self>) -> Permit<Echo> {
        match self.submit(0).await.expect("no error") {
            Submission::Alone(permit) => permit,
            Submission::Batched(_) => panic!("it was sent with others"),
        }
    }

    fn batches(&self) -> Vec<Vec<u32>> {
        locked(&self.batches).clone()
    }
}

/// One call in flight, and at most a hundred operations in it.
fn one_by_one() -> Batcher<u32, u32> {
    Batcher::new("echo", 100)
}

/// Two calls in flight before operations wait, and up to eight if they do not end.
fn two_to_eight() -> Batcher<u32, u32> {
    Batcher::new("echo", 100).with_in_flight(2, 8)
}

/// Starts a future: polls it once, and expects that it waits.
fn start<F: Future>(future: F) -> Pin<Box<F>> {
    let mut future = Box::pin(future);
    assert!(poll(&mut future).is_pending());
    future
}

fn poll<F: Future>(future: &mut Pin<Box<F>>) -> Poll<F::Output> {
    future.as_mut().poll(&mut Context::from_waker(Waker::noop()))
}

/// Starts one operation for each of these numbers.
fn start_all(echo: &Arc<Echo>, ops: std::ops::Range<u32>) -> Vec<Pin<Box<impl Future<Output = Result<u32>>>>> {
    ops.map(|op| start(echo.run(op))).collect()
}

async fn answers(started: impl IntoIterator<Item = impl Future<Output = Result<u32>>>) -> Vec<u32> {
    let mut answers = Vec::new();
    for one in started {
        answers.push(one.await.expect("an answer"));
    }
    answers
}

/// Lets the tasks run until they wait.
async fn settle() {
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
}

fn effect(error: &Error) -> Effect {
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    if error.may_have_taken_effect() { Effect::Unknown } else { Effect::None }
}

#[tokio::test(start_paused = true)]
async fn lone_caller_sends_directly_without_a_task() {
    let echo = Echo::new(MANY, two_to_eight());
    let tasks = tokio::runtime::Handle::current().metrics().num_alive_tasks();
    for _ in 0..10 {
        let both = (echo.alone().await, echo.alone().await);
        assert_eq!(tokio::runtime::Handle::current().metrics().num_alive_tasks(), tasks);
        drop(both);
    }
    assert!(echo.batches().is_empty());
}

#[tokio::test(start_paused = true)]
async fn concurrent_operations_are_batched_in_order() {
    let echo = Echo::new(MANY, two_to_eight());
    let (first, second) = (echo.alone().await, echo.alone().await);
    let waiting: Vec<_> = (1..20).map(|op| start(echo.submit(op))).collect();
    drop(first);
    for (one, expected) in waiting.into_iter().zip(1..) {
        assert!(matches!(one.await.expect("an answer"), Submission::Batched(op) if op == expected));
    }
    assert_eq!(echo.batches(), [(1..20).collect::<Vec<_>>()]);
    drop(second);
    assert!(matches!(echo.submit(0).await.expect("no error"), Submission::Alone(_)), "no call is in flight any more");
}

#[tokio::test(start_paused = true)]
async fn a_full_batch_does_not_wait_for_a_call_to_end() {
    let echo = Echo::new(0, two_to_eight());
    let permits = (echo.alone().await, echo.alone().await);
    let full: Vec<_> = (0..250).map(|op| start(echo.submit(op))).collect();
    settle().await;
    assert_eq!(echo.batches(), [(0..100).collect::<Vec<_>>(), (100..200).collect()], "no time has passed");
    let crowd: Vec<_> = (250..5_000).map(|op| start(echo.submit(op))).collect();
    settle().await;
    assert_eq!(echo.batches().len(), 6, "with the two callers that is the limit");
    echo.permits.add_permits(MANY);
    for one in full.into_iter().chain(crowd) {
        one.await.expect("an answer");
    }
    drop(permits);
}

#[tokio::test(start_paused = true)]
async fn extra_calls_end_when_the_load_drops() {
    let echo = Echo::new(0, two_to_eight());
    let crowd = start_all(&echo, 0..1_000);
    settle().await;
    assert_eq!(echo.in_flight.load(Ordering::SeqCst), 8);
    let rest = start_all(&echo, 1_000..1_020);
    // Each call that ends takes a full batch, as long as there is one.
    echo.permits.add_permits(8);
    settle().await;
    let in_flight = echo.in_flight.load(Ordering::SeqCst);
    assert!((2..=3).contains(&in_flight), "{in_flight} calls for a few operations");
    echo.permits.add_permits(MANY);
    assert_eq!(answers(crowd.into_iter().chain(rest)).await, (0..1_020).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn operations_during_a_call_join_the_next_batch() {
    let echo = Echo::new(0, one_by_one());
    let first = start(echo.run(0));
    settle().await;
    let others = start_all(&echo, 1..100);
    echo.permits.add_permits(2);
    assert_eq!(first.await.expect("an answer"), 0);
    assert_eq!(answers(others).await, (1..100).collect::<Vec<_>>());
    assert_eq!(echo.batches().len(), 2);
    echo.permits.add_permits(3);
    assert_eq!(answers(start_all(&echo, 0..250)).await, (0..250).collect::<Vec<_>>());
    assert_eq!(echo.batches().len(), 5, "not more than a hundred together");
}

#[tokio::test]
async fn batch_is_split_on_duplicate_keys() {
    let runtime = tokio::runtime::Handle::current();
    let (batch, _replies): (Vec<_>, Vec<_>) =
        [11, 21, 12, 0, 13, 22, 0].map(|op| PendingOp::<u32, u32>::new(op, &runtime)).into_iter().unzip();
    let parts = PendingOp::split_by_key(batch, |op| Some(op / 10).filter(|key| *key > 0));
    let parts: Vec<Vec<_>> = parts.iter().map(|part| part.iter().map(|pending| pending.op).collect()).collect();
    assert_eq!(parts, [vec![11, 21, 0, 0], vec![12, 22], vec![13]]);
}

#[tokio::test(start_paused = true)]
async fn calls_to_a_hung_server_are_bounded() {
    let echo = Echo::new(0, two_to_eight());
    let crowd = start_all(&echo, 0..5_000);
    sleep(Duration::from_secs(60)).await;
    assert_eq!(echo.in_flight.load(Ordering::SeqCst), 8);
    echo.permits.add_permits(MANY);
    assert_eq!(answers(crowd).await, (0..5_000).collect::<Vec<_>>());
    assert_eq!(echo.most_in_flight.load(Ordering::SeqCst), 8);
    assert!(echo.batches().iter().all(|batch| batch.len() <= 100));
    let sent: Vec<_> = echo.batches().concat();
    assert_eq!(sent, (0..5_000).collect::<Vec<_>>(), "in the order in which they came, and each once");
}

#[tokio::test(start_paused = true)]
async fn unpolled_callers_delay_others_two_intervals_at_most() {
    for (batcher, target) in [(one_by_one(), 1), (two_to_eight(), 2)] {
        let echo = Echo::new(MANY, batcher);
        let mut unpolled = Vec::new();
        for _ in 0..target {
            unpolled.push(echo.alone().await);
        }
        for op in 1..10 {
            // The timers round up.
            let limit = 2 * FLUSH_INTERVAL + Duration::from_millis(5);
            let reply = timeout(limit, start(echo.submit(op))).await.expect("in time").expect("an answer");
            assert!(matches!(reply, Submission::Batched(reply) if reply == op));
        }
        drop(unpolled);
        assert_eq!(locked(&echo.batcher.state).in_flight, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn unpolled_operation_blocks_no_other() {
    let echo = Echo::new(MANY, one_by_one());
    let first = start(echo.run(0));
    assert_eq!(echo.run(1).await.expect("an answer"), 1);
    assert_eq!(first.await.expect("it is kept"), 0);
}

#[tokio::test(start_paused = true)]
async fn urgent_operation_overtakes_hung_calls_and_waiters() {
    let echo = Echo::new(0, one_by_one());
    let first = start(echo.run(0));
    settle().await;
    let crowd = start_all(&echo, 1..1_000);
    let urgent = start(echo.run_urgent(7_000));
    settle().await;
    assert_eq!(echo.batches(), [vec![0], vec![7_000]]);
    // Urgent ones have one call for themselves, and those that come meanwhile share the next.
    let more: Vec<_> = (7_001..7_010).map(|op| start(echo.run_urgent(op))).collect();
    settle().await;
    assert_eq!(echo.in_flight.load(Ordering::SeqCst), 2);
    // The normal lane also takes urgent operations first.
    echo.permits.add_permits(1);
    assert_eq!(first.await.expect("an answer"), 0);
    settle().await;
    let expected: Vec<_> = (7_001..7_010).chain(1..92).collect();
    assert_eq!(echo.batches()[2..], [expected]);
    echo.permits.add_permits(MANY);
    assert_eq!(urgent.await.expect("an answer"), 7_000);
    assert_eq!(answers(more).await, (7_001..7_010).collect::<Vec<_>>());
    assert_eq!(answers(crowd).await, (1..1_000).collect::<Vec<_>>());
    assert_eq!(echo.most_in_flight.load(Ordering::SeqCst), 2);
}

#[tokio::test(start_paused = true)]
async fn operation_cancelled_before_sending_is_skipped() {
    let echo = Echo::new(0, one_by_one());
    let first = start(echo.run(0));
    settle().await;
    let (gone, next) = (start_all(&echo, 1..500), start(echo.run(500)));
    drop(gone);
    echo.permits.add_permits(MANY);
    assert_eq!(answers([first, next]).await, [0, 500]);
    assert_eq!(echo.batches(), [[0], [500]]);
}

#[tokio::test(start_paused = true)]
async fn fully_cancelled_queue_ends_the_call() {
    let echo = Echo::new(MANY, two_to_eight());
    let permits = (echo.alone().await, echo.alone().await);
    drop((1..10).map(|op| start(echo.submit(op))).collect::<Vec<_>>());
    drop(permits);
    settle().await;
    assert!(echo.batches().is_empty());
    drop((echo.alone().await, echo.alone().await));
}

#[tokio::test(start_paused = true)]
async fn operation_cancelled_after_sending_completes() {
    let echo = Echo::new(0, one_by_one());
    let first = start(echo.run(0));
    settle().await;
    let (gone, kept) = (start(echo.run(1)), start(echo.run(2)));
    echo.permits.add_permits(1);
    assert_eq!(first.await.expect("an answer"), 0);
    settle().await;
    assert_eq!(echo.batches()[1..], [[1, 2]]);
    drop(gone);
    echo.permits.add_permits(1);
    assert_eq!(kept.await.expect("an answer"), 2);
}

#[tokio::test(start_paused = true)]
async fn hung_call_does_not_block_cancellation() {
    let echo = Echo::new(0, one_by_one());
    let (first, second) = (start(echo.run(0)), start(echo.run(1)));
    assert!(timeout(Duration::from_secs(60), first).await.is_err());
    assert!(timeout(Duration::from_secs(60), second).await.is_err());
    echo.permits.add_permits(MANY);
    assert_eq!(echo.run(2).await.expect("an answer"), 2);
    assert_eq!(echo.batches(), [vec![0, 1], vec![2]]);
}

#[tokio::test(start_paused = true)]
async fn executor_panic_fails_only_its_batch() {
    let echo = Echo::new(0, one_by_one());
    let first = start(echo.run(PANIC));
    settle().await;
    let others = start_all(&echo, 1..3);
    echo.permits.add_permits(MANY);
    assert_eq!(effect(&first.await.expect_err("it panicked")), Effect::Unknown);
    assert_eq!(answers(others).await, [1, 2]);
    assert_eq!(echo.run(3).await.expect("an answer"), 3);
}

#[tokio::test(start_paused = true)]
async fn unanswered_operation_fails() {
    let echo = Echo::new(MANY, one_by_one());
    let (without, with) = tokio::join!(echo.run(NO_REPLY), echo.run(1));
    assert_eq!(effect(&without.expect_err("no reply")), Effect::Unknown);
    assert_eq!(with.expect("an answer"), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn operation_racing_with_task_exit_is_answered() {
    for (batcher, priority) in
        [(one_by_one(), Priority::Normal), (two_to_eight(), Priority::Normal), (one_by_one(), Priority::Urgent)]
    {
        let echo = Echo::new(MANY, batcher);
        let run = |number: u32| {
            let echo = echo.clone();
            tokio::spawn(async move {
                for _ in 0..20_000 {
                    let answer = Batcher::run(&echo, number, priority).await;
                    assert_eq!(answer.expect("an answer"), number);
                }
            })
        };
        let all: Vec<_> = (0..3).map(run).collect();
        for one in all {
            one.await.expect("each is answered");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn replies_reach_their_callers_under_churn() {
    let echo = Echo::new(MANY, two_to_eight());
    let run = |number: u32| {
        let echo = echo.clone();
        tokio::spawn(async move {
            for round in 0..500 {
                let op = number * 1_000 + round;
                if round % 3 == 0 {
                    drop(timeout(Duration::ZERO, echo.submit(op)).await);
                }
                match echo.submit(op).await.expect("an answer") {
                    Submission::Alone(permit) => {
                        tokio::task::yield_now().await;
                        drop(permit);
                    }
                    Submission::Batched(answer) => assert_eq!(answer, op),
                }
            }
        })
    };
    let all: Vec<_> = (0..32).map(run).collect();
    for one in all {
        one.await.expect("each is answered");
    }
    assert!(echo.most_in_flight.load(Ordering::SeqCst) <= 8);
    let ended = async {
        while locked(&echo.batcher.state).in_flight > 0 {
            tokio::task::yield_now().await;
        }
    };
    timeout(Duration::from_secs(60), ended).await.expect("no call is in flight any more");
}
