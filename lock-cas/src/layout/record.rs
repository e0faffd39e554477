//! The records of names and of the realm, as JSON.

use std::time::{Duration, SystemTime};

use lock_core::kit::saturating_millis;
use lock_core::{Error, ErrorKind, Holder, HolderInfo, LockName, Realm, Result, Share, Space};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::queue::Queue;
use super::term::Term;

const FORMAT: u32 = 1;

/// The holders' record or the queue record of a name. Times ending in `_at` are milliseconds on the server's clock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) name: LockName,
    pub(crate) space: Space,
    pub(crate) realm: Realm,
    /// The last token.
    pub(crate) counter: u64,
    /// Random IDs of the latest writes. They make each body unique, and let a writer recognise a write that was
    /// applied although it was reported as a conflict.
    pub(crate) writes: Vec<u64>,
    pub(crate) written_at: Option<u64>,
    pub(crate) entries: Vec<Entry>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) runs: Option<String>,
    /// The IDs of tickets that have been granted, passed or withdrawn, and may still be in the queue record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) spent_tickets: Vec<u64>,
    /// The beats of the latest priority requests whose writers have got through.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) served_requests: Vec<u64>,
    /// The tickets. Only a queue record has any.
    #[serde(default, skip_serializing_if = "Queue::is_empty")]
    pub(crate) waiting: Queue,
}

impl Record {
    /// The entries that count against the limits of shares.
    pub(crate) fn holders(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter()
    }

    pub(crate) fn note_spent(&mut self, ticket: u64) {
        if !self.spent_tickets.contains(&ticket) {
            self.spent_tickets.push(ticket);
        }
    }

    /// The terms of everything in the record that can end.
    pub(crate) fn terms(&self) -> impl Iterator<Item = &Term> {
        self.entries.iter().map(|entry| &entry.term).chain(self.waiting.terms())
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) kind: Kind,
    pub(crate) holder: Holder,
    pub(crate) info: HolderInfo,
    pub(crate) share: Share,
    pub(crate) token: Option<u64>,
    pub(crate) granted_at: Option<u64>,
    #[serde(flatten)]
    pub(crate) term: Term,
    /// The published value, in Base64.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) value: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kind {
    Lease,
    /// Keeps the name blocked after a revocation or during a minimum hold.
    Vacant,
    /// A waiter, in a record that was written without a queue record. It holds nothing, and is dropped on reading.
    Mark,
    /// The lease of another lock client. It is never stored in the record.
    #[serde(skip)]
    Rival,
}

/// The requests of writers that keep losing races on another record.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct PriorityRecord {
    /// A random ID, which makes each body unique.
    pub(crate) write: u64,
    pub(crate) written_at: Option<u64>,
    pub(crate) requests: Vec<Term>,
}

/// Where automatic pruning continues.
#[derive(Serialize, Deserialize)]
pub(crate) struct PositionRecord {
    /// A random ID, which makes each body unique.
    pub(crate) write: u64,
    /// The backend's cursor, or `None` for the first record.
    pub(crate) cursor: Option<String>,
}

/// The record under the realm's key, and the body of a probe.
#[derive(Serialize, Deserialize)]
pub(crate) struct RealmRecord {
    pub(crate) realm: Realm,
}

#[derive(Serialize)]
struct Versioned<T> {
    leasehold: u32,
    #[serde(flatten)]
    body: T,
}

pub(crate) fn encode(body: &impl Serialize) -> String {
    serde_json::to_string(&Versioned { leasehold: FORMAT, body }).expect("BUG: a record has only text and numbers")
}

pub(crate) fn decode<T: DeserializeOwned>(key: &str, text: &str) -> Result<T> {
    #[derive(Deserialize)]
    struct Header {
        leasehold: u32,
    }
    // The parser's message could quote foreign data, so it is left out.
    let Header { leasehold: format } = serde_json::from_str(text).map_err(|_| foreign(key))?;
    if format > FORMAT {
        let text = format!("the record {key} has format {format}, and this version reads {FORMAT}; upgrade leasehold");
        return Err(Error::refused(ErrorKind::Protocol, text));
    }
    // Parsing a `Versioned` would first copy the whole record into a tree, because of `flatten`.
    serde_json::from_str(text).map_err(|_| foreign(key))
}

pub(crate) fn foreign(key: &str) -> Error {
    let text = format!(
        "the record {key} is damaged or belongs to another program; use another name, or delete it if no process holds it"
    );
    Error::refused(ErrorKind::Protocol, text)
}

/// Rounds up to milliseconds.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

pub(crate) fn unix_millis(time: SystemTime) -> u64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    saturating_millis(since)
}

pub(crate) fn random_id() -> u64 {
    lock_core::random::bits128() as u64
}
