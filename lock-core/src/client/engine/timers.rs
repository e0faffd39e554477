//! [`Timers`]: the order in which sessions are due.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use crate::contract::Session;
use crate::types::Moment;

/// A session's position in the queue.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Tick {
    /// The moment of its next check.
    at: Moment,
    /// Makes the tick unique.
    number: u64,
}

/// The sessions, ordered by their next check.
///
/// A session is either *unplanned*, or *planned* with exactly one tick. One that is removed leaves nothing behind. The
/// task must wake no later than any session's next check, so a method that makes the wake-up earlier returns true, and
/// its caller wakes the task.
#[derive(Default)]
pub(crate) struct Timers {
    /// Single-lease sessions added since the task last ran, and not yet in `queue`. The next wake-up is early
    /// enough for them, and most are released before it.
    unplanned: Vec<Session>,
    queue: BTreeMap<Tick, Session>,
    /// The tick of each session in the queue. It is not kept in the session, since engines that
    /// share a store share its sessions.
    ticks: HashMap<Session, Tick>,
    /// The number of the latest tick.
    added: u64,
    /// Moment of the task's next wake-up.
    wakes_at: Option<Moment>,
}

/// Maximum number of sessions in `unplanned`.
const MAX_UNPLANNED: usize = 64;

impl Timers {
    /// Adds `session`, unless it is already checked early enough. Returns true if the engine's task
    /// must be woken.
    pub(crate) fn keep(&mut self, session: &Session) -> bool {
        let at = Self::next_check(session);
        let wakes_in_time = self.wakes_at.is_some_and(|wakes_at| wakes_at <= at);
        if wakes_in_time && session.only_claim().is_some() {
            let mut must_wake = false;
            if self.unplanned.len() == MAX_UNPLANNED {
                must_wake = self.plan_all();
            }
            self.unplanned.push(session.clone());
            return must_wake;
        }
        match self.ticks.get(session) {
            Some(planned) if planned.at <= at => false,
            // It is new, or a shared session that was left to expire without claims and now carries one again.
            _ => self.plan(session),
        }
    }

    /// Queues the next check of `session`. Returns true if the engine's task must be woken.
    pub(crate) fn plan(&mut self, session: &Session) -> bool {
        let at = Self::next_check(session);
        self.remove(session);
        self.added += 1;
        let tick = Tick { at, number: self.added };
        self.ticks.insert(session.clone(), tick);
        self.queue.insert(tick, session.clone());
        debug_assert_eq!(self.ticks.len(), self.queue.len(), "each planned session has exactly one tick");
        let must_wake = self.wakes_at.is_none_or(|wakes_at| at < wakes_at);
        if must_wake {
            self.wakes_at = Some(at);
        }
        must_wake
    }

    /// As [`Timers::plan`], but only for a session that is known: one that was removed stays
    /// removed.
    pub(crate) fn replan(&mut self, session: &Session) -> bool {
        let is_known = self.unplanned.contains(session) || self.ticks.contains_key(session);
        if !is_known {
            return false;
        }
        self.plan(session)
    }

    /// Queues all of `unplanned`. Returns true if the engine's task must be woken: one of them may
    /// have ended meanwhile.
    fn plan_all(&mut self) -> bool {
        let unplanned = std::mem::take(&mut self.unplanned);
        let mut must_wake = false;
        for session in &unplanned {
            must_wake |= self.plan(session);
        }
        must_wake
    }

    /// The session's next renewal, or the end of its validity if that comes first.
    fn next_check(session: &Session) -> Moment {
        let deadline = session.deadline().moment();
        if !session.is_renewed() {
            return deadline;
        }
        let renewal = session.schedule().due(session.validity_ttl(), deadline);
        deadline.min(renewal)
    }

    pub(crate) fn remove(&mut self, session: &Session) {
        // The search starts at the end, because a short lease was added last.
        if let Some(index) = self.unplanned.iter().rposition(|unplanned| unplanned == session) {
            self.unplanned.swap_remove(index);
        } else if let Some(tick) = self.ticks.remove(session) {
            self.queue.remove(&tick);
        }
    }

    /// The sessions that are due. If there are any, sessions that would be due within a twentieth
    /// of their TTL are included, so that renewals share a batch. All of them stay in the queue
    /// until they are planned again or removed.
    pub(crate) fn due(&mut self, now: Moment) -> Vec<Session> {
        self.plan_all();
        let mut due = Vec::new();
        // It starts at zero, so no session is taken early unless another one is due.
        let mut widest_slack = Duration::ZERO;
        for (tick, session) in &self.queue {
            let due_in = tick.at.since(now);
            if due_in > widest_slack {
                break;
            }
            let slack = if session.is_renewed() { renewal_slack(session) } else { Duration::ZERO };
            if due_in <= slack {
                widest_slack = widest_slack.max(slack);
                due.push(session.clone());
            }
        }
        due
    }

    /// The next wake-up time, which the task must honour. It is kept even if the queue is empty, because waking
    /// the task for every short-lived lease would cost more than the leases do.
    pub(crate) fn next(&mut self, now: Moment) -> Option<Moment> {
        self.plan_all();
        if let Some(first) = self.queue.keys().next() {
            self.wakes_at = Some(first.at);
        } else if self.wakes_at.is_some_and(|wakes_at| wakes_at <= now) {
            self.wakes_at = None;
        }
        debug_assert!(self.unplanned.is_empty(), "the next wake-up accounts for every session");
        self.wakes_at
    }

    /// Returns true if no session has a claim. A shared one without claims only waits for its expiry.
    pub(crate) fn is_idle(&self) -> bool {
        !self.has_single_lease() && !self.sessions().any(Session::is_renewed)
    }

    /// Returns true if there is a single-lease session. Unlike a shared one, it belongs to this engine alone.
    pub(crate) fn has_single_lease(&self) -> bool {
        self.sessions().any(|session| session.only_claim().is_some())
    }

    fn sessions(&self) -> impl Iterator<Item = &Session> {
        self.unplanned.iter().chain(self.queue.values())
    }
}

/// How early a session may be renewed, so that it can share a batch with others.
pub(super) fn renewal_slack(session: &Session) -> Duration {
    session.validity_ttl() / 20
}

/// The earlier of two wake-up times, where `None` means never.
pub(super) fn earliest(one: Option<Moment>, other: Option<Moment>) -> Option<Moment> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.min(other)),
        (Some(only), None) | (None, Some(only)) => Some(only),
        (None, None) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contract::Claim;
    use crate::types::{Clock, LockName};

    fn session(clock: &Clock, ttl: Duration) -> Session {
        let claim = Claim::new(LockName::new("job").expect("a name"), ttl);
        Session::single(claim, clock, clock.now(), ttl)
    }

    #[test]
    fn only_the_first_short_lease_wakes_the_task() {
        let clock = Clock::system();
        let mut timers = Timers::default();
        let mut wakeups = 0;
        for _ in 0..100 {
            let session = session(&clock, Duration::from_secs(30));
            if timers.keep(&session) {
                wakeups += 1;
                assert!(timers.next(clock.now()).is_some());
            }
            timers.remove(&session);
            // Whenever the task runs, the queue is empty, and the planned wake-up stays.
            assert!(timers.next(clock.now()).is_some());
        }
        assert_eq!(wakeups, 1);
    }

    #[test]
    fn lease_due_before_the_next_wakeup_wakes_the_task() {
        let clock = Clock::system();
        let mut timers = Timers::default();
        let long = session(&clock, Duration::from_secs(30));
        assert!(timers.keep(&long));
        timers.remove(&long);
        let planned = timers.next(clock.now());
        assert!(timers.keep(&session(&clock, Duration::from_secs(3))));
        assert!(timers.next(clock.now()) < planned);
    }

    #[test]
    fn long_lease_is_checked_on_time_despite_churn() {
        let clock = Clock::system();
        let mut timers = Timers::default();
        let first = session(&clock, Duration::from_secs(1));
        assert!(timers.keep(&first));
        let stay: Vec<_> = (0..3 * MAX_UNPLANNED).map(|_| session(&clock, Duration::from_secs(30))).collect();
        for session in &stay {
            assert!(!timers.keep(session), "the task already wakes early enough");
        }
        timers.remove(&first);
        let (gone, stay) = stay.split_at(MAX_UNPLANNED / 2);
        for session in gone {
            timers.remove(session);
        }
        let at = Timers::next_check(stay.last().expect("one stays"));
        let due = timers.due(at);
        assert_eq!(due.len(), stay.len());
        assert!(stay.iter().all(|session| due.contains(session)));
        for session in stay {
            timers.remove(session);
        }
        assert!(timers.is_idle());
    }

    #[test]
    fn fresh_lease_can_be_renewed_and_released() {
        let clock = Clock::system();
        let mut timers = Timers::default();
        timers.keep(&session(&clock, Duration::from_secs(1)));
        let unplanned = session(&clock, Duration::from_secs(30));
        timers.keep(&unplanned);
        unplanned.schedule().request_sent(clock.now());
        unplanned.schedule().request_ended(false, None);
        assert!(!timers.replan(&unplanned), "the other session is due earlier");
        timers.remove(&unplanned);
        assert!(!timers.replan(&unplanned), "the session was removed");
        assert_eq!(timers.due(clock.now().after(Duration::from_secs(60))).len(), 1);
    }

    #[test]
    fn fresh_lease_that_ended_wakes_the_task() {
        let clock = Clock::system();
        let mut timers = Timers::default();
        timers.keep(&session(&clock, Duration::from_secs(1)));
        let unplanned: Vec<_> = (0..MAX_UNPLANNED).map(|_| session(&clock, Duration::from_secs(30))).collect();
        assert!(unplanned.iter().all(|session| !timers.keep(session)));
        unplanned[0].end(crate::LossReason::NotHeld);
        // Making room queues it for a time before the task's next wake-up.
        assert!(timers.keep(&session(&clock, Duration::from_secs(30))));
    }

    #[test]
    fn idle_engine_stops_waking() {
        let clock = Clock::system();
        let mut timers = Timers::default();
        let last = session(&clock, Duration::from_secs(30));
        timers.keep(&last);
        timers.remove(&last);
        let at = timers.next(clock.now()).expect("a wake-up was planned");
        assert_eq!(timers.next(at), None);
    }
}
