//! [`Snapshot`]: a record as one reply showed it. [`Memory`]: what a handle remembers about a name.

use std::collections::BTreeMap;
use std::time::Duration;

use lock_core::internal::Backoff;
use lock_core::{Holder, HolderInfo, LockName, Moment, Realm, Result, Share, Space};

use super::claim::Seen;
use crate::backend::{Read, Rival, Stamp};
use crate::layout::record::{Entry, Kind, Queue, Record, Term, decode, foreign, millis, unix_millis};

/// How long observations of an unused name are kept. Forgetting them only delays a takeover.
const MAX_IDLE: Duration = Duration::from_secs(3600);

pub(super) struct Snapshot<V> {
    /// `None` if the record does not exist.
    pub(super) version: Option<V>,
    pub(super) record: Record,
    pub(super) stamp: Stamp,
    /// When the call was sent.
    pub(super) sent: Moment,
}

impl<V> Snapshot<V> {
    pub(super) fn decode(
        key: &str,
        name: &LockName,
        space: Space,
        realm: &Realm,
        read: Read<V>,
        sent: Moment,
    ) -> Result<Snapshot<V>> {
        let Read { stored, stamp } = read;
        let mut record = match stored.as_ref().and_then(|stored| stored.body.as_ref()) {
            Some(body) => decode::<Record>(key, body)?,
            None => Record {
                name: name.clone(),
                space,
                realm: realm.clone(),
                counter: stamp.token_floor,
                writes: Vec::new(),
                written_at: None,
                entries: Vec::new(),
                runs: None,
                queue: Queue::default(),
            },
        };
        if (&record.name, record.space) != (name, space) {
            return Err(foreign(key));
        }
        let version = stored.map(|stored| {
            if stored.is_superseded || stored.rival.is_some() {
                record.entries = stored.rival.into_iter().map(rival_entry).collect();
            }
            stored.version
        });
        Ok(Snapshot { version, record, stamp, sent })
    }
}

fn rival_entry(rival: Rival) -> Entry {
    Entry {
        kind: Kind::Rival,
        holder: Holder::from_u128(0),
        info: HolderInfo::new(rival.name, 0, ""),
        share: Share::Lock,
        token: None,
        granted_at: None,
        term: Term { beat: rival.beat, ttl_ms: millis(rival.ttl), ends_at: rival.ends.map(unix_millis) },
        value: None,
    }
}

pub(super) struct Memory<V> {
    /// The result of the last transaction, if it succeeded.
    pub(super) last: Option<Snapshot<V>>,
    /// When each current beat was first seen.
    pub(super) first_seen: BTreeMap<u64, Moment>,
    /// The pauses of steps that yield to holders. It lasts until such a step gets through.
    pub(super) backoff: Option<Backoff>,
    /// The last token, and when it was first seen.
    counter: (u64, Moment),
}

impl<V: Clone> Memory<V> {
    pub(super) fn new(now: Moment) -> Memory<V> {
        Memory { last: None, first_seen: BTreeMap::new(), backoff: None, counter: (0, now) }
    }

    /// Notes the beats of a record whose reply arrived before `now`.
    pub(super) fn observe(&mut self, record: &Record, now: Moment) {
        let beats = record.terms().map(|term| term.beat);
        self.first_seen = beats.map(|beat| (beat, self.first_seen.get(&beat).copied().unwrap_or(now))).collect();
        if self.counter.0 != record.counter {
            self.counter = (record.counter, now);
        }
    }

    pub(super) fn keep(&mut self, snapshot: Snapshot<V>, now: Moment) -> Seen<V> {
        self.observe(&snapshot.record, now);
        let version = snapshot.version.clone();
        self.last = Some(snapshot);
        Seen { version, quiet_for: self.quiet_for(now) }
    }

    /// How long this process has seen no new token.
    pub(super) fn quiet_for(&self, now: Moment) -> Duration {
        now.since(self.counter.1)
    }

    pub(super) fn is_useful(&self, now: Moment) -> bool {
        self.last.as_ref().is_some_and(|last| last.record.terms().next().is_some() && now.since(last.sent) < MAX_IDLE)
    }
}
