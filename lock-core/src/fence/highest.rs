//! [`HighestTokens`]: the highest tokens of each name, for each realm, and the realm whose tokens
//! are admitted.

use std::collections::{BTreeMap, HashMap};

use serde::{Deserialize, Serialize};

use super::marks::Marks;
use crate::types::{Error, ErrorKind, FencingToken, LockName, Realm, Result, Share};

/// The highest tokens of each name, for each realm, and the realm whose tokens are admitted.
#[derive(Clone, Default)]
pub(super) struct HighestTokens {
    realm: Option<Realm>,
    numbers: HashMap<Realm, Numbers>,
}

/// The marks of each name in one realm.
type Numbers = BTreeMap<LockName, Marks>;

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
}

impl Marks {
    fn record(self, realm: &Realm, name: &LockName) -> Record {
        let exclusive = (self.exclusive != self.all).then_some(self.exclusive);
        Record { realm: realm.clone(), seen: Some((name.clone(), self.all)), exclusive }
    }

    fn token(self, realm: &Realm) -> FencingToken {
        let share = if self.exclusive == self.all { Share::Lock } else { Share::Read };
        FencingToken::new(realm.clone(), self.all).of_share(share)
    }
}

impl HighestTokens {
    /// The record to store before this token is admitted; `None` if the token is already known.
    pub(super) fn admit(&self, name: &LockName, token: &FencingToken) -> Result<Option<Record>> {
        // During a move, a later holder may have written before the fence changed its realm.
        for token in token.in_each_store().filter(|_| token.in_new_store().is_some()) {
            if let Some(marks) = self.numbers.get(token.realm()).and_then(|numbers| numbers.get(name)) {
                marks.admit(&token, format_args!(" for {name:?}"))?;
            }
        }
        let of_realm = self.realm.as_ref().and_then(|realm| token.in_realm(realm));
        let token = of_realm.as_ref().unwrap_or(token);
        if let Some(realm) = self.realm.as_ref().filter(|realm| *realm != token.realm()) {
            let highest = match self.highest(name) {
                Some(highest) => format!("has seen {highest}"),
                None => format!("belongs to realm {realm}"),
            };
            return Err(Error::refused(
                ErrorKind::Fenced,
                format!(
                    "the fence refuses token {token} for {name:?}: it {highest}, and tokens from different realms are \
                     not comparable; if the store was replaced, restored or upgraded, stop its old lock holders and \
                     run: leasehold fence adopt --file FILE \"$(leasehold realm)\""
                ),
            ));
        }
        let before = self.marks(name);
        let after = before.unwrap_or_default().admit(token, format_args!(" for {name:?}"))?;
        Ok((before != Some(after)).then(|| after.record(token.realm(), name)))
    }

    /// The record to store before this realm is adopted; `None` if it already is the fence's realm.
    pub(super) fn adopt(&self, realm: &Realm) -> Option<Record> {
        (self.realm.as_ref() != Some(realm)).then(|| Record { realm: realm.clone(), seen: None, exclusive: None })
    }

    pub(super) fn apply(&mut self, record: Record) {
        if self.realm.as_ref() != Some(&record.realm) {
            self.realm = Some(record.realm.clone());
        }
        if let Some((name, number)) = record.seen {
            let marks = self.numbers.entry(record.realm).or_default().entry(name).or_default();
            marks.all = number.max(marks.all);
            marks.exclusive = record.exclusive.unwrap_or(number).max(marks.exclusive);
        }
    }

    pub(super) fn realm(&self) -> Option<&Realm> {
        self.realm.as_ref()
    }

    pub(super) fn highest(&self, name: &LockName) -> Option<FencingToken> {
        Some(self.marks(name)?.token(self.realm.as_ref()?))
    }

    pub(super) fn list(&self) -> Vec<(LockName, FencingToken)> {
        let Some((realm, numbers)) = self.admitted() else { return Vec::new() };
        numbers.iter().map(|(name, marks)| (name.clone(), marks.token(realm))).collect()
    }

    fn marks(&self, name: &LockName) -> Option<Marks> {
        self.admitted()?.1.get(name).copied()
    }

    /// The realm whose tokens are admitted, with its numbers, if it has any.
    fn admitted(&self) -> Option<(&Realm, &Numbers)> {
        self.numbers.get_key_value(self.realm.as_ref()?)
    }

    /// Number of names in all realms.
    pub(super) fn len(&self) -> usize {
        self.numbers.values().map(BTreeMap::len).sum()
    }

    /// The shortest list of records with this content. The realm whose tokens are admitted comes
    /// last.
    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        let admitted = self.realm.as_ref();
        let earlier = self.numbers.keys().filter(move |realm| Some(*realm) != admitted);
        let seen = earlier.chain(admitted).flat_map(|realm| {
            let numbers = self.numbers.get(realm).into_iter().flatten();
            numbers.map(|(name, marks)| marks.record(realm, name))
        });
        let adopted = admitted.filter(|realm| !self.numbers.contains_key(realm));
        seen.chain(adopted.map(|realm| Record { realm: realm.clone(), seen: None, exclusive: None }))
    }

    /// True if no mark in `earlier` is missing or lower here.
    pub(super) fn includes(&self, earlier: &HighestTokens) -> bool {
        let knows = |realm: &Realm, name: &LockName, marks: &Marks| {
            let later = self.numbers.get(realm).and_then(|numbers| numbers.get(name));
            later.is_some_and(|later| later.all >= marks.all && later.exclusive >= marks.exclusive)
        };
        (earlier.realm.is_none() || self.realm.is_some())
            && earlier
                .numbers
                .iter()
                .all(|(realm, numbers)| numbers.iter().all(|(name, marks)| knows(realm, name, marks)))
    }
}
