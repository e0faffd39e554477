//! The guarantees, and the probes that test whether the server honours conditional writes.
//!
//! In a race, two writers that replace the same version of the probe record prove that writes are not atomic. Other
//! processes may probe at the same time. Their writes only make a version older.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use lock_core::internal::is_time_simulated;
use lock_core::{
    ClockKind, Effect, Error, ErrorKind, Expiry, Fact, Fault, Faults, Guarantees, Offers, Result, WaitStyle, runtime,
};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::backend::Backend;
use crate::client::{Client, Policy};
use crate::config::CasConfig;
use crate::layout::keys::PROBE;
use crate::layout::record::{RealmRecord, decode};
use crate::protocol::realm::fresh_record;

const CODE: &str = "conditional-writes";
const ALL_FAULTS: Faults = Faults::of(&Fault::ALL);
const CONDITIONS_HOLD: &str = "the server refuses a second create, and a write on an old version";
const RACES_AT_CONNECT: u32 = 2;
const RACES_IN_DIAGNOSIS: u32 = 8;
/// The number of writers in a race.
const WRITERS: usize = 4;
/// A racing thread stops at either limit. They span many of the scheduler's time slices, so one CPU is enough.
const THREAD_TIME: Duration = Duration::from_millis(250);
const THREAD_WRITES: usize = 1000;

pub(crate) const fn at_best(survives: Faults) -> Guarantees {
    Guarantees::NONE
        .records_survive(survives)
        .tokens_survive(survives)
        .expiry(Expiry::Ttl(ClockKind::Wall))
        .waiting(WaitStyle::Queued)
        .offers(Offers::ALL)
        .run_records(true)
        .holder_times(true)
}

pub(crate) fn guarantees(config: &CasConfig, has_clock: bool) -> Guarantees {
    let clock = if has_clock { ClockKind::Wall } else { ClockKind::BootTime };
    at_best(config.survived_faults()).expiry(Expiry::Ttl(clock)).holder_times(has_clock)
}

/// Returns the fact that conditions are honoured, and fails if the server cannot hold locks at all. The race is skipped
/// for a store that promises no durability, because it cannot hold correctness locks.
pub(crate) async fn probe_at_connect<B: Backend>(client: &Client<B>, config: &CasConfig) -> Result<Fact> {
    conclude(config, async {
        check_conditions(client, config.kind).await?;
        if config.survived_faults().is_empty() {
            return Ok(Fact::confirmed(CODE, CONDITIONS_HOLD));
        }
        Ok(atomicity(race_in_rounds(client, config, RACES_AT_CONNECT).await?))
    })
    .await
}

/// Like [`probe_at_connect`], with longer races.
pub(crate) async fn probe_in_diagnosis<B: Backend>(
    client: &Client<B>,
    config: &CasConfig,
    may_create: bool,
) -> Result<Fact> {
    conclude(config, async {
        if !may_create && client.read(PROBE, &Policy::SETUP).await?.stored.is_none() {
            let reason = format!("the test of conditional writes would create {PROBE}");
            return Ok(Fact::unknown(CODE, reason, "run \"leasehold doctor\" without --read-only").protects(ALL_FAULTS));
        }
        check_conditions(client, config.kind).await?;
        let is_atomic = race_in_rounds(client, config, RACES_IN_DIAGNOSIS).await?;
        Ok(atomicity(is_atomic && race_on_threads(client, config).await?))
    })
    .await
}

async fn conclude(config: &CasConfig, test: impl Future<Output = Result<Fact>>) -> Result<Fact> {
    if !config.probes_writes {
        return Ok(Fact::documented(CODE, "writes are conditional on the version"));
    }
    match test.await {
        Err(error) if error.kind() == ErrorKind::Denied => {
            let reason = format!("cannot test conditional writes ({error})");
            Ok(Fact::unknown(CODE, reason, format!("allow writes to {PROBE}")).protects(ALL_FAULTS))
        }
        fact => fact,
    }
}

fn atomicity(is_atomic: bool) -> Fact {
    if is_atomic {
        return Fact::confirmed(CODE, format!("{CONDITIONS_HOLD}; no race had two winners"));
    }
    let reason = "conditional writes are not atomic: several simultaneous writes on one version were accepted, so \
                  several processes can hold one lock with the same token";
    Fact::refuted(CODE, reason, "upgrade the server, or use another one").protects(ALL_FAULTS)
}

async fn check_conditions<B: Backend>(client: &Client<B>, kind: &str) -> Result<()> {
    let unusable = |behaviour: &str| {
        Err(Error::invalid_config(format!(
            "the server {behaviour}, so it cannot hold locks; use a server that supports conditional writes"
        )))
    };
    let read = async || client.read(PROBE, &Policy::SETUP).await.map(|read| read.stored);
    let write = async |before: Option<B::Version>| {
        client.write(PROBE, before, fresh_record(kind), &Policy::SETUP).await.map(|written| written.is_some())
    };
    let mut stored = read().await?;
    if stored.is_none() {
        write(None).await?;
        stored = read().await?;
    }
    let Some(stored) = stored else { return unusable("accepted a write that a read did not show") };
    stored.body.as_ref().map(|body| decode::<RealmRecord>(PROBE, body)).transpose()?;
    // A refusal is right if the record has changed. Otherwise it may be due to a write that was in progress.
    let mut refusals = 0;
    while !write(Some(stored.version.clone())).await? && read().await?.is_some_and(|now| now.body == stored.body) {
        refusals += 1;
        if refusals == 5 {
            return unusable("refuses a conditional write on the current version");
        }
    }
    if write(Some(stored.version)).await? {
        return unusable("accepted a write on an old version");
    }
    if write(None).await? {
        return unusable("accepted a create of an existing record");
    }
    Ok(())
}

/// Sends simultaneous writes, and returns false if a round had several winners. A slow server gets fewer rounds.
async fn race_in_rounds<B: Backend>(client: &Client<B>, config: &CasConfig, rounds: u32) -> Result<bool> {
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
async fn race_on_threads<B: Backend>(client: &Client<B>, config: &CasConfig) -> Result<bool> {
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
