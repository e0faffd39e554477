//! [`HolderRecord`]: the holder in the value of a key, or in the name of a session.

use std::num::NonZeroU32;
use std::time::Duration;

use lock_core::kit::{self, unix_seconds};
use lock_core::{Claim, FencingToken, HeldBy, Holder, Realm, Share};
use serde::{Deserialize, Serialize};

use crate::layout::hold::Hold;
use crate::layout::kv::Pair;

/// The holder in the value of a key. The value of a holder that publishes one is that value alone,
/// as other programs expect it; its record is then the name of its session.
pub(crate) type HolderRecord = kit::HolderRecord<Extra>;

/// The fields of this store.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Extra {
    /// The session that has the key. It tells a record from a value that looks like one: nobody
    /// knows it beforehand.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    session: String,
    /// Number of permits, for the holder of one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    permits: Option<NonZeroU32>,
}

/// A session that blocks a name although nobody holds it.
#[derive(Clone, Debug)]
pub(crate) struct Blocker {
    pub(crate) id: String,
    pub(crate) ttl: Duration,
    /// `None` after a break.
    pub(crate) hold: Option<Hold>,
}

/// Encodes the record of a claim on this session; in the name of a session the id is empty.
pub(crate) fn encode_claim(claim: &Claim, session: &str) -> Vec<u8> {
    let permits = match claim.share() {
        Share::Permit(permits) => Some(permits),
        _ => None,
    };
    HolderRecord::of(claim, unix_seconds(), Extra { session: session.to_owned(), permits }).encode()
}

/// Encodes the record that blocks a name although nobody holds it.
pub(crate) fn encode_vacant(evicted: Option<&HolderRecord>, blocker: &Blocker) -> Vec<u8> {
    let permits = evicted.and_then(|record| record.extra.permits);
    let holder = blocker.hold.map_or_else(Holder::fresh, |hold| hold.encode(&blocker.id));
    HolderRecord::blocker(holder, evicted, Extra { session: blocker.id.clone(), permits }).encode()
}

/// The record in the value of a key that a session has.
pub(crate) fn record_in(pair: &Pair) -> Option<HolderRecord> {
    HolderRecord::decode(&pair.value).filter(|record| record.extra.session == pair.session)
}

/// The minimum hold that blocks this key.
pub(crate) fn hold_in(pair: &Pair) -> Option<Hold> {
    hold_of(&record_in(pair)?)
}

fn hold_of(record: &HolderRecord) -> Option<Hold> {
    Hold::decode(record.holder, &record.extra.session).filter(|_| record.revoked)
}

/// Shows a key as still locked if its hold has outlived a session that ended with its agent.
pub(crate) fn with_lasting_hold(mut pair: Pair) -> Pair {
    /// A later end was written by a wrong clock, and no session would limit it.
    const PLAUSIBLE: Duration = Duration::from_secs(48 * 60 * 60);
    if pair.session.is_empty()
        && let Some(record) = HolderRecord::decode(&pair.value)
        && hold_of(&record).and_then(Hold::remaining).is_some_and(|time| time <= PLAUSIBLE)
    {
        pair.session = record.extra.session;
    }
    pair
}

impl Extra {
    /// Number of permits, for the holder of one.
    pub(crate) fn permits(&self) -> Option<NonZeroU32> {
        self.permits
    }
}

/// The holder that this record describes, whose key was created at this index.
pub(crate) fn held_by(record: HolderRecord, realm: &Realm, create_index: u64) -> HeldBy {
    let mut by = HeldBy::holder(record.holder);
    by.held_for = record.held_for();
    by.remaining = hold_of(&record).and_then(Hold::remaining);
    by.vacant = record.revoked;
    by.share = record.extra.permits.map_or(Share::Lock, Share::Permit);
    by.token = (!record.revoked).then(|| FencingToken::new(realm.clone(), create_index));
    by.info = Some(record.info);
    by
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_value_that_names_its_own_session_is_a_record() {
        let json = format!(r#"{{"holder":"{:032x}","host":"h","pid":7,"session":"s","permits":3}}"#, 0xab);
        let pair = |session: &str| Pair {
            value: json.clone().into_bytes(),
            session: session.to_owned(),
            modify_index: 1,
            ..Pair::default()
        };
        let record = record_in(&pair("s")).unwrap();
        assert_eq!(record.extra.permits, NonZeroU32::new(3));
        assert_eq!(String::from_utf8(record.encode()).unwrap(), json);
        assert!(record_in(&pair("t")).is_none(), "a leader may publish a text that looks like a record");
    }
}
