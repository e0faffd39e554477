//! One lock in one process, with far more callers than it can serve within their wait limit.

use std::time::Duration;

use crate::contender::{Contender, Reason};
use crate::field::Field;
use crate::store::LEASEHOLD;
use crate::turns::{Outcome, Turn};

const WORK: Duration = Duration::from_millis(5);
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
        // A name counts as overloaded for some time, so each turn has new ones.
        number += 1;
        let patient = rates(contender, PATIENT, duration, &format!("patient-{number}"))?;
        let excess = rates(contender, EXCESS, duration, &format!("excess-{number}"))?;
        Ok(Turn::from([
            ("patient_rate", patient.grants),
            ("rate", excess.grants),
            ("offered", excess.calls),
            ("kept", excess.grants / patient.grants),
        ]))
    })
}

/// Per second.
struct Rates {
    grants: f64,
    calls: f64,
}

fn rates(contender: &mut Contender, callers: Callers, duration: Duration, name: &str) -> Result<Rates, Reason> {
    let [seconds, work, limit] = [duration, WORK, callers.wait_limit].map(|time| time.as_secs_f64());
    contender.tell(&format!("crowd {} {seconds} {work} {limit} {name}", callers.count))?;
    match *contender.answer("crowded", duration)?.figures {
        [seconds, grants, timeouts] => Ok(Rates { grants: grants / seconds, calls: (grants + timeouts) / seconds }),
        _ => Err("its reply does not have three numbers".into()),
    }
}
