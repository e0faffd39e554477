//! Tests that the server honours conditional writes.
//!
//! Other processes may test at the same time. Their writes only make a version older.

use lock_core::{Error, ErrorKind, Fact, Fault, Faults, Result};

use super::race;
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

/// Returns the fact that conditions are honoured, and fails if the server cannot hold locks at all. Only a store that
/// can serve for correctness pays for a race.
pub(crate) async fn at_connect<B: Backend>(client: &Client<B>, config: &CasConfig) -> Result<Fact> {
    conclude(config, async {
        check_conditions(client, config.kind).await?;
        if config.survived_faults().is_empty() {
            return Ok(Fact::confirmed(CODE, CONDITIONS_HOLD));
        }
        Ok(atomicity(race::in_rounds(client, config, RACES_AT_CONNECT).await?))
    })
    .await
}

/// Like [`at_connect`], with longer races.
pub(crate) async fn in_diagnosis<B: Backend>(client: &Client<B>, config: &CasConfig, may_create: bool) -> Result<Fact> {
    conclude(config, async {
        if !may_create && client.read(PROBE, &Policy::SETUP).await?.stored.is_none() {
            let reason = format!("the test of conditional writes would create {PROBE}");
            return Ok(Fact::unknown(CODE, reason, "run \"leasehold doctor\" without --read-only").protects(ALL_FAULTS));
        }
        check_conditions(client, config.kind).await?;
        let is_atomic = race::in_rounds(client, config, RACES_IN_DIAGNOSIS).await?;
        Ok(atomicity(is_atomic && race::on_threads(client, config).await?))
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
