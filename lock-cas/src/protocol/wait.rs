//! Waits for a hint that a record has changed.

use lock_core::kit::locked;
use lock_core::{Claim, LockName, Result, Space};

use super::claim::{ClaimState, Seen};
use super::transaction::Records;
use crate::backend::Backend;
use crate::layout::keys::key;

pub(crate) async fn wait<B: Backend>(records: &Records<B>, claim: &Claim) -> Result<()> {
    let Some(seen) = locked(&ClaimState::of(claim).seen).clone() else { return Ok(()) };
    changed(records, claim.name(), claim.share().space(), seen).await
}

pub(crate) async fn changed<B: Backend>(
    records: &Records<B>,
    name: &LockName,
    space: Space,
    seen: Seen<B::Version>,
) -> Result<()> {
    match seen.version.filter(|_| records.config.is_notified) {
        Some(version) => records.client.changed(key(name, space), version).await,
        None => {
            records
                .clock
                .sleep_until(records.clock.now().after(records.config.poll_interval.after(seen.quiet_for)))
                .await;
            Ok(())
        }
    }
}
