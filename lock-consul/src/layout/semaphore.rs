//! Semaphores, in the format of Consul's own client.
//!
//! The key `<name>/.lock` has a document with the limit and the holders' sessions. A session in it is a holder only
//! while it also has the key `<name>/<session>`: Consul deletes that key with the session, but leaves the document.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use lock_core::{Error, ErrorExt as _, Result};
use serde::{Deserialize, Serialize};

use super::kv::{KvOp, Pair, SEMAPHORE_FLAGS};
use super::record::record_in;

/// The most ended holders that one transaction removes, with two operations each.
const MAX_REMOVED: usize = 24;

#[derive(Default)]
pub(crate) struct Semaphore {
    key: String,
    /// The document's modify index; 0 if there is none.
    index: u64,
    document: Document,
    /// The holders' keys by session. Those of ended sessions do not exist.
    pub(crate) holders: BTreeMap<String, Pair>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Document {
    limit: u32,
    holders: BTreeMap<String, bool>,
}

impl Document {
    fn has_room(&self, permits: u32) -> bool {
        self.holders.is_empty() || self.holders.len() < permits.min(self.limit) as usize
    }
}

pub(crate) struct Addition {
    pub(crate) ops: Vec<KvOp>,
    /// False if the operations only remove ended holders, of which more are left.
    pub(crate) is_complete: bool,
}

impl Semaphore {
    /// Parses the document. The caller adds the keys of its [`sessions`](Semaphore::sessions).
    pub(crate) fn parse(pair: &Pair) -> Result<Semaphore> {
        let document = if !pair.exists() {
            Document { limit: u32::MAX, holders: BTreeMap::new() }
        } else if pair.flags != SEMAPHORE_FLAGS {
            let text = format!("the Consul key {} is in use for something other than a semaphore", pair.key);
            return Err(Error::invalid_config(text));
        } else {
            serde_json::from_slice(&pair.value).map_err(|error| {
                Error::unexpected_reply(format!("the Consul key {} does not contain a valid semaphore", pair.key))
                    .with_source(error)
            })?
        };
        Ok(Semaphore { key: pair.key.clone(), index: pair.modify_index, document, holders: BTreeMap::new() })
    }

    pub(crate) fn sessions(&self) -> Vec<String> {
        self.document.holders.keys().cloned().collect()
    }

    /// The keys of the holders with live sessions.
    pub(crate) fn live(&self) -> impl Iterator<Item = &Pair> {
        self.holders.iter().filter(|(session, pair)| pair.session == **session).map(|(_, pair)| pair)
    }

    /// The key of this session, if it is a holder.
    pub(crate) fn live_key(&self, session: &str) -> Option<&Pair> {
        self.holders.get(session).filter(|pair| pair.session == session)
    }

    fn ended(&self) -> impl Iterator<Item = (&String, &Pair)> {
        self.holders.iter().filter(|(session, pair)| pair.session != **session)
    }

    /// The limit that a holder requested, or the document's limit if the holder is another program.
    pub(crate) fn limit_of(&self, pair: &Pair) -> u32 {
        let permits = record_in(pair).and_then(|record| record.extra.permits);
        permits.map_or(self.document.limit, NonZeroU32::get)
    }

    /// True if there is room for new holders with these limits, once the ended ones are removed.
    pub(crate) fn admits(&self, limits: &[u32]) -> bool {
        let count = self.live().count() + limits.len();
        self.live().map(|pair| self.limit_of(pair)).chain(limits.iter().copied()).all(|limit| limit as usize >= count)
    }

    /// True if a holder with this limit can be added without removing ended ones.
    pub(crate) fn has_room(&self, permits: u32) -> bool {
        self.document.has_room(permits)
    }

    /// Returns the operations that add a holder with this limit, which the semaphore must admit. If too many ended
    /// holders must be removed first, the operations only remove some of them.
    ///
    /// An ended holder stays in the document while there is room. Otherwise its key is locked and deleted. Consul
    /// refuses that during the lock-delay, when a holder whose session ended early may still be using its permit.
    pub(crate) fn add(&self, session: &str, permits: u32) -> Addition {
        let mut document = self.document.clone();
        let mut ops = Vec::new();
        if !document.has_room(permits) {
            ops = self.remove_ended_from(&mut document, session);
        }
        let is_complete = self.ended().count() <= MAX_REMOVED || document.has_room(permits);
        if is_complete {
            document.limit = self.limit(&document, permits);
            document.holders.insert(session.to_owned(), true);
        }
        ops.push(self.write(&document));
        Addition { ops, is_complete }
    }

    /// Removes some ended holders from this snapshot, and returns the operations that must accompany its write.
    pub(crate) fn remove_ended(&mut self, session: &str) -> Vec<KvOp> {
        let mut document = self.document.clone();
        let ops = self.remove_ended_from(&mut document, session);
        self.document = document;
        ops
    }

    /// The returned operations fail during the lock-delay of a removed holder. They need any live `session`.
    fn remove_ended_from(&self, document: &mut Document, session: &str) -> Vec<KvOp> {
        let mut ops = Vec::new();
        for (ended, pair) in self.ended().take(MAX_REMOVED) {
            ops.extend([KvOp::lock(&pair.key, session, b"", SEMAPHORE_FLAGS), KvOp::delete(&pair.key)]);
            document.holders.remove(ended);
        }
        ops
    }

    /// The operations that replace a holder by another session, or remove it.
    pub(crate) fn replace(&self, session: &str, by: Option<&str>) -> Vec<KvOp> {
        let mut document = self.document.clone();
        document.holders.remove(session);
        // A blocker inherits the limit of the holder that it replaces.
        let own = match self.holders.get(session) {
            Some(pair) if by.is_some() => self.limit_of(pair),
            _ => u32::MAX,
        };
        document.limit = self.limit(&document, own);
        document.holders.extend(by.map(|session| (session.to_owned(), true)));
        self.write_or_delete(&document)
    }

    /// Adds a holder to this snapshot, which must admit it and [have room](Semaphore::has_room).
    pub(crate) fn insert(&mut self, key: Pair, permits: u32) {
        self.document.limit = self.limit(&self.document, permits);
        self.document.holders.insert(key.session.clone(), true);
        self.holders.insert(key.session.clone(), key);
    }

    /// Removes a holder from this snapshot.
    pub(crate) fn remove(&mut self, session: &str) {
        self.document.holders.remove(session);
        self.holders.remove(session);
        self.document.limit = self.limit(&self.document, u32::MAX);
    }

    /// The operations that store this snapshot's document, unless the stored one has changed.
    pub(crate) fn save(&self) -> Vec<KvOp> {
        self.write_or_delete(&self.document)
    }

    fn write_or_delete(&self, document: &Document) -> Vec<KvOp> {
        if document.holders.is_empty() {
            // Consul returns the index of a write, but not that of a deletion.
            return vec![self.write(document), KvOp::delete(&self.key)];
        }
        vec![self.write(document)]
    }

    /// The smallest limit among the holders of a new document. Other programs apply it to all holders.
    fn limit(&self, document: &Document, own: u32) -> u32 {
        let others = document.holders.keys().filter_map(|session| self.holders.get(session));
        let limits = others.map(|pair| if pair.is_held() { self.limit_of(pair) } else { self.document.limit });
        let smallest = limits.fold(own, u32::min);
        if smallest == u32::MAX { self.document.limit } else { smallest }
    }

    fn write(&self, document: &Document) -> KvOp {
        let value = serde_json::to_vec(document).expect("BUG: text and numbers are JSON");
        KvOp::set_if(&self.key, self.index, &value, SEMAPHORE_FLAGS)
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    /// A semaphore whose holders have these limits; 0 for one that has ended.
    fn semaphore(limit: u32, holders: &[u32]) -> Semaphore {
        let holders: BTreeMap<_, _> = (holders.iter().enumerate())
            .map(|(at, permits)| {
                let session = format!("s{at}");
                let record =
                    format!(r#"{{"holder":"{at:032x}","host":"h","pid":7,"session":"s{at}","permits":{permits}}}"#);
                let pair = match permits {
                    0 => Pair { key: format!("n/{session}"), ..Pair::default() },
                    _ => Pair {
                        key: format!("n/{session}"),
                        value: record.into_bytes(),
                        session: session.clone(),
                        modify_index: 5,
                        ..Pair::default()
                    },
                };
                (session, pair)
            })
            .collect();
        let document = Document { limit, holders: holders.keys().map(|session| (session.clone(), true)).collect() };
        Semaphore { key: "n/.lock".to_owned(), index: 9, document, holders }
    }

    fn texts(ops: &[KvOp]) -> String {
        serde_json::to_string(ops).unwrap()
    }

    #[test]
    fn admission_uses_smallest_limit_of_live_holders() {
        assert!(semaphore(3, &[3, 3]).admits(&[3]) && !semaphore(3, &[3, 3]).admits(&[2]));
        assert!(!semaphore(2, &[3, 2]).admits(&[4]));
        assert!(semaphore(3, &[3, 0, 0]).admits(&[2]));
        assert!(semaphore(4, &[4]).admits(&[3, 4]) && !semaphore(4, &[4]).admits(&[2, 4]));
    }

    #[test]
    fn ended_holder_is_removed_only_when_room_is_needed() {
        let locks_ended =
            |semaphore: Semaphore| texts(&semaphore.add("new", 3).ops).contains(r#""Verb":"lock","Key":"n/s0""#);
        assert!(!locks_ended(semaphore(3, &[0])) && !locks_ended(semaphore(3, &[0, 3])));
        assert!(locks_ended(semaphore(3, &[0, 3, 3])));
        assert!(locks_ended(semaphore(1, &[0])), "an ended holder with the limit 1 should be removed");
    }

    #[test]
    fn excess_ended_holders_are_removed_first() {
        let many = semaphore(30, &[0; 30]);
        assert!(!many.add("new", 5).is_complete && many.add("new", 7).is_complete);
    }

    #[test]
    fn document_has_smallest_limit_of_remaining_holders() {
        let limit = |ops: &[KvOp]| {
            let json = serde_json::to_value(ops.last().unwrap()).unwrap();
            let value = STANDARD.decode(json["Value"].as_str().unwrap()).unwrap();
            serde_json::from_slice::<Document>(&value).unwrap().limit
        };
        assert_eq!(limit(&semaphore(2, &[3, 2]).replace("s1", None)), 3, "the limit should rise");
        assert_eq!(limit(&semaphore(2, &[3, 2]).replace("s1", Some("blocker"))), 2);
        assert_eq!(limit(&semaphore(3, &[3]).add("new", 2).ops), 2);
        assert_eq!(
            texts(&semaphore(3, &[3]).replace("s0", None)).matches("Verb").count(),
            2,
            "the document should be deleted"
        );
    }
}
