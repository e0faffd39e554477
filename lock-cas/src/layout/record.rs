//! The records of names and of the realm, as JSON.

use std::time::{Duration, SystemTime};

use lock_core::{Error, ErrorKind, Holder, HolderInfo, LockName, Realm, Result, Share, Space};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const FORMAT: u32 = 1;

/// Everything that is stored about one name. Times ending in `_at` are milliseconds on the server's clock.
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
    /// Versions without a queue ignore this field, and drop it when they write.
    #[serde(default, skip_serializing_if = "Queue::is_empty")]
    pub(crate) queue: Queue,
}

impl Record {
    /// The terms of everything in the record that can end.
    pub(crate) fn terms(&self) -> impl Iterator<Item = &Term> {
        let tickets = self.queue.tickets.iter().filter_map(|ticket| ticket.term.as_ref());
        let evicted = self.queue.evicted.iter().map(|evicted| &evicted.term);
        self.entries.iter().map(|entry| &entry.term).chain(tickets).chain(evicted)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Queue {
    /// Sorted by `since`.
    pub(crate) tickets: Vec<Ticket>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) evicted: Vec<Evicted>,
}

impl Queue {
    pub(crate) fn is_empty(&self) -> bool {
        self.tickets.is_empty() && self.evicted.is_empty()
    }
}

/// A waiter's entry in the queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Ticket {
    pub(crate) holder: Holder,
    pub(crate) info: HolderInfo,
    pub(crate) share: Share,
    /// When the waiter arrived, raised so that it sorts after the existing tickets.
    pub(crate) since: u64,
    /// The TTL of its claim.
    pub(crate) ttl_ms: u64,
    /// The ticket lapses at the end of this term. It has none while it blocks no other claim.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) term: Option<Term>,
    /// The term is that of a roll call, which the waiter answers by removing it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_called: bool,
}

/// Tells the owner of a ticket that an operator has removed it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Evicted {
    pub(crate) holder: Holder,
    pub(crate) since: u64,
    pub(crate) term: Term,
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
    /// A waiter of a version without a queue. It keeps out claims with a greater limit.
    Mark,
    /// The lease of another lock client. It is never stored in the record.
    #[serde(skip)]
    Rival,
}

/// How long an entry lasts.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Term {
    /// A random value that each renewal replaces.
    pub(crate) beat: u64,
    pub(crate) ttl_ms: u64,
    /// An upper bound on its end.
    pub(crate) ends_at: Option<u64>,
}

/// The record under the realm's key, and the body of a probe.
#[derive(Serialize, Deserialize)]
pub(crate) struct RealmRecord {
    pub(crate) realm: Realm,
}

#[derive(Serialize, Deserialize)]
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
    struct Nothing {}
    let format = serde_json::from_str::<Versioned<Nothing>>(text).map(|header| header.leasehold);
    if let Ok(format @ 2..) = format {
        let text = format!("the record {key} has format {format}, and this version reads {FORMAT}; upgrade leasehold");
        return Err(Error::refused(ErrorKind::Protocol, text));
    }
    // The parser's message could quote foreign data, so it is left out.
    serde_json::from_str::<Versioned<T>>(text).map(|record| record.body).map_err(|_| foreign(key))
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
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

pub(crate) fn random_id() -> u64 {
    lock_core::random::bits128() as u64
}
