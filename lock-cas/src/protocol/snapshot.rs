//! [`Snapshot`]: a record as one reply showed it.

use std::collections::BTreeMap;
use std::time::Duration;

use lock_core::{Holder, HolderInfo, LockName, Moment, Realm, Result, Share, Space};

use super::draft::{Draft, Tactic};
use super::expiry::Times;
use super::queue::QueueView;
use crate::backend::{Read, Rival, Stamp};
use crate::config::CasConfig;
use crate::layout::queue::Queue;
use crate::layout::record::{Entry, Kind, Record, decode, foreign, millis, unix_millis};
use crate::layout::term::Term;

#[derive(Clone)]
pub(super) struct Snapshot<V> {
    /// `None` if the record does not exist.
    pub(super) version: Option<V>,
    pub(super) record: Record,
    pub(super) stamp: Stamp,
    /// When the call was sent.
    pub(super) sent: Moment,
}

impl<V> Snapshot<V> {
    /// Parses a reply. A record that is missing or has no body counts as an empty one of this name and realm.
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
                spent_tickets: Vec::new(),
                served_requests: Vec::new(),
                waiting: Queue::default(),
            },
        };
        if record.name != *name || record.space != space {
            return Err(foreign(key));
        }
        record.entries.retain(|entry| entry.kind != Kind::Mark);
        let Some(stored) = stored else { return Ok(Snapshot { version: None, record, stamp, sent }) };
        // Once another lock client has taken the record, the entries in its body are void.
        if let Some(rival) = stored.rival {
            record.entries = vec![rival_entry(rival)];
        } else if stored.is_superseded {
            record.entries.clear();
        }
        Ok(Snapshot { version: Some(stored.version), record, stamp, sent })
    }

    /// Returns a draft without the entries that had ended at `as_of`, and with a view of the queue if one is given.
    pub(super) fn draft<'a>(
        &self,
        config: &'a CasConfig,
        first_seen: &'a BTreeMap<u64, Moment>,
        queue: Option<&Snapshot<V>>,
        as_of: Moment,
        now: Moment,
    ) -> Draft<'a> {
        let date = self.stamp.date.map(unix_millis);
        let times = Times { config, first_seen, as_of, date, date_age: now.since(self.sent) };
        let has_ended = |term: &Term| times.until_proof(term).is_zero();
        let mut record = self.record.clone();
        // Found before the ended entries are dropped, because a waiter's turn may have begun with their expiry.
        let last_expiry = record.terms().filter(|term| has_ended(term)).filter_map(|term| term.ends_at).max();
        record.entries.retain(|entry| !has_ended(&entry.term));
        record.waiting.evicted.retain(|evicted| !has_ended(&evicted.term));
        let queue = match queue {
            Some(queue) => QueueView::new(&record, last_expiry.max(record.written_at), &queue.record, &times),
            None => QueueView::default(),
        };
        Draft {
            record,
            queue,
            times,
            token_floor: self.stamp.token_floor,
            quiet_for: Duration::ZERO,
            is_contended: false,
            tactic: Tactic::Race,
            may_be_applied: false,
            must_write: false,
            is_urgent: false,
            validity_left: None,
        }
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
