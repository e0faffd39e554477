//! Measures one workload with one client.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::command;
use super::entrant::{Calls, Done, Entrant, give, give_all};
use super::workloads::{Feature, KNOWN_SEMAPHORE, LOCK, MANY, REPORTS, SEMAPHORE, Shape, Workload};
use crate::contender::{Contender, Reason};
use crate::field::Field;
use crate::turns::Turn;

/// The prefix of the names that the reports read.
pub(super) const REPORTED: &str = "reported";

/// A turn is cut off after this time. It exceeds half of the TTL, by when a request of a burst has failed.
const LIMIT: Duration = Duration::from_secs(20);
/// A workload gets no further turn once its turns have taken this long.
const ENOUGH_TIME: Duration = Duration::from_millis(120);
const MAX_TURNS: usize = 5;
/// For the workloads whose time depends on chance: on the moment of a poll, or on the name that is tried first.
const CHANCE_TURNS: usize = 3;
const TRIAL_CALLS: usize = 50;
/// More than one, so that the statements for batches are prepared too.
const WARM_UP_CALLS: usize = 3;

/// The time that one waiter, or many, get to queue before a handover.
const QUEUE_TIME: Duration = Duration::from_millis(300);
const CROWD_QUEUE_TIME: Duration = Duration::from_secs(1);

const BUSY_WORK: Duration = Duration::from_millis(20);
const BUSY_LEAD_IN: Duration = Duration::from_secs(1);
const BUSY_WINDOW: Duration = Duration::from_millis(1_500);

/// The number of names in a burst or a report.
pub(super) fn many(field: &Field) -> usize {
    capped(field, MANY)
}

fn capped(field: &Field, calls: usize) -> usize {
    if field.schedule.is_trial { calls.min(TRIAL_CALLS) } else { calls }
}

pub(super) fn run(field: &mut Field, entrant: &mut Entrant, workload: Workload) -> Result<Vec<Turn>, Reason> {
    let turns = take_turns(field, entrant, workload);
    if turns.is_err() {
        entrant.stop_all(field);
    }
    turns
}

fn take_turns(field: &mut Field, entrant: &mut Entrant, workload: Workload) -> Result<Vec<Turn>, Reason> {
    // The worker may be new, and its first calls of a feature open connections and prepare statements.
    if workload.shape != Shape::Command {
        let prefix = prefix_for(workload.feature);
        let calls = Calls::of(workload.feature, WARM_UP_CALLS, &prefix);
        let worker = entrant.worker(field)?;
        field.without_delay(|| {
            make_known(worker, calls)?;
            calls.prepare(worker)?;
            give_all(worker)
        })?;
    }
    let is_by_chance = matches!(workload.shape, Shape::OneFree | Shape::Handover { waiters: 1, .. });
    let min_turns = if is_by_chance { CHANCE_TURNS } else { 1 };
    let started = Instant::now();
    let mut turns = Vec::new();
    loop {
        let turn = take_turn(field, entrant, workload)?;
        if turn.contains_key("unfinished") {
            entrant.stop_worker(field);
            return Ok(vec![turn]);
        }
        turns.push(turn);
        let has_enough = turns.len() >= min_turns && started.elapsed() >= ENOUGH_TIME;
        if has_enough || turns.len() == MAX_TURNS || field.schedule.is_trial {
            return Ok(turns);
        }
    }
}

/// Each turn has new names, so that it meets nothing that another has left.
fn prefix_for(feature: Feature) -> String {
    static TURNS: AtomicUsize = AtomicUsize::new(0);
    if REPORTS.iter().any(|report| report.feature.name == feature.name) {
        return REPORTED.to_owned();
    }
    format!("{}-{}", feature.name, TURNS.fetch_add(1, Ordering::Relaxed))
}

fn take_turn(field: &mut Field, entrant: &mut Entrant, workload: Workload) -> Result<Turn, Reason> {
    let prefix = prefix_for(workload.feature);
    let one = Calls::of(workload.feature, 1, &prefix);
    match workload.shape {
        Shape::One | Shape::Set => cycle(field, entrant, one),
        Shape::Burst => cycle(field, entrant, Calls::of(workload.feature, many(field), &prefix)),
        Shape::OneName => cycle(field, entrant, Calls { count: capped(field, workload.feature.size), ..one }),
        Shape::Blocking => blocking_cycle(field, entrant, one),
        Shape::Command => {
            let before = field.round_trips();
            let done = command::run(field, entrant.client, workload.feature, &format!("{prefix}-0"), LIMIT)?;
            Ok(figures(&done, round_trips_since(field, before)))
        }
        Shape::OneFree => {
            let set = format!("{prefix}-0");
            let neighbour = entrant.neighbour(field)?;
            field.without_delay(|| Calls::of(LOCK, workload.feature.size - 1, &set).prepare(neighbour))?;
            let turn = cycle(field, entrant, one)?;
            give_all(entrant.neighbour(field)?)?;
            Ok(turn)
        }
        Shape::Handover { holder, holders, waiters } => {
            let mut holding = Calls { count: holders, ..one };
            holding.feature.name = holder;
            handover(field, entrant, holding, Calls { count: capped(field, waiters), ..one })
        }
        Shape::Busy { tasks, names } => busy(field, entrant, Calls { count: tasks, names, ..one }),
    }
}

/// Uses the names once, if the feature is to find them known.
fn make_known(worker: &mut Contender, calls: Calls) -> Result<(), Reason> {
    if calls.feature.name != KNOWN_SEMAPHORE.name {
        return Ok(());
    }
    Calls { feature: SEMAPHORE, ..calls }.prepare(worker)?;
    give_all(worker)
}

/// Acquires all, and then releases all.
fn cycle(field: &mut Field, entrant: &mut Entrant, calls: Calls) -> Result<Turn, Reason> {
    let worker = entrant.worker(field)?;
    field.without_delay(|| make_known(worker, calls))?;
    let before = field.round_trips();
    calls.start(worker, LIMIT)?;
    let taken = Done::read(worker, LIMIT)?;
    let acquire_round_trips = round_trips_since(field, before);
    if taken.unfinished > 0.0 {
        return Ok(figures(&taken, None));
    }
    let given = give(worker, LIMIT.saturating_sub(Duration::from_secs_f64(taken.seconds)))?;
    let whole = Done { seconds: taken.seconds + given.seconds, failed: taken.failed + given.failed, ..given };
    let mut turn = figures(&whole, round_trips_since(field, before));
    turn.extend(acquire_round_trips.map(|count| ("acquire_round_trips", count)));
    Ok(turn)
}

fn blocking_cycle(field: &mut Field, entrant: &mut Entrant, call: Calls) -> Result<Turn, Reason> {
    let worker = entrant.worker(field)?;
    field.without_delay(|| make_known(worker, call))?;
    let before = field.round_trips();
    worker.tell(&format!("block {} {} {}-0", call.feature.name, call.feature.size, call.prefix))?;
    let done = Done::read(worker, LIMIT)?;
    Ok(figures(&done, round_trips_since(field, before)))
}

/// From the start of the release until the last waiter is served.
fn handover(field: &mut Field, entrant: &mut Entrant, holding: Calls, waiting: Calls) -> Result<Turn, Reason> {
    let neighbour = entrant.neighbour(field)?;
    field.without_delay(|| holding.prepare(neighbour))?;
    let queue_time = if waiting.count == 1 { QUEUE_TIME } else { CROWD_QUEUE_TIME };
    let worker = entrant.worker(field)?;
    waiting.start(worker, queue_time + LIMIT)?;
    sleep(queue_time);
    worker.check_silent()?;

    let before = field.round_trips();
    let released = Instant::now();
    entrant.neighbour(field)?.tell(&format!("give {}", LIMIT.as_secs_f64()))?;
    let served = Done::read(entrant.worker(field)?, LIMIT)?;
    let round_trips = round_trips_since(field, before);
    let given = Done::read(entrant.neighbour(field)?, LIMIT)?;
    if served.unfinished == 0.0 {
        let worker = entrant.worker(field)?;
        field.without_delay(|| give_all(worker))?;
    }
    let seconds = served.at.duration_since(released).as_secs_f64();
    Ok(figures(&Done { seconds, failed: served.failed + given.failed, ..served }, round_trips))
}

fn busy(field: &mut Field, entrant: &mut Entrant, calls: Calls) -> Result<Turn, Reason> {
    let [lead_in, window, work] = [BUSY_LEAD_IN, BUSY_WINDOW, BUSY_WORK].map(|time| time.as_secs_f64());
    let worker = entrant.worker(field)?;
    worker.tell(&format!("busy {} {lead_in} {window} {work}", calls.fields()))?;
    let answer = worker.answer("counted", BUSY_LEAD_IN + BUSY_WINDOW)?;
    // Serving the remaining waiters could take longer than the turn.
    entrant.stop_worker(field);
    match *answer.figures {
        [grants, failed] => Ok(Turn::from([("rate", grants / window), ("failed", failed)])),
        _ => Err("its reply does not have two numbers".into()),
    }
}

fn round_trips_since(field: &Field, before: Option<u64>) -> Option<f64> {
    Some((field.round_trips()? - before?) as f64)
}

fn figures(done: &Done, round_trips: Option<f64>) -> Turn {
    let mut turn = Turn::from([("failed", done.failed)]);
    if done.unfinished > 0.0 {
        turn.extend([("unfinished", done.unfinished), ("over_seconds", LIMIT.as_secs_f64())]);
    } else {
        turn.insert("ms", done.seconds * 1e3);
        turn.extend(round_trips.map(|count| ("round_trips", count)));
    }
    turn
}
