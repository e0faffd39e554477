//! [`Results`]: prints the figures, and saves them for `scripts/performance/page.py`.

use std::io;
use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};

use crate::field::Field;
use crate::idle::IdleCosts;
use crate::store::{Client, Part, Store};
use crate::turns::{Outcome, Schedule, Turn, is_noisy, median};

/// The figures of one run. The file is rewritten after every workload, so an interruption loses little.
pub(crate) struct Results {
    file: Option<PathBuf>,
    schedule: Schedule,
    run: Value,
    rows: Vec<Value>,
}

impl Results {
    pub(crate) fn new(file: Option<PathBuf>, schedule: Schedule) -> Results {
        let cpus = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
        let model = cpus.lines().find_map(|line| line.strip_prefix("model name")?.split(": ").nth(1));
        let run = json!({
            "cpu": model.unwrap_or("unknown CPU").trim(),
            "cores": std::thread::available_parallelism().map_or(1, usize::from),
            "format": 2,
            "file_system": file_system(),
            "started": crate::worker::now() as u64,
            "commit": commit(),
            "trial": schedule.is_trial,
            "debug": cfg!(debug_assertions),
            "finished": false,
        });
        Results { file, schedule, run, rows: Vec::new() }
    }

    pub(crate) fn add(
        &mut self,
        field: &Field,
        part: Part,
        processes: Option<usize>,
        outcomes: Vec<Outcome>,
    ) -> io::Result<()> {
        println!(
            "[{:4} s] {} {}{}{}",
            self.schedule.started.elapsed().as_secs(),
            field.store.name,
            part.name(),
            processes.map(|count| format!(", {count} processes")).unwrap_or_default(),
            round_trip_ms(field).map(|delay| format!(", {delay} ms round trip")).unwrap_or_default(),
        );
        for (client, turns) in outcomes {
            let mut row = new_row(field, part.name(), client);
            if processes.is_some() {
                row["processes"] = json!(processes);
                row["counter"] = json!(field.deployment.counter.as_ref().map(|counter| counter.source));
            }
            self.push(row, (client, turns));
        }
        self.save()
    }

    /// Records a workload of `--features`, which the fields of `labels` identify.
    pub(crate) fn add_feature(&mut self, field: &Field, labels: Value, outcome: Outcome) -> io::Result<()> {
        let mut row = new_row(field, "features", outcome.0);
        print!("[{:4} s] {}", self.schedule.started.elapsed().as_secs(), field.store.name);
        for (name, value) in labels.as_object().into_iter().flatten() {
            print!(" {value}");
            row[name] = value.clone();
        }
        self.push(row, outcome);
        self.save()
    }

    /// Prints the outcome, and adds it to the figures in `row`.
    fn push(&mut self, mut row: Value, (client, turns): Outcome) {
        match turns {
            Ok(mut turns) => {
                if is_noisy(&turns) {
                    row["noisy"] = json!(true);
                }
                for figure in turns.iter_mut().flat_map(Turn::values_mut) {
                    *figure = rounded(*figure);
                }
                println!("    {}: {}", client.name, medians(&turns));
                row["turns"] = json!(turns);
            }
            Err(reason) => {
                println!("    {}: NOT MEASURED: {reason}", client.name);
                row["error"] = json!(reason);
            }
        }
        self.rows.push(row);
    }

    /// Records the host's speed before a store's first workload, and after each.
    pub(crate) fn add_host_speeds(&mut self, store: &Store, speeds: &[f64]) -> io::Result<()> {
        let speeds: Vec<_> = speeds.iter().copied().map(rounded).collect();
        self.run["host"][store.name] = json!({ "speeds": speeds });
        self.save()
    }

    pub(crate) fn add_idle(&mut self, store: &Store, mut costs: IdleCosts) -> io::Result<()> {
        for figure in costs.figures.values_mut() {
            *figure = rounded(*figure);
        }
        let turns = [costs.figures];
        println!("[{:4} s] {} idle: {}", self.schedule.started.elapsed().as_secs(), store.name, medians(&turns));
        self.rows.push(json!({
            "store": store.name,
            "store_title": store.title,
            "part": "idle",
            "server": costs.server,
            "counter": costs.counter,
            "turns": turns,
        }));
        self.save()
    }

    /// Records that a workload, or all of a store, was not measured.
    pub(crate) fn add_failure(&mut self, store: &Store, part: Option<Part>, reason: &str) -> io::Result<()> {
        let reason = part.map_or_else(|| reason.to_owned(), |part| format!("{}: {reason}", part.name()));
        println!("{}: NOT MEASURED: {reason}", store.name);
        self.rows.push(json!({ "store": store.name, "store_title": store.title, "error": reason }));
        self.save()
    }

    pub(crate) fn finish(mut self) -> io::Result<()> {
        let failures = self.rows.iter().filter(|row| row.get("error").is_some()).count();
        println!("finished in {} s; {failures} not measured", self.schedule.started.elapsed().as_secs());
        self.run["finished"] = json!(true);
        self.save()
    }

    fn save(&self) -> io::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        let rows: Vec<_> = self.rows.iter().map(Value::to_string).collect();
        std::fs::write(file, format!("{{\"run\":{},\"rows\":[\n{}\n]}}\n", self.run, rows.join(",\n")))
    }
}

fn new_row(field: &Field, part: &str, client: Client) -> Value {
    json!({
        "store": field.store.name,
        "store_title": field.store.title,
        "part": part,
        "client": client.name,
        "client_title": client.title,
        "version": field.versions.get(client.name),
        "server": field.deployment.version,
        "round_trip_ms": round_trip_ms(field),
    })
}

fn round_trip_ms(field: &Field) -> Option<f64> {
    field.round_trip.map(|delay| rounded(delay.as_secs_f64() * 1e3))
}

/// The commit that is checked out.
fn commit() -> Option<String> {
    let arguments = ["-C", env!("CARGO_MANIFEST_DIR"), "rev-parse", "--short", "HEAD"];
    let output = Command::new("git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// The type of the file system that has the servers' data.
fn file_system() -> Option<String> {
    let directory = std::env::temp_dir().canonicalize().ok()?;
    let mounts = std::fs::read_to_string("/proc/mounts").ok()?;
    let mounts = mounts.lines().filter_map(|line| line.split(' ').nth(1).zip(line.split(' ').nth(2)));
    let (_, kind) = mounts.filter(|(path, _)| directory.starts_with(path)).max_by_key(|(path, _)| path.len())?;
    Some(kind.to_owned())
}

/// Rounds to four significant digits.
fn rounded(figure: f64) -> f64 {
    format!("{figure:.3e}").parse().unwrap_or(figure)
}

fn medians(turns: &[Turn]) -> String {
    let text = |name: &&str| Some(format!("{name} {}", median(turns, name)?));
    turns.first().into_iter().flat_map(Turn::keys).filter_map(text).collect::<Vec<_>>().join(", ")
}
