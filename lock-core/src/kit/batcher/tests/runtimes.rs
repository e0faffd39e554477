//! Runtimes that end while operations wait or are in flight.

use super::*;

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().expect("a runtime")
}

fn inside<T>(runtime: &Runtime, work: impl FnOnce() -> T) -> T {
    let _inside = runtime.enter();
    work()
}

#[test]
fn shutdown_after_sending_has_unknown_effect() {
    let (runtime, echo) = (runtime(), Echo::new(0, one_by_one()));
    let (mut sent, mut waiting) = runtime.block_on(async {
        let sent = start(echo.run(0));
        settle().await;
        (sent, start(echo.run(1)))
    });
    drop(runtime);
    let Poll::Ready(answer) = poll(&mut sent) else {
        panic!("the operation is still pending after its runtime shut down")
    };
    let error = answer.expect_err("the runtime has shut down");
    assert!(error.is_retryable() && error.may_have_taken_effect());
    let Poll::Ready(answer) = poll(&mut waiting) else {
        panic!("the operation is still pending after its runtime shut down")
    };
    assert_eq!(effect(&answer.expect_err("the runtime has shut down")), Effect::None);
}

#[test]
fn shutdown_before_sending_has_no_effect() {
    for batcher in [one_by_one(), two_to_eight()] {
        let (runtime, echo) = (runtime(), Echo::new(MANY, batcher));
        let started = runtime.block_on(async { start_all(&echo, 0..10) });
        drop(runtime);
        for mut one in started {
            let Poll::Ready(answer) = poll(&mut one) else {
                panic!("the operation is still pending after its runtime shut down")
            };
            assert_eq!(effect(&answer.expect_err("the runtime has shut down")), Effect::None);
        }
        assert!(echo.batches().is_empty());
        // It serves the next runtime.
        assert_eq!(self::runtime().block_on(echo.run(1)).expect("an answer"), 1);
    }
}

#[test]
fn shutdown_does_not_affect_other_runtimes() {
    let (ended, other, echo) = (runtime(), runtime(), Echo::new(MANY, one_by_one()));
    let mut of_ended = inside(&ended, || start(echo.run(0)));
    let of_other = inside(&other, || start(echo.run(1)));
    drop(ended);
    assert_eq!(other.block_on(of_other).expect("an answer"), 1);
    let Poll::Ready(answer) = poll(&mut of_ended) else {
        panic!("the operation is still pending after its runtime shut down")
    };
    assert_eq!(effect(&answer.expect_err("the runtime has shut down")), Effect::None);
    assert_eq!(echo.batches(), [[1]]);
}

#[test]
fn background_batcher_sends_while_callers_are_idle() {
    let (idle, echo) = (runtime(), Echo::new(MANY, two_to_eight().in_background()));
    let (mut waiting, permits) = idle.block_on(async {
        let permits = (echo.alone().await, echo.alone().await);
        (start(echo.submit(1)), permits)
    });
    // Nobody drives `idle`, and the permits are never released.
    while echo.batches().is_empty() {
        std::thread::yield_now();
    }
    while poll(&mut waiting).is_pending() {
        std::thread::yield_now();
    }
    drop(permits);
}

#[test]
fn callers_do_not_hang_after_shutdown() {
    let (echo, runtime, ended) = (Echo::new(MANY, two_to_eight()), runtime(), self::runtime());
    let permits = runtime.block_on(async { (echo.alone().await, echo.alone().await) });
    let mut waiting = inside(&ended, || start(echo.submit(1)));
    let handle = ended.handle().clone();
    drop(ended);
    assert!(matches!(poll(&mut waiting), Poll::Ready(Err(error)) if effect(&error) == Effect::None));
    let _inside = handle.enter();
    let mut late = Box::pin(echo.submit(2));
    assert!(matches!(poll(&mut late), Poll::Ready(Err(error)) if effect(&error) == Effect::None));
    drop(permits);
    drop(runtime.block_on(async { (echo.alone().await, echo.alone().await) }));
}

#[test]
fn permit_dropped_outside_a_runtime_flushes_the_queue() {
    let (echo, runtime) = (Echo::new(MANY, two_to_eight()), runtime());
    let (permits, waiting) =
        runtime.block_on(async { ((echo.alone().await, echo.alone().await), start(echo.submit(1))) });
    drop(permits);
    let reply = runtime.block_on(waiting).expect("an answer");
    assert!(matches!(reply, Submission::Batched(1)));
    assert_eq!(echo.batches(), [[1]]);
}
