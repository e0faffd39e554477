//! [`EngineHandle`]: keeps an engine open for acquisitions.

use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::sync::watch;

use super::candidates::Candidates;
use super::overdue::GateReadings;
use super::settings::{Alternatives, Defaults};
use crate::client::engine::{Engine, Phase, WorkTask};
use crate::contract::refusal;
use crate::types::{Guarantees, Offers, Result};

/// Keeps an engine open for acquisitions. The engine's task ends after the last handle has gone.
pub(crate) struct EngineHandle {
    engine: Arc<Engine>,
    defaults: Defaults,
    alternatives: Option<Alternatives>,
    /// Each task that runs work to completion holds a receiver.
    tasks: watch::Sender<()>,
    candidates: Candidates,
    gate_readings: GateReadings,
    /// Held by the one search of `any_of` that may read ahead.
    pub(super) lookahead_turn: tokio::sync::Mutex<()>,
}

impl EngineHandle {
    pub(crate) fn new(engine: Arc<Engine>, defaults: Defaults, alternatives: Option<Alternatives>) -> EngineHandle {
        EngineHandle {
            engine,
            defaults,
            alternatives,
            tasks: watch::Sender::new(()),
            candidates: Candidates::default(),
            gate_readings: GateReadings::default(),
            lookahead_turn: tokio::sync::Mutex::new(()),
        }
    }

    pub(crate) fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    pub(crate) fn defaults(&self) -> Defaults {
        self.defaults
    }

    pub(super) fn gate_readings(&self) -> &GateReadings {
        &self.gate_readings
    }

    pub(super) fn candidates(&self) -> &Candidates {
        &self.candidates
    }

    /// Spawns a task that [`close`](EngineHandle::close) waits for.
    pub(crate) fn spawn<F>(&self, runtime: &Handle, task: F) -> WorkTask<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        // Subscribe before spawning, so that `close` also waits for a task that has not been polled yet.
        let running = self.tasks.subscribe();
        let task = Box::pin(task);
        WorkTask::spawn(runtime, async move {
            let _running = running;
            task.await
        })
    }

    /// Closes the engine, and waits for the spawned tasks and their releases.
    pub(crate) async fn close(&self) {
        let had_tasks = !self.tasks.is_closed();
        self.engine.lifecycle.advance(Phase::Closed);
        // Before any wait, because a caller may drop this future at a time limit.
        self.engine.expire_left_behind();
        // Before the engine closes, so that it waits for their resignations.
        self.candidates.end(self.engine.call_timeout).await;
        self.engine.close().await;
        if had_tasks || !self.tasks.is_closed() {
            self.tasks.closed().await;
            // A task may have ended because its runtime did.
            self.engine.expire_left_behind();
            self.engine.close().await;
        }
    }

    /// Checks that the store provides these guarantees. The error lists suitable stores.
    pub(crate) fn require(&self, least: &Guarantees) -> Result<()> {
        self.engine.store.require_connected()?;
        let advice = || match &self.alternatives {
            Some(Alternatives(suitable_stores)) => format!("; suitable stores: {}", suitable_stores(least)),
            None => String::new(),
        };
        refusal::require(&*self.engine.store, least, "this store", advice)
    }

    /// As [`EngineHandle::require`], for the features that a request needs. Most need none.
    pub(crate) fn require_offers(&self, needs: Offers) -> Result<()> {
        if needs.is_empty() { Ok(()) } else { self.require(&Guarantees::NONE.offers(needs)) }
    }
}

impl Drop for EngineHandle {
    fn drop(&mut self) {
        self.engine.orphan();
    }
}
