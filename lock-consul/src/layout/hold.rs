//! [`Hold`]: the end of a minimum hold, as stored in the record that blocks a name.

use std::time::{Duration, SystemTime};

use lock_core::Holder;

use crate::protocol::session::SharedSession;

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
        Holder::from_u128((u128::from(SharedSession::number_of(session)) << 64) | u128::from(low))
    }

    /// `None` for a random ID, as after a break or a release by an earlier version.
    pub(crate) fn decode(holder: Holder, session: &str) -> Option<Hold> {
        let (marker, low) = ((holder.as_u128() >> 64) as u64, holder.as_u128() as u64);
        let timer = [Timer::LockDelay, Timer::Session].into_iter().find(|timer| *timer as u64 == low >> TIME_BITS);
        let hold = Hold { timer: timer.unwrap_or(Timer::None), until: low & MAX_TIME };
        (marker == SharedSession::number_of(session)).then_some(hold)
    }

    /// The time until its end by this host's wall clock; `None` after it.
    pub(crate) fn remaining(self) -> Option<Duration> {
        Duration::from_millis(self.until).checked_sub(wall_clock()).filter(|time| !time.is_zero())
    }

    /// When a waiter should look again. Nothing notifies it of the end, and a restarted timer can run for hours.
    pub(crate) fn retry_after(self) -> Duration {
        const SHORTEST: Duration = Duration::from_millis(200);
        let overdue = wall_clock().saturating_sub(Duration::from_millis(self.until));
        self.remaining().unwrap_or((overdue / 4).max(SHORTEST))
    }
}

fn wall_clock() -> Duration {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_is_read_back_and_a_random_holder_is_none() {
        let session = "5ca1ab1e-0000-0001-0000-000000000001";
        for timer in [Timer::None, Timer::LockDelay, Timer::Session] {
            let hold = Hold { timer, ..Hold::lasting(Duration::from_secs(3600)) };
            assert_eq!(Hold::decode(hold.encode(session), session), Some(hold));
            assert!(hold.remaining() > Some(Duration::from_secs(3000)));
        }
        assert_eq!(Hold::decode(Holder::fresh(), session), None);
    }

    #[test]
    fn the_stored_form_is_fixed() {
        let holder = Hold { timer: Timer::Session, until: 0x1234 }.encode("5ca1ab1e-0000-0001-0000-000000000001");
        assert_eq!(holder.as_u128(), 0x5ca1_ab1e_0000_0001_0002_0000_0000_1234);
    }
}
