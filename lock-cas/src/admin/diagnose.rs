//! The findings that all backends share.

use std::time::SystemTime;

use lock_core::kit::ClockOffset;
use lock_core::{Fact, Finding, Result};

use crate::backend::Backend;
use crate::protocol::realm;
use crate::protocol::transaction::Records;

pub(crate) async fn diagnose<B: Backend>(records: &Records<B>) -> Result<Vec<Finding>> {
    // The date is rounded down, so it may precede the call.
    let asked = SystemTime::now() - records.config.clock_resolution;
    let (realm, stamp) = realm::load(&records.client, records.config.kind).await?;
    let clock = match stamp.date {
        Some(date) => ClockOffset::of(date.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default(), asked).finding(),
        None => Finding::warning(
            "clock",
            "the server reports no time, so only a waiter can take over from a dead holder; use --wait",
        ),
    };
    let mut findings: Vec<_> = records.config.facts.iter().map(Fact::finding).collect();
    findings.extend([clock, Finding::info("realm", realm.to_string())]);
    findings.extend(records.client.diagnose().await?);
    Ok(findings)
}
