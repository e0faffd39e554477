//! Renews a batch of leases, ahead of queued requests.

use lock_core::{RenewalBatch, RenewalOutcome, Result};

use super::leases;
use crate::client::{Client, OpKind};
use crate::layout::keys::Key;

pub(crate) async fn renew(client: &Client, batch: &RenewalBatch) -> Result<()> {
    let (entries, claims): (Vec<_>, Vec<_>) = batch
        .leases()
        .map(|(entry, claim)| (entry, (Key::of(claim), claim.holder(), claim.ttl(), claim.may_be_shared())))
        .unzip();
    if claims.is_empty() {
        return Ok(());
    }
    let renewal = client.run(OpKind::UrgentWrite, move |tx| {
        let outcomes = claims.iter().map(|(key, holder, ttl, may_be_shared)| {
            let is_held = leases::extend(tx, key, *holder, *ttl, *may_be_shared)?;
            Ok(if is_held { RenewalOutcome::HeldFor(*ttl) } else { RenewalOutcome::NotHeld })
        });
        outcomes.collect()
    });
    let outcomes: Vec<_> = renewal.await.inspect_err(|error| {
        // Other processes find a different file at the path, in which these leases do not exist.
        if client.shared.gone().is_some() {
            for entry in &entries {
                entry.lost(error.clone());
            }
        }
    })?;
    for (entry, outcome) in entries.iter().zip(outcomes) {
        entry.answer(outcome);
    }
    Ok(())
}
