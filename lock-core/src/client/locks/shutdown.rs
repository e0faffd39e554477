//! The steps of [`Locks::shutdown`](crate::Locks::shutdown). `engine/lifecycle.rs` describes the phases.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join3;
use tokio::time::{sleep, timeout};
use tracing::instrument::WithSubscriber as _;

use super::fenced_writes;
use super::handle::EngineHandle;
use crate::client::engine::{Engine, Phase};
use crate::support::{erased, runtime};

/// Starts a shutdown, and waits for its end.
pub(super) async fn shut_down(owner: &Arc<EngineHandle>, grace: Duration) {
    owner.engine().lifecycle.drain();
    // Without this runtime, nothing was ever acquired.
    let Ok(runtime) = runtime::for_engine() else { return };
    // In a separate task, because the caller may be dropped, or be work that the shutdown cancels.
    let task = erased::spawn(&runtime, Box::pin(run(owner.clone(), grace).with_current_subscriber()));
    // It fails only if a test's runtime has ended, and its work with it.
    let _ = runtime::join(task).await;
}

async fn run(owner: Arc<EngineHandle>, grace: Duration) {
    let engine = owner.engine();
    owner.candidates().end_campaigns();
    wait_for_work(engine, grace).await;
    cancel_work(&owner).await;
    engine.expire_left_behind();
    if timeout(engine.call_timeout, engine.close_store()).await.is_err() {
        tracing::warn!("the store did not confirm every release before the shutdown ended; those leases will expire");
    }
}

/// Waits until all work and its releases have ended, or the grace period has.
async fn wait_for_work(engine: &Arc<Engine>, grace: Duration) {
    let mut has_work = true;
    let released = async {
        work_ended(engine).await;
        has_work = false;
        engine.releases_ended().await;
    };
    tokio::select! {
        biased;
        () = released => return,
        // Another call had a shorter grace period.
        () = engine.lifecycle.reached(Phase::Revoked) => return,
        () = sleep(grace) => {}
    }
    if has_work {
        let leases = engine.lifecycle.leases();
        tracing::warn!(leases, ?grace, "the grace period of the shutdown has ended; cancelling the remaining work");
    }
}

/// Makes every guard report a loss, and waits up to the call timeout for the work to stop and release its locks.
async fn cancel_work(owner: &EngineHandle) {
    let engine = owner.engine();
    engine.lifecycle.advance(Phase::Revoked);
    let work = timeout(engine.call_timeout, work_ended(engine));
    let leaders = owner.candidates().end(engine.call_timeout);
    let (stopped, (), ()) = join3(work, leaders, engine.end_acquisitions()).await;
    if stopped.is_err() {
        let leases = engine.lifecycle.leases();
        tracing::warn!(leases, "some work did not stop for the shutdown; its locks stay held until it ends");
    }
}

async fn work_ended(engine: &Engine) {
    engine.lifecycle.drained().await;
    // After the leases, because work under a lease may start further writes.
    fenced_writes::ended(&engine.store.realm()).await;
}
