//! The findings that all backends share.

use std::time::SystemTime;

use lock_core::kit::ClockOffset;
use lock_core::{Evidence, Fact, Finding, Result, Severity};

use crate::backend::Backend;
use crate::client::Policy;
use crate::protocol::realm;
use crate::protocol::records::Records;

pub(crate) async fn diagnose<B: Backend>(records: &Records<B>, conditional_writes: &Fact) -> Result<Vec<Finding>> {
    // The date is rounded down, so it may precede the call.
    let sent = SystemTime::now() - records.config.clock_resolution;
    let realm::Found { realm, stamp } = realm::find(&records.client, &Policy::SETUP).await?;
    let clock = match stamp.date {
        Some(date) => ClockOffset::of(date.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default(), sent).finding(),
        None => Finding::warning(
            "clock",
            "the server reports no time, so only a waiter can take over from a dead holder; use --wait",
        ),
    };
    let mut findings: Vec<_> = records.config.facts.iter().map(Fact::finding).collect();
    let mut writes = conditional_writes.finding();
    if conditional_writes.evidence == Evidence::Refuted {
        writes.severity = Severity::Error;
    }
    let realm =
        realm.map_or_else(|| "none, because this store has not been used".to_owned(), |realm| realm.to_string());
    findings.extend([writes, clock, Finding::info("realm", realm)]);
    findings.extend(records.client.diagnose().await?);
    Ok(findings)
}
