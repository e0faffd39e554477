//! Renewing leases.

use lock_core::kit::sql::Home;
use lock_core::{RenewalBatch, Result};

use crate::protocol::{Dialect, Entry, Round};

/// Renews each lease in whichever table has it.
pub async fn renew<D: Dialect>(dialect: &D, batch: &RenewalBatch) -> Result<()> {
    let mut entries: Vec<_> = batch.leases().collect();
    let (mut position, mut outcome) = (0, Ok(()));
    while !entries.is_empty() {
        let (names, shares): (Vec<_>, Vec<_>) =
            entries.into_iter().partition(|(_, claim)| Home::of(claim)[position] == Home::Name);
        let [mut of_names, mut of_shares] =
            [Home::Name, Home::Share].map(|home| Round { home, position, elsewhere: Vec::new() });
        // Neither table waits for the other.
        let renewed =
            tokio::join!(renew_in(dialect, &mut of_names, &names), renew_in(dialect, &mut of_shares, &shares));
        outcome = renewed.1.and(renewed.0).and(outcome);
        entries = [of_names.elsewhere, of_shares.elsewhere].concat();
        position += 1;
    }
    outcome
}

async fn renew_in<'a, D: Dialect>(dialect: &D, round: &mut Round<'a>, entries: &[Entry<'a>]) -> Result<()> {
    if entries.is_empty() { Ok(()) } else { dialect.renew(round, entries).await }
}
