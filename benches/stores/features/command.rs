//! One run of a feature through the command, from its start to its exit.

use std::error::Error;
use std::fs::{self, File};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use lock_testkit::Process;
use serde_json::Value;

use super::entrant::Done;
use super::workloads::{Feature, LIST};
use crate::command::{command_beside, without_tick};
use crate::contender::Reason;
use crate::field::Field;
use crate::store::Client;

const EXIT_POLL_INTERVAL: Duration = Duration::from_micros(200);

pub(super) fn run(
    field: &Field,
    client: Client,
    feature: Feature,
    name: &str,
    limit: Duration,
) -> Result<Done, Reason> {
    time(field, client, feature, name, limit).map_err(|error| error.to_string())
}

fn time(field: &Field, client: Client, feature: Feature, name: &str, limit: Duration) -> Result<Done, Box<dyn Error>> {
    let program = command_beside(&field.program_of(client)?)?;
    let directory = tempfile::tempdir()?;
    let [output, errors, fence] = ["output", "errors", "fence"].map(|file| directory.path().join(file));
    let mut command = Command::new(&program);
    command.args(["--store", without_tick(&field.endpoint.url)]);
    for argument in feature.command.ok_or("the command lacks this feature")?.split(' ') {
        match argument {
            "LEASEHOLD" => command.arg(&program),
            "FILE" => command.arg(&fence),
            _ => command.arg(argument.replace("NAME", name)),
        };
    }
    command.stdin(Stdio::null()).stdout(File::create(&output)?).stderr(File::create(&errors)?);

    let started = Instant::now();
    let mut process = Process::start(&mut command);
    let mut status = None;
    while status.is_none() && started.elapsed() < limit {
        std::thread::sleep(EXIT_POLL_INTERVAL);
        status = process.try_wait();
    }
    let done = Done { at: Instant::now(), seconds: started.elapsed().as_secs_f64(), failed: 0.0, unfinished: 0.0 };
    let Some(status) = status else { return Ok(Done { unfinished: 1.0, ..done }) };
    if !status.success() {
        return Err(format!("{status}: {}", fs::read_to_string(errors)?.trim().replace('\n', " ")).into());
    }
    if feature.name != LIST.name {
        return Ok(done);
    }
    // A listing that gives up on the queues still exits with 0.
    let holders: Vec<Value> = serde_json::from_slice(&fs::read(output)?)?;
    let unread_queues = holders.iter().filter(|holder| holder["waiters"].is_null()).count();
    Ok(Done { failed: unread_queues as f64, ..done })
}
