//! One `leasehold run` of `true` on a free lock: its round trips, and its time from start to exit.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use lock_testkit::{CountingProxy, Traffic};

use crate::contender::Reason;
use crate::field::Field;
use crate::store::LEASEHOLD;
use crate::turns::{Outcome, Turn};

const TURNS: usize = 5;
const RUNS_PER_TURN: u32 = 20;
const COUNTED_RUNS: usize = 3;
const COUNTING_DELAY: Duration = Duration::from_millis(50);

pub(crate) fn run(field: &Field) -> Outcome {
    (LEASEHOLD, measure(field))
}

fn measure(field: &Field) -> Result<Vec<Turn>, Reason> {
    field.schedule.check_time()?;
    let program = command_beside(&field.program_of(LEASEHOLD)?)?;
    // The first run creates what the later ones find.
    run_once(&program, &field.endpoint.url)?;
    let traffic = count(field, &program)?;
    let (turns, runs) = if field.schedule.is_trial { (1, 2) } else { (TURNS, RUNS_PER_TURN) };
    let turn = |_| {
        let started = Instant::now();
        for _ in 0..runs {
            run_once(&program, &field.endpoint.url)?;
        }
        Ok(Turn::from([
            ("ms", (started.elapsed() / runs).as_secs_f64() * 1e3),
            ("round_trips", traffic.round_trips as f64),
            ("connections", traffic.connections as f64),
        ]))
    };
    (0..turns).map(turn).collect()
}

fn count(field: &Field, program: &Path) -> Result<Traffic, Reason> {
    let port = field.deployment.port.ok_or("this store has no server")?;
    let mut counts = Vec::new();
    for _ in 0..COUNTED_RUNS {
        let proxy = CountingProxy::to(port, COUNTING_DELAY);
        let url = field.deployment.endpoint.url.replace(&format!(":{port}"), &format!(":{}", proxy.port()));
        run_once(program, &url)?;
        counts.push(proxy.traffic());
    }
    Ok(counts.into_iter().min().unwrap_or_default())
}

/// The command of the same profile as a benchmark executable, which cargo puts somewhere below the command's directory.
pub(crate) fn command_beside(benchmark: &Path) -> Result<PathBuf, Reason> {
    benchmark.ancestors().map(|directory| directory.join("leasehold")).find(|program| program.is_file()).ok_or_else(
        || format!("no command is above {}; run cargo build --release --package lock-cli", benchmark.display()),
    )
}

/// A declared tick would spare ZooKeeper's command a probe that it makes by default.
pub(crate) fn without_tick(url: &str) -> &str {
    url.split_once("?tick=").map_or(url, |(default, _)| default)
}

fn run_once(program: &Path, url: &str) -> Result<(), Reason> {
    let mut command = Command::new(program);
    command.args(["--store", without_tick(url), "run", "command", "--", "true"]).stdin(Stdio::null());
    let output = command.output().map_err(|error| error.to_string())?;
    if !output.status.success() {
        return Err(format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim()));
    }
    Ok(())
}
