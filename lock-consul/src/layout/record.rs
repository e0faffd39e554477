//! The records of holders, and of sessions that block a name without a holder.

use std::num::NonZeroU32;
use std::time::{Duration, SystemTime};

use lock_core::kit::{self, unix_seconds};
use lock_core::{Claim, FencingToken, HeldBy, Holder, Realm, Share};
use serde::{Deserialize, Serialize};

use super::kv::Pair;

/// The value of a held key. If the holder publishes a value, the key has only that, as other programs expect, and
/// the record is the name of its session.
pub(crate) type HolderRecord = kit::HolderRecord<Extra>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Extra {
    /// Distinguishes a record from a published value that looks like one, since nobody knows the ID beforehand.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    session: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) permits: Option<NonZeroU32>,
}

/// A session that blocks a name although nobody holds it.
pub(crate) struct Blocker {
    pub(crate) id: String,
    pub(crate) ttl: Duration,
    /// `None` after a break.
    pub(crate) hold: Option<Hold>,
}

/// Encodes a claim's record. For the name of a session, `session` is empty.
pub(crate) fn encode_claim(claim: &Claim, session: &str) -> Vec<u8> {
    let permits = if let Share::Permit(permits) = claim.share() { Some(permits) } else { None };
    HolderRecord::of(claim, unix_seconds(), Extra { session: session.to_owned(), permits }).encode()
}

pub(crate) fn encode_vacant(evicted: Option<&HolderRecord>, blocker: &Blocker) -> Vec<u8> {
    let permits = evicted.and_then(|record| record.extra.permits);
    let holder = blocker.hold.map_or_else(Holder::fresh, |hold| hold.encode(&blocker.id));
    HolderRecord::blocker(holder, evicted, Extra { session: blocker.id.clone(), permits }).encode()
}

pub(crate) fn record_in(pair: &Pair) -> Option<HolderRecord> {
    HolderRecord::decode(&pair.value).filter(|record| record.extra.session == pair.session)
}

/// The holder in a key's record, unless the record only blocks the key.
pub(crate) fn holder_in(pair: &Pair) -> Option<Holder> {
    record_in(pair).filter(|record| !record.revoked).map(|record| record.holder)
}

pub(crate) fn hold_in(pair: &Pair) -> Option<Hold> {
    hold_of(&record_in(pair)?)
}

fn hold_of(record: &HolderRecord) -> Option<Hold> {
    if !record.revoked {
        return None;
    }
    Hold::decode(record.holder, &record.extra.session)
}

/// Shows a key as still locked if its hold has outlived a session that ended with its agent.
pub(crate) fn with_lasting_hold(mut pair: Pair) -> Pair {
    /// A later end was written by a wrong clock, and no session would limit it.
    const PLAUSIBLE: Duration = Duration::from_hours(48);
    if pair.session.is_empty()
        && let Some(record) = HolderRecord::decode(&pair.value)
        && hold_of(&record).and_then(Hold::remaining).is_some_and(|time| time <= PLAUSIBLE)
    {
        pair.session = record.extra.session;
    }
    pair
}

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

/// The first half of a session's random ID.
pub(crate) fn session_number(id: &str) -> u64 {
    let digits: String = id.chars().filter(char::is_ascii_hexdigit).take(16).collect();
    u64::from_str_radix(&digits, 16).unwrap_or_default()
}

/// A minimum hold. Any client may end it once its wall clock has passed the end *and* the timer has run out.
///
/// It is stored in the holder ID of the blocking record, which is otherwise random and which no version
/// interprets: 64 bits of the session ID as a marker, 16 for the timer, and 48 for the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hold {
    pub(crate) timer: Timer,
    /// Milliseconds since 1970, by the releasing host's clock.
    until: u64,
}

/// How the servers measure a hold on their monotonic clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timer {
    /// They do not, so the hold lasts as long as its session.
    None = 0,
    /// By the lock-delay of a deleted key.
    LockDelay = 1,
    /// By a session without keys.
    Session = 2,
}

const TIME_BITS: u32 = 48;
const MAX_TIME: u64 = (1 << TIME_BITS) - 1;

impl Hold {
    /// A hold of this length from now, without a timer.
    pub(crate) fn lasting(time: Duration) -> Hold {
        let until = u64::try_from((wall_clock() + time).as_millis() + 1).unwrap_or(MAX_TIME);
        Hold { timer: Timer::None, until: until.min(MAX_TIME) }
    }

    pub(crate) fn encode(self, session: &str) -> Holder {
        let low = ((self.timer as u64) << TIME_BITS) | self.until;
        Holder::from_u128((u128::from(session_number(session)) << 64) | u128::from(low))
    }

    /// `None` for a random ID. A break leaves one, and so does a hold that was stored without its end.
    pub(crate) fn decode(holder: Holder, session: &str) -> Option<Hold> {
        let marker = (holder.as_u128() >> 64) as u64;
        let low = holder.as_u128() as u64;
        let timer = [Timer::LockDelay, Timer::Session].into_iter().find(|timer| *timer as u64 == low >> TIME_BITS);
        let hold = Hold { timer: timer.unwrap_or(Timer::None), until: low & MAX_TIME };
        (marker == session_number(session)).then_some(hold)
    }

    /// The time until its end by this host's wall clock; `None` after it.
    pub(crate) fn remaining(self) -> Option<Duration> {
        Duration::from_millis(self.until).checked_sub(wall_clock()).filter(|time| !time.is_zero())
    }

    /// When a waiter should retry. Nothing notifies it of the end, and a restarted timer can run for hours.
    pub(crate) fn retry_after(self) -> Duration {
        const SHORTEST: Duration = Duration::from_millis(200);
        let overdue = wall_clock().saturating_sub(Duration::from_millis(self.until));
        self.remaining().unwrap_or((overdue / 4).max(SHORTEST))
    }
}

pub(super) fn wall_clock() -> Duration {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_must_name_its_own_session() {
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

    #[test]
    fn hold_round_trips_and_random_holder_is_not_a_hold() {
        let session = "5ca1ab1e-0000-0001-0000-000000000001";
        for timer in [Timer::None, Timer::LockDelay, Timer::Session] {
            let hold = Hold { timer, ..Hold::lasting(Duration::from_secs(3600)) };
            assert_eq!(Hold::decode(hold.encode(session), session), Some(hold));
            assert!(hold.remaining() > Some(Duration::from_secs(3000)));
        }
        assert_eq!(Hold::decode(Holder::fresh(), session), None);
    }

    #[test]
    fn hold_encoding_is_stable() {
        let holder = Hold { timer: Timer::Session, until: 0x1234 }.encode("5ca1ab1e-0000-0001-0000-000000000001");
        assert_eq!(holder.as_u128(), 0x5ca1_ab1e_0000_0001_0002_0000_0000_1234);
    }

    #[test]
    fn session_number_is_the_id_prefix() {
        assert_eq!(session_number("5ca1ab1e-0000-0000-0000-000000000001"), 0x5ca1_ab1e_0000_0000);
    }
}
