//! [`HighestTokens`]: the marks of each name, and the realm whose tokens are admitted.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::rule::{self, Marks, NameMarks};
use crate::types::{FencingToken, LockName, Realm, Result};

/// The marks of each name, and the realm whose tokens are admitted.
#[derive(Clone, Default)]
pub(super) struct HighestTokens {
    /// Empty for a new fence. There are two while every lease so far had both.
    current: Vec<Realm>,
    names: BTreeMap<LockName, NameMarks>,
    /// Number of marks in all names and realms.
    len: usize,
}

/// One change of a fence. Each record has a realm: tokens of the last record's realm are admitted.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Record {
    realm: Realm,
    /// The name and the highest number; `None` for a realm that was adopted and has no token yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    seen: Option<(LockName, u64)>,
    /// The highest number of an exclusive token, if it is not the highest of all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    exclusive: Option<u64>,
    /// Set only during a move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    also: Option<SecondRealm>,
}

/// The marks in a lease's second realm. They share a record with the first, so that a crash cannot separate the two.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SecondRealm {
    realm: Realm,
    seen: u64,
    exclusive: u64,
    /// True if this realm is current too.
    current: bool,
}

impl Record {
    fn adoption(realm: &Realm) -> Record {
        Record { realm: realm.clone(), seen: None, exclusive: None, also: None }
    }

    /// The record of one lease's marks in its one or two realms.
    fn of_lease(name: &LockName, mut raised: Vec<(Realm, Marks)>, current: &[Realm]) -> Record {
        // The record's realm becomes the current one, so it goes first.
        raised.sort_by_key(|(realm, _)| current.first() != Some(realm));
        let mut raised = raised.into_iter();
        let (realm, marks) = raised.next().expect("BUG: a lease has a token");
        let exclusive = (marks.exclusive != marks.all).then_some(marks.exclusive);
        let also = raised.next().map(|(realm, marks)| SecondRealm {
            current: current.contains(&realm),
            realm,
            seen: marks.all,
            exclusive: marks.exclusive,
        });
        Record { realm, seen: Some((name.clone(), marks.all)), exclusive, also }
    }
}

impl HighestTokens {
    /// The record to store before this token is admitted; `None` if the token is already known.
    pub(super) fn admit(&self, name: &LockName, token: &FencingToken) -> Result<Option<Record>> {
        let unused = NameMarks::default();
        let seen = self.names.get(name).unwrap_or(&unused);
        let admission = rule::admit(&self.current, seen, token).map_err(|refusal| {
            let has_seen = match (self.highest(name), self.realm()) {
                (Some(highest), _) => format!("has seen {highest}"),
                (None, Some(realm)) => format!("belongs to realm {realm}"),
                (None, None) => "is unused".to_owned(),
            };
            let adopt = "run: leasehold fence adopt --file FILE \"$(leasehold realm)\"";
            refusal.into_error(token, format_args!(" for {name:?}"), has_seen, adopt)
        })?;
        Ok(match admission.raised {
            Some(raised) => Some(Record::of_lease(name, raised, &admission.current)),
            None if admission.current == self.current => None,
            // A known token has decided between two current realms.
            None => admission.current.first().map(Record::adoption),
        })
    }

    /// The record to store before this realm is adopted; `None` if it already is the fence's only realm.
    pub(super) fn adopt(&self, realm: &Realm) -> Option<Record> {
        (self.current != std::slice::from_ref(realm)).then(|| Record::adoption(realm))
    }

    pub(super) fn apply(&mut self, record: Record) {
        // Share the text of the realm between the names.
        let realm = self.current.iter().find(|known| **known == record.realm).cloned().unwrap_or(record.realm);
        self.current.clear();
        self.current.push(realm.clone());
        let Some((name, all)) = record.seen else { return };
        let mut raised = vec![(realm, Marks { exclusive: record.exclusive.unwrap_or(all), all })];
        if let Some(second) = record.also {
            if second.current {
                self.current.push(second.realm.clone());
            }
            raised.push((second.realm, Marks { exclusive: second.exclusive, all: second.seen }));
        }
        let marks = self.names.entry(name).or_default();
        let len_before = marks.realms.len();
        marks.raise(raised);
        self.len += marks.realms.len() - len_before;
    }

    /// The current realm. Of two, it is the old store's.
    pub(super) fn realm(&self) -> Option<&Realm> {
        self.current.first()
    }

    pub(super) fn highest(&self, name: &LockName) -> Option<FencingToken> {
        let seen = self.names.get(name)?.in_realm(self.realm()?)?;
        Some(seen.marks.highest(&seen.realm))
    }

    pub(super) fn list(&self) -> Vec<(LockName, FencingToken)> {
        self.names.keys().filter_map(|name| Some((name.clone(), self.highest(name)?))).collect()
    }

    /// Number of marks in all names and realms.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// A short list of records with this content.
    pub(super) fn records(&self) -> Vec<Record> {
        // A name's last record says which realms its last lease had, so the other realms go before it.
        let mut records = Vec::new();
        let mut last_leases = Vec::new();
        for (name, marks) in &self.names {
            let mut last_lease = Vec::new();
            for seen in &marks.realms {
                let raised = (seen.realm.clone(), seen.marks);
                if seen.is_last {
                    last_lease.push(raised);
                } else {
                    records.push(Record::of_lease(name, vec![raised], &self.current));
                }
            }
            last_leases.push(Record::of_lease(name, last_lease, &self.current));
        }
        records.append(&mut last_leases);
        if let Some(realm) = self.realm()
            && records.last().is_none_or(|last| last.realm != *realm)
        {
            records.push(Record::adoption(realm));
        }
        records
    }

    /// True if no mark in `earlier` is missing or lower here.
    pub(super) fn includes(&self, earlier: &HighestTokens) -> bool {
        if self.current.is_empty() && !earlier.current.is_empty() {
            return false;
        }
        earlier.names.iter().all(|(name, marks)| {
            marks.realms.iter().all(|seen| {
                let later = self.names.get(name).and_then(|marks| marks.in_realm(&seen.realm));
                later.is_some_and(|later| {
                    later.marks.all >= seen.marks.all && later.marks.exclusive >= seen.marks.exclusive
                })
            })
        })
    }
}
