//! Renewing leases in a batch.

use std::collections::BTreeMap;

use lock_core::kit::sql::Home;
use lock_core::{Claim, Renewal, RenewalOutcome, Result};

use crate::message::Outcome;
use crate::reply::Reply;
use crate::row::to_micros;
use crate::row_name::{lease_of, row_name_of};
use crate::statement::{Statement, Value};
use crate::store::MySqlStore;

/// An entry of a batch, and its claim.
type Entry<'a> = (&'a Renewal, &'a Claim);

impl MySqlStore {
    /// Renews these leases, each in the table that has it.
    pub(crate) async fn renew_leases<'a>(&self, mut entries: Vec<Entry<'a>>) -> Result<()> {
        let (mut look, mut outcome) = (0, Ok(()));
        while !entries.is_empty() {
            let is_of_name = |(_, claim): &Entry<'a>| Home::of(claim)[look] == Home::Name;
            let (names, shares): (Vec<_>, Vec<_>) = entries.into_iter().partition(is_of_name);
            // Neither table keeps the other waiting.
            let (names, shares) =
                tokio::join!(self.renew_in_table(Home::Name, &names), self.renew_in_table(Home::Share, &shares));
            look += 1;
            entries = Vec::new();
            for missing in [names, shares] {
                match missing {
                    Ok(missing) => entries.extend(missing),
                    Err(error) => outcome = Err(error),
                }
            }
            let may_be_elsewhere = |(_, claim): &Entry<'a>| Home::of(claim).len() > look;
            let (elsewhere, nowhere): (Vec<_>, Vec<_>) = entries.into_iter().partition(may_be_elsewhere);
            nowhere.iter().for_each(|(entry, _)| entry.answer(RenewalOutcome::NotHeld));
            entries = elsewhere;
        }
        outcome
    }

    /// Renews leases in one table; returns those that it does not have.
    async fn renew_in_table<'a>(&self, home: Home, entries: &[Entry<'a>]) -> Result<Vec<Entry<'a>>> {
        if entries.is_empty() {
            return Ok(Vec::new());
        }
        match self.renew_at_once(home, entries).await? {
            Outcome::Done(reply) => self.answer(home, entries, &reply).await,
            // Another transaction keeps one of the rows locked. It must not delay the others.
            Outcome::RowLocked(_) if entries.len() > 1 => self.renew_around_locks(home, entries).await,
            Outcome::RowLocked(error) => Err(error),
        }
    }

    /// Renews those leases whose rows are not locked, all at once, and then the others, each by itself.
    async fn renew_around_locks<'a>(&self, home: Home, entries: &[Entry<'a>]) -> Result<Vec<Entry<'a>>> {
        let reply = self.find(home, entries, "for update skip locked").await?;
        let found = reply.leases();
        let is_free = |(_, claim): &Entry<'a>| found.contains(&lease_of(claim));
        let (free, locked): (Vec<_>, Vec<_>) = entries.iter().copied().partition(is_free);
        let (mut missing, mut outcome) = (Vec::new(), Ok(()));
        for part in std::iter::once(&free[..]).chain(locked.chunks(1)).filter(|part| !part.is_empty()) {
            let renewed = match self.renew_at_once(home, part).await {
                Ok(Outcome::Done(reply)) => self.answer(home, part, &reply).await,
                Ok(Outcome::RowLocked(error)) | Err(error) => Err(error),
            };
            match renewed {
                Ok(others) => missing.extend(others),
                Err(error) => outcome = Err(error),
            }
        }
        outcome.map(|()| missing)
    }

    async fn renew_at_once(&self, home: Home, entries: &[Entry<'_>]) -> Result<Outcome> {
        let mut by_ttl: BTreeMap<u64, Vec<&Claim>> = BTreeMap::new();
        for (_, claim) in entries {
            by_ttl.entry(to_micros(claim.ttl())).or_default().push(claim);
        }
        let updates = by_ttl.iter().map(|(ttl, claims)| {
            let leases = self.leases(home, claims.iter().copied());
            format!(
                "update {} set expires_at = timestampadd(microsecond, {ttl}, utc_timestamp(6)) where {leases}",
                table(home)
            )
        });
        let updates = updates.collect::<Vec<_>>().join(";");
        self.renew_by(&updates).await
    }

    /// Answers the entries that were renewed; returns the others.
    async fn answer<'a>(&self, home: Home, entries: &[Entry<'a>], reply: &Reply) -> Result<Vec<Entry<'a>>> {
        let renewed: u64 = reply.results.iter().map(|result| result.affected).sum();
        // Usually all are held, and nothing more is asked.
        let held = match renewed == entries.len() as u64 {
            true => None,
            false => Some(self.find(home, entries, "").await?),
        };
        let held = held.as_ref().map(Reply::leases);
        let mut missing = Vec::new();
        for (entry, claim) in entries {
            match held.as_ref().is_none_or(|held| held.contains(&lease_of(claim))) {
                true => entry.answer(RenewalOutcome::HeldFor(claim.ttl())),
                false => missing.push((*entry, *claim)),
            }
        }
        Ok(missing)
    }

    /// The names and holders of those leases that are held.
    async fn find(&self, home: Home, entries: &[Entry<'_>], lock: &str) -> Result<Reply> {
        let leases = self.leases(home, entries.iter().map(|(_, claim)| *claim));
        match self.renew_by(&format!("select name, holder from {} where {leases} {lock}", table(home))).await? {
            Outcome::Done(reply) => Ok(reply),
            Outcome::RowLocked(error) => Err(error),
        }
    }

    async fn renew_by(&self, sql: &str) -> Result<Outcome> {
        self.database.renew(Statement::new("renewing", sql).with(&[])).await
    }

    /// The condition for the leases of these claims that are held. The rows are found by their keys,
    /// and locked in the order of these, so that two statements cannot deadlock.
    fn leases<'a>(&self, home: Home, claims: impl Iterator<Item = &'a Claim>) -> String {
        let mut by_name: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for claim in claims {
            let (mut name, mut holder) = (String::new(), String::new());
            row_name_of(claim).write_literal(&mut name);
            Value::from(claim.holder()).write_literal(&mut holder);
            by_name.entry(name).or_default().push(holder);
        }
        let names = by_name.keys().map(String::as_str).collect::<Vec<_>>().join(",");
        let keys = match home {
            // The list of names finds the rows. One holder can have several names, so pairs are compared.
            Home::Name => {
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
}

fn table(home: Home) -> &'static str {
    if home == Home::Name { "{t}" } else { "{s}" }
}
