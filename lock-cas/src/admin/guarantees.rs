//! Derives the guarantees, and tests that the server honours conditional writes.

use lock_core::{ClockKind, Error, ErrorKind, Expiry, Fact, Fault, Faults, Guarantees, Offers, Result, WaitStyle};

use crate::backend::Backend;
use crate::client::Client;
use crate::config::CasConfig;
use crate::layout::keys::PROBE;
use crate::layout::record::{RealmRecord, decode};
use crate::protocol::realm::fresh_record;

const CODE: &str = "conditional-writes";

pub(crate) const fn at_best(survives: Faults, is_notified: bool) -> Guarantees {
    Guarantees::NONE
        .records_survive(survives)
        .tokens_survive(survives)
        .expiry(Expiry::Ttl(ClockKind::Wall))
        .waiting(if is_notified { WaitStyle::Notified } else { WaitStyle::Polled })
        .offers(Offers::ALL)
        .run_records(true)
        .holder_times(true)
}

pub(crate) fn guarantees(config: &CasConfig, has_clock: bool) -> Guarantees {
    let clock = if has_clock { ClockKind::Wall } else { ClockKind::BootTime };
    at_best(config.survived_faults(), config.is_notified).expiry(Expiry::Ttl(clock)).holder_times(has_clock)
}

/// Returns the fact that conditions are honoured, and fails if they are ignored.
pub(crate) async fn conditional_writes<B: Backend>(client: &Client<B>, config: &CasConfig) -> Result<Fact> {
    if !config.probes_writes {
        return Ok(Fact::documented(CODE, "writes are conditional on the version"));
    }
    match ignored_condition(client, config.kind).await {
        Ok(None) => Ok(Fact::confirmed(CODE, "the server refuses a second create, and a write on an old version")),
        Ok(Some(condition)) => Err(Error::invalid_config(format!(
            "the server accepted {condition}, so it cannot hold locks; use a server that supports conditional writes"
        ))),
        Err(error) if error.kind() == ErrorKind::Denied => {
            let reason = format!("cannot test conditional writes ({error})");
            Ok(Fact::unknown(CODE, reason, format!("allow writes to {PROBE}")).protects(Faults::of(&Fault::ALL)))
        }
        Err(error) => Err(error),
    }
}

/// Other processes may probe at the same time. Their writes only make a version older.
async fn ignored_condition<B: Backend>(client: &Client<B>, kind: &str) -> Result<Option<&'static str>> {
    let write = async |before: Option<B::Version>| {
        let mut written = client.write(PROBE, before.clone(), fresh_record(kind)).await;
        // Some servers close the connection after a failed condition.
        if written.as_ref().is_err_and(|error| error.kind() == ErrorKind::Unavailable) {
            written = client.write(PROBE, before, fresh_record(kind)).await;
        }
        written.map(|written| written.is_some())
    };
    let mut stored = client.read(PROBE).await?.stored;
    if stored.is_none() {
        write(None).await?;
        stored = client.read(PROBE).await?.stored;
    }
    let Some(stored) = stored else { return Ok(Some("a write that a read did not show")) };
    stored.body.map(|body| decode::<RealmRecord>(PROBE, &body)).transpose()?;
    write(Some(stored.version.clone())).await?;
    if write(Some(stored.version)).await? {
        return Ok(Some("a write on an old version"));
    }
    let is_created_again = write(None).await?;
    // Replaces a connection that the refusal closed, before a lock needs it.
    client.read(PROBE).await?;
    Ok(is_created_again.then_some("a create of an existing record"))
}
