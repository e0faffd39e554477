//! One lock in one process, with far more callers than it can serve within their wait limit.

use std::time::Duration;

use crate::contender::{Contender, Reason};
use crate::field::Field;
use crate::store::LEASEHOLD;
use crate::turns::{Outcome, Turn};

const WORK: Duration = Duration::from_millis(5);
/// An overload begins only when callers give up, and their queue entries must then be withdrawn. That happens once, so
/// it is reported as the longest pause, and the rates are counted after it.
const LEAD_IN: Duration = Duration::from_secs(1);
const TURN: Duration = Duration::from_secs(2);
const TRIAL_TURN: Duration = Duration::from_millis(500);
const TURNS: usize = 3;

/// Tasks that each call again as soon as they were served or gave up.
#[derive(Clone, Copy)]
struct Callers {
    count: usize,
    wait_limit: Duration,
}

/// They keep the lock busy, and all are served.
const PATIENT: Callers = Callers { count: 4, wait_limit: Duration::from_secs(60) };
/// About 1,000 calls per second, five times what the lock could serve.
const EXCESS: Callers = Callers { count: 200, wait_limit: Duration::from_millis(200) };

pub(crate) fn run(field: &mut Field) -> Vec<Outcome> {
    let started = field.schedule.check_time().and_then(|()| field.take(LEASEHOLD));
    let mut entrants = [(LEASEHOLD, started.map(|(contender, _)| contender))];
    let duration = if field.schedule.is_trial { TRIAL_TURN } else { TURN };
    let mut number = 0;
    field.schedule.take_turns(TURNS, &mut entrants, |contender| {
        // Each turn has new names, so that it meets no withdrawals of the last one.
        number += 1;
        let patient = rates(contender, PATIENT, duration, &format!("patient-{number}"))?;
        let excess = rates(contender, EXCESS, duration, &format!("excess-{number}"))?;
        Ok(Turn::from([
            ("patient_rate", patient.grants),
            ("rate", excess.grants),
            ("offered", excess.calls),
            ("kept", excess.grants / patient.grants),
            ("pause_ms", excess.longest_pause * 1e3),
            ("fewest_turns", excess.fewest_turns),
            ("most_turns", excess.most_turns),
        ]))
    })
}

struct Rates {
    /// Per second, as are the `calls`.
    grants: f64,
    calls: f64,
    /// The longest time without a grant, in seconds.
    longest_pause: f64,
    /// The grants of one caller, including the lead-in.
    fewest_turns: f64,
    most_turns: f64,
}

fn rates(contender: &mut Contender, callers: Callers, duration: Duration, name: &str) -> Result<Rates, Reason> {
    let [lead_in, seconds, work, limit] = [LEAD_IN, duration, WORK, callers.wait_limit].map(|time| time.as_secs_f64());
    contender.tell(&format!("crowd {} {lead_in} {seconds} {work} {limit} {name}", callers.count))?;
    match *contender.answer("crowded", LEAD_IN + duration)?.figures {
        [seconds, grants, timeouts, longest_pause, fewest_turns, most_turns] => Ok(Rates {
            grants: grants / seconds,
            calls: (grants + timeouts) / seconds,
            longest_pause,
            fewest_turns,
            most_turns,
        }),
        _ => Err("its reply does not have six numbers".into()),
    }
}
