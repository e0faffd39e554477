//! Acquire and release without contention: tasks in one process, each on its own name.

use std::time::Duration;

use crate::contender::{Contender, Reason};
use crate::field::Field;
use crate::store::Client;
use crate::turns::{Outcome, Turn, WARM_UP_STEP};

/// The number of tasks of [`Part::Names`](crate::store::Part::Names).
pub(crate) const MANY_TASKS: usize = 64;

/// The number of turns, and the length of each.
fn turns(field: &Field) -> (usize, Duration) {
    if field.schedule.is_trial {
        (1, Duration::from_millis(300))
    } else if field.store.is_main() {
        (5, Duration::from_millis(1_500))
    } else {
        (3, Duration::from_millis(500))
    }
}

pub(crate) fn run(field: &mut Field, tasks: usize) -> Vec<Outcome> {
    let clients = field.clients.clone().into_iter().filter(|client| client.cycles);
    let mut entrants: Vec<_> = clients.map(|client| (client, warm(field, client, tasks))).collect();
    let (count, length) = turns(field);
    let outcomes = field.schedule.take_turns(count, &mut entrants, |(client, contender)| {
        Ok(Turn::from([("rate", rate(*client, contender, tasks, length)?), ("seconds", length.as_secs_f64())]))
    });
    for (client, contender) in entrants.into_iter().flat_map(|(_, state)| state) {
        field.keep(client, contender);
    }
    outcomes
}

fn warm(field: &mut Field, client: Client, tasks: usize) -> Result<(Client, Contender), Reason> {
    field.schedule.check_time()?;
    let (mut contender, least) = field.take(client)?;
    if !least.is_zero() {
        // One task would spend the time waiting for replies, and leave a JVM's code uncompiled.
        field.schedule.warm_up(least, || rate(client, &mut contender, MANY_TASKS, WARM_UP_STEP))?;
    }
    field.schedule.warm_up(Duration::ZERO, || rate(client, &mut contender, tasks, WARM_UP_STEP))?;
    Ok((client, contender))
}

/// Cycles per second.
fn rate(client: Client, contender: &mut Contender, tasks: usize, duration: Duration) -> Result<f64, Reason> {
    contender.tell(&format!("cycle {tasks} {tasks} {} cycle-{}", duration.as_secs_f64(), client.name))?;
    match &*contender.answer("cycled", duration)?.figures {
        [seconds, _changes, waits @ ..] => Ok(waits.len() as f64 / seconds),
        _ => Err("its reply is too short".into()),
    }
}
