//! Races writers on the probe record. Two that replace the same version prove that writes are not atomic.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{join_all, try_join_all};
use lock_core::{Effect, Error, ErrorKind, Result, runtime};
use tokio::sync::oneshot;

use crate::backend::Backend;
use crate::client::{Client, Policy};
use crate::config::CasConfig;
use crate::layout::keys::PROBE;
use crate::protocol::realm::fresh_record;

const WRITERS: usize = 4;
/// A thread stops at either limit. They span many of the scheduler's time slices, so one CPU is enough.
const THREAD_TIME: Duration = Duration::from_millis(250);
const THREAD_WRITES: usize = 1000;

/// Sends simultaneous writes, and returns false if a round had several winners. A slow server gets fewer rounds.
pub(super) async fn in_rounds<B: Backend>(client: &Client<B>, config: &CasConfig, rounds: u32) -> Result<bool> {
    let (started, policy) = (Instant::now(), &Policy::SETUP);
    for _ in 0..rounds {
        // Each read opens a connection, so that no write is delayed by a handshake.
        let mut reads = try_join_all((0..WRITERS).map(|_| client.read(PROBE, policy))).await?;
        let before = reads.pop().and_then(|read| read.stored).map(|stored| stored.version);
        let writes = (0..WRITERS).map(|_| client.write(PROBE, before.clone(), fresh_record(config.kind), policy));
        if join_all(writes).await.iter().filter(|written| matches!(written, Ok(Some(_)))).count() > 1 {
            return Ok(false);
        }
        if started.elapsed() > config.response_timeout / 5 {
            break;
        }
    }
    Ok(true)
}

/// Calls the backend from several threads, and returns false if a version was replaced twice or a call panicked.
///
/// The calls of a backend that blocks never overlap on the background runtime, but they do between processes.
pub(super) async fn on_threads<B: Backend>(client: &Client<B>, config: &CasConfig) -> Result<bool> {
    let mut results = Vec::new();
    for _ in 0..WRITERS {
        let (runtime, (sender, receiver)) = (runtime::background()?, oneshot::channel());
        let (backend, kind, limit) = (client.backend.clone(), config.kind, config.response_timeout / 5);
        let write = move || {
            let mut replaced = Vec::new();
            // A failed or slow call only ends this thread's part.
            let _ =
                runtime.block_on(async { tokio::time::timeout(limit, replace(backend, kind, &mut replaced)).await });
            let _ = sender.send(replaced);
        };
        std::thread::Builder::new().name("leasehold-race".to_owned()).spawn(write).map_err(|error| {
            Error::new(ErrorKind::Unavailable, Effect::None, format!("cannot start a thread: {error}"))
        })?;
        results.push(receiver);
    }
    let (Ok(replaced), mut seen) = (try_join_all(results).await, HashSet::new()) else { return Ok(false) };
    Ok(replaced.into_iter().flatten().all(|body| seen.insert(body)))
}

/// Replaces the record repeatedly, and notes the bodies that it has replaced. No body is written twice.
async fn replace<B: Backend>(backend: Arc<B>, kind: &str, replaced: &mut Vec<String>) -> Result<()> {
    let started = Instant::now();
    for _ in (0..THREAD_WRITES).take_while(|_| started.elapsed() < THREAD_TIME) {
        let Some(stored) = backend.read(PROBE).await?.stored else { break };
        if backend.write(PROBE, Some(&stored.version), &fresh_record(kind)).await?.is_some() {
            replaced.extend(stored.body);
        }
    }
    Ok(())
}
