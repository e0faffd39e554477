//! Races that test whether the server's conditional writes are atomic.
//!
//! Two writers that replace the same version of a record, or that both create it, prove that they are not. Other
//! processes may probe at the same time. Their writes only make a version older.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_core::kit::{Backoff, erased, is_time_simulated};
use lock_core::{Effect, Error, ErrorKind, Result, runtime};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::backend::Backend;
use crate::client::{Client, Policy};
use crate::config::CasConfig;
use crate::layout::keys::PROBE;
use crate::layout::record::random_id;
use crate::protocol::realm::fresh_record;

/// The number of writers in a race.
const WRITERS: usize = 4;
/// How many rounds may prove nothing before a race ends.
const MAX_VOID_ROUNDS: u32 = 4;
/// A race of creates needs a new record, and some servers cannot delete it. This bounds their number.
const CREATE_KEYS: u64 = 1024;
/// A racing thread stops at either limit. They span many of the scheduler's time slices, so one CPU is enough.
const THREAD_TIME: Duration = Duration::from_millis(250);
const THREAD_WRITES: usize = 1000;

/// The kind of write in a race.
#[derive(Clone, Copy)]
pub(super) enum Contest {
    Replace,
    Create,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Verdict {
    /// A round had one winner and a refused writer, and none had two winners.
    Passed,
    SeveralWinners,
    /// The server answered, but no round had a winner. Other probes were faster, or no unused key was found.
    Undecided,
}

/// Sends simultaneous writes in up to this many decisive rounds. A slow server gets fewer.
///
/// Fails if errors have kept every round from being decisive.
pub(super) async fn in_rounds<B: Backend>(
    client: &Client<B>,
    config: &CasConfig,
    contest: Contest,
    rounds: u32,
) -> Result<Verdict> {
    let started = Instant::now();
    let mut backoff = Backoff::default();
    let mut passed_rounds = 0;
    let mut void_rounds = 0;
    let mut failure = None;
    while passed_rounds < rounds && void_rounds < MAX_VOID_ROUNDS {
        let replies = round(client, config, contest).await?;
        let winners = replies.iter().filter(|reply| matches!(reply, Ok(true))).count();
        let has_loser = replies.iter().any(|reply| matches!(reply, Ok(false)));
        if winners > 1 {
            return Ok(Verdict::SeveralWinners);
        }
        if winners == 1 && has_loser {
            passed_rounds += 1;
        } else {
            void_rounds += 1;
            failure = replies.into_iter().find_map(Result::err).or(failure);
            sleep(backoff.next_jittered()).await;
        }
        if (passed_rounds > 0 || failure.is_some()) && started.elapsed() > config.response_timeout / 5 {
            break;
        }
    }
    if passed_rounds > 0 {
        return Ok(Verdict::Passed);
    }
    match failure {
        Some(error) => Err(error),
        None => Ok(Verdict::Undecided),
    }
}

/// Returns whether each write was accepted. There are none if the key for a create is in use.
async fn round<B: Backend>(client: &Client<B>, config: &CasConfig, contest: Contest) -> Result<Vec<Result<bool>>> {
    let key = match contest {
        Contest::Replace => PROBE.to_owned(),
        Contest::Create => format!("{PROBE}.{}", random_id() % CREATE_KEYS),
    };
    let policy = &Policy::SETUP;
    // Each read opens a connection, so that no write is delayed by a handshake.
    let mut reads = erased::try_join_all((0..WRITERS).map(|_| client.read(&key, policy))).await?;
    let before = reads.pop().and_then(|read| read.stored).map(|stored| stored.version);
    if matches!(contest, Contest::Create) && before.is_some() {
        return Ok(Vec::new());
    }
    let writes = (0..WRITERS).map(|_| client.write(&key, before.clone(), fresh_record(config.kind), policy));
    let replies = erased::join_all(writes).await;
    if matches!(contest, Contest::Create)
        && let Some((version, _)) = replies.iter().flatten().flatten().next()
    {
        // Deleting is optional, for the backend and for its user.
        let _ = client.delete(&key, version.clone(), policy).await;
    }
    Ok(replies.into_iter().map(|reply| reply.map(|written| written.is_some())).collect())
}

/// Calls the backend from several threads, and returns false if a version was replaced twice or a call panicked.
///
/// The calls of a backend that blocks never overlap on the background runtime, but they do between processes.
pub(super) async fn on_threads<B: Backend>(client: &Client<B>, config: &CasConfig) -> Result<bool> {
    // Other threads cannot follow a paused clock.
    if is_time_simulated() {
        return Ok(true);
    }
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
    let Ok(replaced_by_thread) = try_join_all(results).await else {
        // A thread sends no result only if the backend has panicked.
        return Ok(false);
    };
    let mut replaced = HashSet::new();
    for body in replaced_by_thread.into_iter().flatten() {
        let is_first_replacement = replaced.insert(body);
        if !is_first_replacement {
            return Ok(false);
        }
    }
    Ok(true)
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
