//! Renewing leases.

use std::collections::{BTreeMap, HashSet};

use lock_core::{Holder, Result};
use lock_sql::{Entry, Home, Round, row_name_of, to_micros};

use crate::client::Client;
use crate::client::batch::Outcome;
use crate::layout::record::lease_of;
use crate::layout::statement::{Statement, Value};

/// Renews leases in one table.
pub(super) async fn renew<'a>(client: &Client, round: &mut Round<'a>, entries: &[Entry<'a>]) -> Result<()> {
    match update(client, round.home, entries).await? {
        // One of the rows is locked, and must not delay the others.
        Outcome::RowLocked(_) if entries.len() > 1 => renew_around_locks(client, round, entries).await,
        updated => report(client, round, entries, updated).await,
    }
}

/// Renews the leases whose rows are not locked together, and then the others one by one.
async fn renew_around_locks<'a>(client: &Client, round: &mut Round<'a>, entries: &[Entry<'a>]) -> Result<()> {
    let found = find(client, round.home, entries, "for update skip locked").await?;
    let (free, busy): (Vec<_>, Vec<_>) =
        entries.iter().copied().partition(|(_, claim)| found.contains(&lease_of(claim)));
    let mut outcome = Ok(());
    for part in std::iter::once(&free[..]).chain(busy.chunks(1)).filter(|part| !part.is_empty()) {
        let renewed = match update(client, round.home, part).await {
            Ok(updated) => report(client, round, part, updated).await,
            Err(error) => Err(error),
        };
        outcome = renewed.and(outcome);
    }
    outcome
}

async fn update(client: &Client, home: Home, entries: &[Entry<'_>]) -> Result<Outcome> {
    let mut by_ttl: BTreeMap<u64, Vec<Entry<'_>>> = BTreeMap::new();
    for &(renewal, claim) in entries {
        by_ttl.entry(to_micros(claim.ttl())).or_default().push((renewal, claim));
    }
    let update = |(ttl, entries): (u64, Vec<Entry<'_>>)| {
        let table = table(home);
        let leases = are_held(home, &entries);
        format!("update {table} set expires_at = timestampadd(microsecond, {ttl}, utc_timestamp(6)) where {leases}")
    };
    let sql = by_ttl.into_iter().map(update).collect::<Vec<_>>().join(";");
    client.renew(Statement::new("renewing", sql).with(&[])).await
}

async fn report<'a>(client: &Client, round: &mut Round<'a>, entries: &[Entry<'a>], updated: Outcome) -> Result<()> {
    let renewed: u64 = updated.done()?.results.iter().map(|result| result.affected).sum();
    // Usually all are held, which needs no further statement.
    let held = if renewed == entries.len() as u64 { None } else { Some(find(client, round.home, entries, "").await?) };
    for &(renewal, claim) in entries {
        round.report((renewal, claim), held.as_ref().is_none_or(|held| held.contains(&lease_of(claim))));
    }
    Ok(())
}

/// The row names and holders of those leases that are held.
async fn find(client: &Client, home: Home, entries: &[Entry<'_>], lock: &str) -> Result<HashSet<(String, Holder)>> {
    let sql = format!("select name, holder from {} where {} {lock}", table(home), are_held(home, entries));
    Ok(client.renew(Statement::new("renewing", sql).with(&[])).await?.done()?.leases())
}

/// The condition for those of these leases that are held. The rows are found and locked in key order, so that two
/// statements cannot deadlock.
fn are_held(home: Home, entries: &[Entry<'_>]) -> String {
    let mut by_name: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (_, claim) in entries {
        by_name
            .entry(Value::from(row_name_of(claim)).literal())
            .or_default()
            .push(Value::from(claim.holder()).literal());
    }
    let keys = match home {
        // The list of names finds the rows. One holder can have several names, so pairs are compared.
        Home::Name => {
            let names = by_name.keys().map(String::as_str).collect::<Vec<_>>().join(",");
            let pairs = by_name.iter().flat_map(|(name, all)| all.iter().map(move |one| format!("({name},{one})")));
            format!("name in ({names}) and (name, holder) in ({})", pairs.collect::<Vec<_>>().join(","))
        }
        Home::Share => {
            let keys =
                by_name.iter().map(|(name, holders)| format!("name={name} and holder in ({})", holders.join(",")));
            format!("({})", keys.collect::<Vec<_>>().join(" or "))
        }
    };
    format!("{keys} and state = 'held' and expires_at > utc_timestamp(6)")
}

fn table(home: Home) -> &'static str {
    if home == Home::Name { "{t}" } else { "{s}" }
}
