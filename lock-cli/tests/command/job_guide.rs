//! Runs every command on the two pages about scheduled jobs, and compares the output that they show.

use std::collections::VecDeque;

use rustix::process::Signal;

use crate::command::sandbox::{CommandOutput, Running, Sandbox, until};
use crate::command::schedules::{Host, NIGHTLY};

const GUIDE: &str = include_str!("../../../docs/guides/scheduled-jobs.md");
const REFERENCE: &str = include_str!("../../../docs/reference/schedules.md");
const FILE_LOOP_START: &str = "sh\nfor file";
const BACKFILL_START: &str = "sh\nfor day";

struct Example {
    /// What follows `leasehold`.
    line: &'static str,
    output: Vec<&'static str>,
}

struct Page<'a> {
    host: Host<'a>,
    examples: VecDeque<Example>,
}

impl<'a> Page<'a> {
    fn new(sandbox: &'a Sandbox, texts: [&'static str; 2]) -> Page<'a> {
        let mut examples = VecDeque::new();
        let blocks = texts.into_iter().flat_map(|text| text.split("```").skip(1).step_by(2));
        for block in blocks.filter(|block| !block.starts_with("rust")) {
            // These need a shell, so they have their own tests.
            if block.starts_with(FILE_LOOP_START) || block.starts_with(BACKFILL_START) {
                continue;
            }
            for line in block.lines().skip(1) {
                if let Some((_, line)) = line.split_once("leasehold ") {
                    examples.push_back(Example { line, output: Vec::new() });
                } else if block.starts_with("console") && !line.starts_with("NAME") {
                    // A table has its header only on a terminal.
                    examples.back_mut().unwrap().output.push(line);
                }
            }
        }
        Page { host: Host::new(sandbox, "UTC"), examples }
    }

    fn start_next(&mut self) -> Running {
        let line = self.examples.pop_front().unwrap().line.replace("/usr/local/bin/", "sh ");
        let mut args = Vec::new();
        for (index, part) in line.split('\'').enumerate() {
            let is_quoted = index % 2 == 1;
            if is_quoted { args.push(part) } else { args.extend(part.split_whitespace()) }
        }
        if let Some(nested) = args.iter_mut().find(|arg| **arg == "leasehold") {
            *nested = env!("CARGO_BIN_EXE_leasehold");
        }
        Running::spawn(&mut self.host.command(&args))
    }

    #[track_caller]
    fn run_next(&mut self, time: &str, code: i32) {
        let shown = self.examples[0].output.join("\n");
        self.host.at(&format!("2026-{time}:00Z"));
        let result = self.start_next().end();
        assert_eq!(result.code, Some(code), "{result:?}");
        if !shown.is_empty() {
            assert_eq!(words(&(result.out + &result.err)), words(&shown));
        }
    }

    fn run_night(&self, date: &str, script: &str) -> CommandOutput {
        let args = ["run", "--schedule", NIGHTLY, "nightly-report", "--", "sh", "-c", script];
        self.host.at(&format!("2026-{date}T03:00:00Z")).exec(&args)
    }
}

/// Leaves out the seconds of a time, which depend on how fast a process starts.
fn words(text: &str) -> Vec<String> {
    let mut words: Vec<_> = text.split_whitespace().map(str::to_owned).collect();
    for time in words.iter_mut().filter(|word| word.parse::<jiff::Timestamp>().is_ok()) {
        time.replace_range(16..19, "");
    }
    words
}

/// The reference in three parts. The middle one continues with the guide's job.
fn reference_parts() -> [&'static str; 3] {
    let (before, rest) = REFERENCE.split_once("### Changing the time zone").unwrap();
    let (procedures, after) = rest.split_once("## Periods and IDs").unwrap();
    [before, procedures, after]
}

#[test]
fn guide_to_scheduled_jobs_works_as_written() {
    let sandbox = Sandbox::new();
    std::fs::write(sandbox.path("build-report"), "echo $LEASEHOLD_PERIOD >> log").unwrap();
    std::fs::write(sandbox.path("backup"), "echo backup $1 >> backups").unwrap();
    let [_, procedures, _] = reference_parts();
    let mut page = Page::new(&sandbox, [GUIDE, procedures]);

    // Cron, a loop, and retries.
    page.run_next("03-26T03:00", 0);
    page.host.at("2026-03-27T09:00:00Z");
    let repeating = page.start_next();
    until("the catch-up", || page.host.exec(&["jobs"]).out.contains("2026-03-27T09").then_some(()));
    repeating.signal(Signal::TERM);
    repeating.end();
    page.run_next("03-28T03:00", 0);

    // A failure is reported, listed and repaired.
    assert_eq!(page.run_night("03-29", "exit 3").code, Some(3));
    page.run_next("03-29T09:00", 1);
    page.run_next("03-29T09:10", 0);
    page.run_next("03-29T09:20", 0);
    assert_eq!(page.host.exec(&["jobs", "--check"]).code, Some(0));

    // Pause, resume, declare and retire.
    for time in ["03-29T10:00", "03-29T11:00", "03-29T12:00", "03-29T13:00"] {
        page.run_next(time, 0);
    }
    assert_eq!(page.host.exec(&["jobs", "--check", "nightly-report"]).code, Some(1));

    // Two jobs on a Sunday.
    page.run_next("03-29T03:00", 0);
    page.run_next("03-29T04:00", 0);
    assert_eq!(sandbox.read("backups"), "backup\nbackup --full\n");

    // Another time and another zone.
    assert_eq!(page.run_night("03-30", "true").code, Some(0));
    page.run_next("03-30T03:30", 0);
    page.run_next("03-30T12:00", 0);
    assert_eq!(page.host.exec(&["jobs", "--check", "--since", "7d", "nightly-report"]).code, Some(0));

    // Both rounds of a switch share one run.
    for time in ["03-31T03:00", "03-31T03:10", "03-31T09:00"] {
        page.run_next(time, 0);
    }
    let days: Vec<_> = sandbox.read("log").lines().map(|period| period[8..10].to_owned()).collect();
    assert_eq!(days, ["26", "27", "28", "29", "31"]);
    assert!(page.examples.is_empty());
}

#[test]
fn reference_for_schedules_shows_real_output() {
    let sandbox = Sandbox::new();
    let [before, _, after] = reference_parts();
    let mut page = Page::new(&sandbox, [before, after]);
    assert!(!page.examples.is_empty());
    // The page corrects an existing job with these times.
    let declare = ["jobs", "declare", "report", "--schedule", "0 0 9 * * 2-6"];
    assert_eq!(page.host.at("2026-03-29T12:00:00Z").exec(&declare).code, Some(0));
    while !page.examples.is_empty() {
        page.run_next("03-30T01:00", 0);
    }
}

#[test]
fn backfill_loop_continues_after_errors_and_repeats_nothing() {
    let block = GUIDE.split("```").find(|block| block.starts_with(BACKFILL_START)).unwrap();
    let pass =
        block.trim_start_matches("sh\n").replace("/usr/local/bin/", "sh ").replace("leasehold", "\"$LEASEHOLD\"");
    let sandbox = Sandbox::new();
    let report = "echo $LEASEHOLD_PERIOD >> log; case $LEASEHOLD_PERIOD in *-21T*) exit 3; esac";
    std::fs::write(sandbox.path("build-report"), report).unwrap();
    let host = Host::new(&sandbox, "UTC");
    let result = host.at("2026-03-29T09:00:00Z").run(&[], &format!("set -e\n{pass}{pass}"));
    assert!(result.code == Some(0) && result.out.starts_with("2026-03-21: exit code 3\n"), "{result:?}");
    let days: Vec<_> = sandbox.read("log").lines().map(|period| period[8..10].to_owned()).collect();
    assert_eq!(days, ["20", "21", "22"]);
}

#[test]
fn loops_over_files_import_each_once() {
    let loops: Vec<_> = GUIDE.split("```").filter(|block| block.starts_with(FILE_LOOP_START)).collect();
    assert_eq!(loops.len(), 1);
    for block in loops {
        let sandbox = Sandbox::new();
        for file in ["a.csv", "b c.csv"] {
            std::fs::write(sandbox.path(file), "").unwrap();
        }
        let pass = block.trim_start_matches("sh\n").replace("./import", "echo").replace("leasehold", "\"$LEASEHOLD\"");
        let result = sandbox.run(&["test"], &format!("set -e\n{pass}{pass}")).end();
        assert_eq!(
            (result.code, result.out.as_str(), result.err.as_str()),
            (Some(0), "a.csv\nb c.csv\n", ""),
            "{block}"
        );
    }
}
