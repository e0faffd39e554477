//! [`Hostility`]: the network of a race. Each seed switches most faults off, and takes a few to extremes.
//!
//! The ordinary seeds give every call of a host the same small chance of any fault. A race between two calls needs a
//! link that is slow for one kind of call again and again, so here each link has a [`Habit`] for each kind of call.
//!
//! Even then a race is usually harmless, so two more choices aim it:
//!
//! - An *ambush* holds a late call back until a guard has been granted, renewed or upgraded, and delivers it right then.
//! - With a *bare majority*, a call to a quorum reaches no spare member, so each wrongly counted vote matters.

use std::collections::BTreeMap;
use std::time::Duration;

use lock_conformance::Random;

use crate::faults::Fate;

#[derive(Clone, Debug)]
pub(crate) struct Hostility {
    faults: Vec<Fault>,
    /// Two of the protocol's own times. Delays are drawn near them.
    scales: [Duration; 2],
    /// The longest time for which an ambush holds a call back; `None` if there are no ambushes.
    ambush_limit: Option<Duration>,
    /// The kinds of call that reach only a bare majority.
    bare_verbs: Vec<&'static str>,
    /// True if most calls have fewer faults. Few leases are granted if every link is bad.
    is_calm: bool,
}

/// A [`Fate`] without its delay.
#[derive(Clone, Copy, Debug)]
enum Fault {
    DelayedRequest,
    DelayedReply,
    LostRequest,
    LostReply,
    Refused,
    FailedButApplied,
    Repeated,
}

/// How one link treats one kind of call.
#[derive(Clone, Copy)]
struct Habit {
    fault_percent: u64,
    /// `None` if each call draws its own.
    fault: Option<Fault>,
}

/// The habits of one link, by verb. Each is drawn at the first such call.
#[derive(Default)]
pub(crate) struct Habits(BTreeMap<&'static str, Habit>);

/// When a late call arrives: after this many confirmations of any guard, or at the limit.
#[derive(Clone, Copy)]
pub(crate) struct Ambush {
    pub(crate) confirmations: u64,
    pub(crate) limit: Duration,
}

impl Hostility {
    /// The faults begin at this time, when every process has connected.
    pub(crate) const START: Duration = Duration::from_secs(10);

    pub(crate) fn choose(
        ttl: Duration,
        call_timeout: Duration,
        member_timeout: Duration,
        random: &mut Random,
    ) -> Hostility {
        use Fault::{DelayedReply, DelayedRequest, FailedButApplied, LostReply, LostRequest, Refused, Repeated};
        const POLL_INTERVAL: Duration = Duration::from_millis(100);

        let mut faults = some_of(&[DelayedReply, LostRequest, LostReply, Refused, FailedButApplied], random);
        // This is more frequent, because its sender notices nothing and so takes no precaution.
        if !random.one_in(3) {
            faults.push(Repeated);
        }
        // Nearly every race needs one call to overtake another.
        faults.push(DelayedRequest);
        let times = [POLL_INTERVAL / 4, POLL_INTERVAL, member_timeout, call_timeout, ttl / 3, ttl];
        Hostility {
            faults,
            scales: [random.one_of(&times), random.one_of(&times)],
            ambush_limit: random.one_of(&[None, Some(member_timeout), Some(ttl / 2), Some(2 * ttl)]),
            bare_verbs: ["request", "renew"].into_iter().filter(|_| !random.one_in(3)).collect(),
            is_calm: random.one_in(2),
        }
    }

    /// Draws a time that is below one of the scales, or close to it on either side.
    pub(crate) fn time(&self, random: &mut Random) -> Duration {
        let scale = random.one_of(&self.scales);
        if random.one_in(2) { random.duration_below(scale) } else { scale * 3 / 4 + random.duration_below(scale / 2) }
    }

    /// True if this server is in the minority that a call misses. A single server never is.
    pub(crate) fn misses(&self, verb: &str, server: usize, servers: usize, sent: Duration) -> bool {
        if !self.bare_verbs.contains(&verb) {
            return false;
        }
        // A call is sent to all members at the same moment, so its links agree on the minority.
        let rotation = Random::new(sent.as_nanos() as u64).below(servers as u64) as usize;
        (server + rotation) % servers < servers / 2
    }

    pub(crate) fn fate(&self, verb: &'static str, habits: &mut Habits, random: &mut Random) -> Fate {
        let habit = *habits.0.entry(verb).or_insert_with(|| self.choose_habit(verb, random));
        if random.below(100) >= habit.fault_percent {
            return Fate::Delivered;
        }
        let delay = self.time(random);
        match habit.fault.unwrap_or_else(|| random.one_of(&self.faults)) {
            Fault::DelayedRequest => Fate::DelayedRequest(delay),
            Fault::DelayedReply => Fate::DelayedReply(delay),
            Fault::LostRequest => Fate::LostRequest,
            Fault::LostReply => Fate::LostReply,
            Fault::Refused => Fate::Refused,
            Fault::FailedButApplied => Fate::FailedButApplied(delay),
            Fault::Repeated => Fate::Repeated(delay),
        }
    }

    fn choose_habit(&self, verb: &str, random: &mut Random) -> Habit {
        let fault = random.one_in(2).then(|| random.one_of(&self.faults));
        let mut fault_percent = random.one_of(&[0, 20, 50, 90]);
        // These calls can undo a later one, so they keep their faults in a calm run.
        let can_undo = matches!(verb, "release" | "convert");
        if self.is_calm && !can_undo {
            fault_percent /= 4;
        }
        Habit { fault_percent, fault }
    }

    /// The ambush that replaces the delay of a late call, if the seed has ambushes.
    pub(crate) fn ambush(&self, random: &mut Random) -> Option<Ambush> {
        let limit = self.ambush_limit?;
        Some(Ambush { confirmations: 1 + random.below(3), limit })
    }
}

/// Keeps about a third of the choices.
pub(crate) fn some_of<T: Copy>(choices: &[T], random: &mut Random) -> Vec<T> {
    choices.iter().copied().filter(|_| random.one_in(3)).collect()
}
