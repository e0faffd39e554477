//! The guarantees, and the probes that test whether the server honours conditional writes.
//!
//! Unless the vendor documents them, they are tested on `lh-probe` at connect. The server must accept a write on the current
//! version, and refuse one on an old version and a second create. If the store claims durability, several writers also race
//! on one version, and two winners remove every guarantee. Passing does not prove atomicity.
//!
//! A handle that may not write `lh-probe` promises nothing, and repeats the test in the background until it may. Commands
//! that only read skip the test and create nothing. `doctor --read-only` runs it, without the race of creates, if `lh-probe`
//! exists.

use std::time::Duration;

use lock_core::kit::Backoff;
use lock_core::{ClockKind, Error, ErrorKind, Expiry, Fact, Fault, Faults, Guarantees, Offers, Result, WaitStyle};

use super::race::{self, Contest, Verdict};
use crate::backend::Backend;
use crate::client::{Client, Policy};
use crate::config::CasConfig;
use crate::layout::keys::{PROBE, REALM};
use crate::layout::record::{RealmRecord, decode};
use crate::protocol::realm::fresh_record;

const CODE: &str = "conditional-writes";
const ALL_FAULTS: Faults = Faults::of(&Fault::ALL);
const CONDITIONS_HOLD: &str = "the server refuses a second create, and a write on an old version";
const RACES_AT_CONNECT: u32 = 2;
const RACES_IN_DIAGNOSIS: u32 = 8;
const CREATE_RACES: u32 = 2;
/// A test that is refused this often, while the realm can be read, lacks a privilege.
const MAX_DENIALS: u32 = 3;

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
    conclude(client, config, untested, || async move {
        check_conditions(client, config.kind).await?;
        if config.survived_faults().is_empty() {
            return Ok(Fact::confirmed(CODE, CONDITIONS_HOLD));
        }
        Ok(atomicity(race::in_rounds(client, config, Contest::Replace, RACES_AT_CONNECT).await?, None))
    })
    .await
}

/// Like [`probe_at_connect`], with longer races, and a race of creates if `may_create`.
pub(crate) async fn probe_in_diagnosis<B: Backend>(
    client: &Client<B>,
    config: &CasConfig,
    may_create: bool,
) -> Result<Fact> {
    let if_denied = if may_create { untested } else { left_to_writers };
    conclude(client, config, if_denied, || async move {
        if !may_create && client.read(PROBE, &Policy::SETUP).await?.stored.is_none() {
            let reason = format!("the test of conditional writes would create {PROBE}");
            return Ok(Fact::unknown(CODE, reason, "run \"leasehold doctor\" without --read-only").protects(ALL_FAULTS));
        }
        check_conditions(client, config.kind).await?;
        let replacements = race::in_rounds(client, config, Contest::Replace, RACES_IN_DIAGNOSIS).await?;
        if replacements == Verdict::SeveralWinners || !race::on_threads(client, config).await? {
            return Ok(atomicity(Verdict::SeveralWinners, None));
        }
        if !may_create {
            return Ok(atomicity(replacements, Some(Verdict::Undecided)));
        }
        let creates = match race::in_rounds(client, config, Contest::Create, CREATE_RACES).await {
            // A policy that lists single keys may leave out those of this race.
            Err(error) if error.kind() == ErrorKind::Denied => Verdict::Undecided,
            verdict => verdict?,
        };
        Ok(atomicity(replacements, Some(creates)))
    })
    .await
}

/// The fact for a handle that takes locks, but may not write the probe record.
fn untested(denial: &Error) -> Fact {
    let reason = format!("cannot test conditional writes ({denial})");
    Fact::unknown(CODE, reason, format!("allow writes to {PROBE}")).protects(ALL_FAULTS)
}

/// The fact for a handle that has only read. Its first request for a lock would repeat the test.
fn left_to_writers(_denial: &Error) -> Fact {
    let reason =
        format!("not tested, because this user may not write {PROBE}; each process that takes locks tests them");
    Fact::documented(CODE, reason)
}

/// Runs the test. Only a missing privilege for the probe record makes the fact unknown, and any other failure is an
/// error, because a caller may check the guarantees only once.
async fn conclude<B: Backend, F: Future<Output = Result<Fact>>>(
    client: &Client<B>,
    config: &CasConfig,
    if_denied: fn(&Error) -> Fact,
    test: impl Fn() -> F,
) -> Result<Fact> {
    if !config.probes_writes {
        return Ok(Fact::documented(CODE, "writes are conditional on the version"));
    }
    let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));
    let mut denials = 0;
    loop {
        let error = match test().await {
            Err(error) if error.kind() == ErrorKind::Denied => error,
            fact => return fact,
        };
        // This fails if the server is refusing everything, as when it starts or a key has expired.
        client.read(REALM, &Policy::SETUP).await?;
        denials += 1;
        if denials == MAX_DENIALS {
            return Ok(if_denied(&error));
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

/// `creates` is `None` at connect, where they are never raced.
fn atomicity(replacements: Verdict, creates: Option<Verdict>) -> Fact {
    let accepted = match (replacements, creates) {
        (Verdict::SeveralWinners, _) => "writes on one version",
        (_, Some(Verdict::SeveralWinners)) => "creates of one record",
        _ => {
            let races = match (replacements, creates) {
                (Verdict::Passed, Some(Verdict::Undecided)) => "no race had two winners, but creates were not raced",
                (Verdict::Passed, _) => "no race had two winners",
                _ => "other processes' tests won every race of replacements",
            };
            return Fact::confirmed(CODE, format!("{CONDITIONS_HOLD}; {races}"));
        }
    };
    let reason = format!(
        "conditional writes are not atomic: several simultaneous {accepted} were accepted, so several processes can \
         hold one lock with the same token"
    );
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
    let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));
    while !write(Some(stored.version.clone())).await? && read().await?.is_some_and(|now| now.body == stored.body) {
        refusals += 1;
        if refusals == 5 {
            return unusable("refuses a conditional write on the current version");
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
    if write(Some(stored.version)).await? {
        return unusable("accepted a write on an old version");
    }
    if write(None).await? {
        return unusable("accepted a create of an existing record");
    }
    Ok(())
}
