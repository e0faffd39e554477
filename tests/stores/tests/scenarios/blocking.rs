//! Threads without a runtime, on every store.

use std::thread;
use std::time::{Duration, Instant};

use leasehold::ErrorKind;
use leasehold::blocking::{self, Cancellation};
use lock_testkit::WAIT_TIMEOUT;
use store_tests::fixture::{Deployment, Fixture, Needs};

per_store!(
    #[ignore = "full tier"]
    a_thread_that_computes_for_three_ttls_keeps_its_lock: consul, etcd, memory, mysql, postgres, redis, redlock, sqlite, zk
);

async fn a_thread_that_computes_for_three_ttls_keeps_its_lock(store: &str) {
    let fixture = Fixture::of(store);
    // A new thread, because the test's own is inside a runtime.
    thread::spawn(|| holds_for_three_ttls(fixture).unwrap()).join().unwrap();
}

fn holds_for_three_ttls(fixture: &'static Fixture) -> Result<(), Box<dyn std::error::Error>> {
    let deployment = fixture.make(Needs::OnlyData);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(deployment.init());
    drop(runtime);
    let locks = blocking::connect(deployment.url().unwrap_or("memory:".to_owned()))?;
    // Open the store separately, as another process would. The memory store has to be shared.
    let others = deployment.url().map_or(Ok(locks.clone()), blocking::connect)?;

    let guard = locks.lock("report").ttl(Deployment::LONG_TTL).acquire()?;
    let steps = guard.while_held(|lease| -> leasehold::Result<u64> {
        let (started, mut steps) = (Instant::now(), 0_u64);
        while started.elapsed() < 3 * lease.ttl() {
            lease.check()?;
            steps += 1;
            thread::sleep(Duration::from_millis(10));
        }
        Ok(steps)
    })??;
    assert!(steps > 0);
    assert!(others.lock("report").try_acquire()?.is_none(), "two holders at once");

    let (stop, (waits, is_waiting)) = (Cancellation::new(), std::sync::mpsc::channel());
    let lock = others.lock("report").cancelled_by(&stop).on_wait(move |_| _ = waits.send(()));
    let waiter = thread::spawn(move || lock.acquire().map(drop));
    is_waiting.recv()?;
    stop.cancel();
    assert_eq!(waiter.join().unwrap().unwrap_err().kind(), ErrorKind::Cancelled);

    drop(guard);
    others.lock("report").wait(WAIT_TIMEOUT).acquire()?.release()?;
    others.close()?;
    locks.close()?;
    Ok(())
}
