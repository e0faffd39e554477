//! Every feature beside the plain lock of the same store, near to the server and far from it.

mod command;
mod entrant;
mod measure;
mod table;
mod workloads;

use std::time::Duration;

use serde_json::json;

use self::entrant::{Calls, Entrant};
use self::table::{Line, Table};
use self::workloads::{FEATURES, FREE_SHAPES, JOB, LOCK, REPORTS, SHARED, TRIES, Workload};
use crate::field::{Field, ROUND_TRIP};
use crate::results::Results;
use crate::store::{Client, LEASEHOLD};
use crate::worker::Result;

const FAR: Duration = Duration::from_millis(20);

/// Where the figures of a store go.
struct Output<'a> {
    results: &'a mut Results,
    table: Table,
}

pub(crate) fn run(field: &mut Field, results: &mut Results) -> Result<()> {
    let mut output = Output { results, table: Table::default() };
    let measured = run_all(field, &mut output);
    println!("\n{}\n{}", field.store.title, output.table);
    measured
}

fn run_all(field: &mut Field, output: &mut Output) -> Result<()> {
    let round_trips: &[_] = if field.deployment.port.is_some() { &[Some(ROUND_TRIP), Some(FAR)] } else { &[None] };

    // The reports come first, because they would also read the names that the other workloads leave.
    if let Err(error) = run_reports(field, round_trips, output) {
        output.results.add_failure(field.store, None, &format!("reports: {error}"))?;
    }
    for &round_trip in round_trips {
        let shapes = |&feature| FREE_SHAPES.map(|shape| Workload { feature, shape });
        let mut workloads: Vec<_> = FEATURES.iter().flat_map(shapes).collect();
        if round_trip != Some(ROUND_TRIP) {
            workloads.extend(TRIES);
            workloads.extend(SHARED);
        }
        run_at(field, round_trip, &workloads, output)?;
    }
    Ok(())
}

fn run_reports(field: &mut Field, round_trips: &[Option<Duration>], output: &mut Output) -> Result<()> {
    let mut holder = field.start(LEASEHOLD, entrant::TTL)?;
    let names = measure::many(field);
    Calls::of(JOB, names, measure::REPORTED).prepare(&mut holder)?;
    entrant::give_all(&mut holder)?;
    Calls::of(LOCK, names, measure::REPORTED).prepare(&mut holder)?;
    for &round_trip in round_trips {
        run_at(field, round_trip, REPORTS, output)?;
    }
    // The server would otherwise expire these locks during another workload.
    Ok(entrant::give_all(&mut holder)?)
}

/// Measures each workload with one client after the other, so that drift in the machine's speed affects all alike.
fn run_at(field: &mut Field, round_trip: Option<Duration>, workloads: &[Workload], output: &mut Output) -> Result<()> {
    if let Some(round_trip) = round_trip {
        field.delay(round_trip)?;
    }
    // Nearby, a JVM would need a long warm-up for each feature, and a baseline would double the time.
    let takes_part = |client: &Client| client.name == LEASEHOLD.name || round_trip != Some(ROUND_TRIP);
    let mut entrants: Vec<_> = field.clients.iter().copied().filter(takes_part).map(Entrant::new).collect();
    for &workload in workloads.iter().filter(|workload| workload.exists_on(field.store)) {
        field.schedule.check_time()?;
        for entrant in entrants.iter_mut().filter(|entrant| workload.includes(entrant.client)) {
            let turns = measure::run(field, entrant, workload);
            let labels = json!({
                "feature": workload.feature.name,
                "shape": workload.shape.name(),
                "title": workload.feature.title,
                "delay_ms": round_trip.map(|time| time.as_millis() as u64),
            });
            output.results.add_feature(field, labels, (entrant.client, turns.clone()))?;
            output.table.lines.push(Line { workload, client: entrant.client, round_trip, turns });
        }
    }
    Ok(())
}
