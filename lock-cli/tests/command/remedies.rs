//! Follows each remedy that `jobs`, `run` and `declare` print for a job. The commands and options are taken from the
//! messages. The problem must end, and no run may repeat without `--again`.

use rustix::process::Signal;

use crate::command::sandbox::{CommandOutput, Sandbox, until};
use crate::command::schedules::{Host, assert_message, assert_silent};

const AT_THREE: &str = "--schedule '0 3 * * *'";
const AT_FOUR: &str = "--schedule '0 4 * * *'";
const MOVE_TO_FOUR: &str = "--schedule '0 4 * * *' --replaces '0 3 * * *'";
/// The job's days in these tests are weekdays.
const WEEKDAYS_AT_FOUR: &str = "--schedule '0 4 * * 1-5'";
const WORK: &str = "echo $LEASEHOLD_PERIOD >> log";

/// Looks after the job `job`, in March 2027.
struct Operator<'a> {
    sandbox: &'a Sandbox,
    host: Host<'a>,
}

impl<'a> Operator<'a> {
    fn new(sandbox: &'a Sandbox, zone: &'a str) -> Operator<'a> {
        Operator { sandbox, host: Host::new(sandbox, zone) }
    }

    /// The job has run on March 1 at 03:00.
    fn after_first_night(sandbox: &'a Sandbox) -> Operator<'a> {
        let operator = Operator::new(sandbox, "UTC");
        assert_silent(operator.at("01T03:00").run(AT_THREE));
        operator
    }

    fn at(&self, day_and_time: &str) -> &Self {
        self.host.at(&format!("2027-03-{day_and_time}:02Z"));
        self
    }

    fn exec(&self, line: &str) -> CommandOutput {
        let words = shlex::split(line).unwrap();
        self.host.exec(&words.iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// Returns the messages of a command that must succeed.
    #[track_caller]
    fn succeed(&self, line: &str) -> String {
        let result = self.exec(line);
        assert_eq!(result.code, Some(0), "{line}: {result:?}");
        result.err
    }

    fn run(&self, options: &str) -> CommandOutput {
        self.exec(&format!("run {options} job -- sh -c '{WORK}'"))
    }

    #[track_caller]
    fn declare(&self, options: &str) -> String {
        self.succeed(&format!("-q jobs declare job {options}"))
    }

    /// Returns the messages of a loop that catches up on a new schedule, which nobody has declared.
    fn start_loop_at_four(&self) -> String {
        let repeating = self.host.start(&["--schedule", "0 4 * * 1-5", "--repeat", "--catch-up"], WORK);
        until("the new schedule", || self.exec("jobs").out.contains("0 4 * * 1-5").then_some(()));
        repeating.signal(Signal::TERM);
        repeating.end().err
    }

    /// Returns the message of a check that must fail.
    #[track_caller]
    fn alert(&self) -> String {
        let result = self.exec("jobs --check");
        assert_eq!(result.code, Some(1), "{result:?}");
        result.err
    }

    /// Edits the job's `line` as the advice says, and runs it.
    #[track_caller]
    fn run_as_advised(&self, line: &str, advice: &str) {
        let settings = between(advice, "`leasehold run` with ", ", and add ");
        let addition = between(advice, ", and add ", ";");
        let (added, removed) = addition.split_once(" in place of ").unwrap_or((addition, ""));
        let mut options = format!("{settings} {added}");
        for option in line.split("--").skip(1) {
            let flag = format!("--{}", option.split(' ').next().unwrap());
            if !settings.contains(&flag) && !removed.contains(&flag) {
                options += &format!(" --{option}");
            }
        }
        let result = self.run(&options);
        assert_eq!(result.code, Some(0), "{options}: {result:?}");
    }

    /// Asserts that the job is monitored and healthy, and has done its work for exactly these days.
    #[track_caller]
    fn assert_healthy_after(&self, days: &[u8]) {
        assert_silent(self.exec("jobs --check job"));
        let log = self.sandbox.read("log");
        let worked: Vec<u8> = log.lines().map(|period| period[8..10].parse().unwrap()).collect();
        assert_eq!(worked, days, "{log}");
    }
}

/// The text from `start` to `end`, or to the end of the line.
#[track_caller]
fn between<'t>(text: &'t str, start: &str, end: &str) -> &'t str {
    let Some((_, rest)) = text.split_once(start) else { panic!("{start:?} is not in {text:?}") };
    rest.lines().next().unwrap().split(end).next().unwrap()
}

/// The arguments of the command that follows these words, with the job's name filled in.
#[track_caller]
fn command_after(advice: &str, words: &str) -> String {
    between(advice, &format!("{words} `leasehold "), "`").replace("NAME", "job")
}

#[test]
fn missed_run_is_made_up_once_with_any_kind_of_line() {
    for (line, extra, now) in [
        (AT_THREE, "", "02T10:00"),
        (AT_THREE, "--repeat --catch-up", "02T10:00"),
        ("--schedule '0 12 * * *' --time-zone Asia/Tokyo", "--retry", "02T10:00"),
        ("--once-per 1d", "--conflict-exit-code 0", "03T10:00"),
    ] {
        let sandbox = Sandbox::new();
        let operator = Operator::new(&sandbox, "UTC");
        assert_silent(operator.at("01T03:00").run(line));
        let advice = operator.at(now).alert();
        for _ in 0..2 {
            operator.run_as_advised(&format!("{line} {extra}"), &advice);
        }
        operator.assert_healthy_after(&[1, 2]);
    }
}

#[test]
fn failed_run_is_repeated_with_its_id() {
    for (line, line_now) in
        [(AT_THREE, AT_FOUR), ("--schedule @hourly", "--schedule @hourly --repeat"), ("--once-per 1d", "--once-per 1d")]
    {
        let sandbox = Sandbox::new();
        let operator = Operator::new(&sandbox, "Europe/Berlin");
        let failed = operator.at("01T02:00").exec(&format!("run {line} job -- sh -c '{WORK}; exit 3'"));
        assert_eq!(failed.code, Some(3));
        let id = sandbox.read("log");
        operator.run_as_advised(line_now, &operator.alert());
        operator.assert_healthy_after(&[1, 1]);
        assert_eq!(sandbox.read("log"), id.repeat(2));
    }
}

#[test]
fn alert_for_an_old_line_beside_its_edit_ends_without_a_run() {
    for hour in [2, 4] {
        for case in ["was changed, run", "no longer used, run"] {
            let sandbox = Sandbox::new();
            let operator = Operator::after_first_night(&sandbox);
            operator.at("01T12:00").host.add_line(&format!("0 {hour} * * 1-5"));
            let new = format!("'0 {hour} * * 1-5'");
            assert_silent(operator.at(&format!("02T0{hour}:00")).run(&format!("--schedule {new}")));
            let advice = operator.at("02T10:00").alert();
            operator.succeed(&command_after(&advice, case).replace("NEW", &new));
            operator.assert_healthy_after(&[1, 2]);
        }
    }
}

#[test]
fn failure_of_an_old_line_beside_its_edit_ends_without_a_run_and_keeps_the_limit() {
    let sandbox = Sandbox::new();
    let operator = Operator::new(&sandbox, "UTC");
    let failed = operator.at("01T03:00").exec(&format!("run {AT_THREE} --missed-after 90m job -- false"));
    assert_eq!(failed.code, Some(1));
    operator.host.add_line("0 4 * * 1-5");
    assert_silent(operator.at("01T04:00").run(&format!("{WEEKDAYS_AT_FOUR} --missed-after 90m")));
    let advice = operator.at("01T10:00").alert();
    operator.succeed(&command_after(&advice, "was changed, run").replace("NEW", "'0 4 * * 1-5'"));
    operator.at("02T05:00").assert_healthy_after(&[1]);
}

#[test]
fn second_line_runs_with_again_and_then_under_its_own_name() {
    let sandbox = Sandbox::new();
    let operator = Operator::after_first_night(&sandbox);
    let warning = operator.at("01T04:00").run(&format!("-q {AT_FOUR}")).err;
    operator.assert_healthy_after(&[1]);
    assert_silent(operator.run(&format!("{AT_FOUR} {}", between(&warning, "anyway, use ", ";"))));
    operator.assert_healthy_after(&[1, 1]);

    assert_silent(operator.at("02T03:00").run(AT_THREE));
    assert_message(operator.at("02T04:00").run(&format!("-q {AT_FOUR}")), 0, "a name has one schedule");
    let advice = operator.alert();
    assert!(advice.contains("on both '0 4 * * *' and '0 3 * * *'"), "{advice}");
    assert_eq!(operator.exec("jobs").out.split('\t').nth(2), Some("contested"));

    let also = between(&advice, "a shared lock with ", ";");
    assert_silent(operator.at("03T03:00").run(AT_THREE));
    assert_silent(operator.at("03T04:00").exec(&format!("run {AT_FOUR} {also} second -- sh -c '{WORK}'")));
    operator.at("03T12:00").assert_healthy_after(&[1, 1, 2, 3, 3]);
}

#[test]
fn contest_ends_at_once_with_either_schedule() {
    for (kept, other) in [("'0 3 * * *'", "'0 4 * * *'"), ("'0 4 * * *'", "'0 3 * * *'")] {
        let sandbox = Sandbox::new();
        let operator = Operator::after_first_night(&sandbox);
        for (time, line) in [("01T04:00", AT_FOUR), ("02T03:00", AT_THREE), ("02T04:00", AT_FOUR)] {
            assert_eq!(operator.at(time).run(line).code, Some(0));
        }
        let advice = operator.at("02T12:00").alert();
        operator.succeed(&command_after(&advice, "then run").replace("KEPT", kept).replace("OTHER", other));
        operator.assert_healthy_after(&[1, 2]);
    }
}

#[test]
fn declaration_names_the_schedule_that_it_ends() {
    let sandbox = Sandbox::new();
    let operator = Operator::after_first_night(&sandbox);
    let declare = format!("jobs declare job {AT_FOUR}");
    let first = operator.at("01T12:00").succeed(&declare);
    assert!(first.contains("takes the place of '0 3 * * *'"), "{first}");
    assert_message(operator.exec(&declare), 0, "its next run is at");
}

#[test]
fn stored_second_line_gets_its_own_name_without_losing_a_run() {
    let sandbox = Sandbox::new();
    let operator = Operator::after_first_night(&sandbox);
    operator.host.add_line("0 4 * * *");
    assert_silent(operator.at("01T04:00").run(AT_FOUR));
    operator.assert_healthy_after(&[1, 1]);

    let step = operator.succeed("jobs");
    assert_eq!(step.lines().count(), 1, "{step}");
    operator.succeed(&command_after(&step, "then run").replace("CRON", "'0 4 * * *'"));
    let also = between(&step, "its own name with ", ",");
    assert_silent(operator.at("02T03:00").run(AT_THREE));
    assert_silent(operator.at("02T04:00").exec(&format!("run {AT_FOUR} {also} second -- sh -c '{WORK}'")));
    operator.at("02T12:00").assert_healthy_after(&[1, 1, 2, 2]);

    // A period is no second schedule.
    assert_silent(operator.run("--once-per 1w"));
    assert_eq!(operator.succeed("jobs"), "");
}

#[test]
fn miss_from_before_an_edit_is_dismissed() {
    let sandbox = Sandbox::new();
    let operator = Operator::after_first_night(&sandbox);
    operator.at("02T12:00").declare("--schedule @monthly");
    operator.succeed(&command_after(&operator.alert(), "to dismiss it, run"));
    operator.assert_healthy_after(&[1]);
}

#[test]
fn old_period_beside_its_edit_is_retired() {
    let sandbox = Sandbox::new();
    let operator = Operator::new(&sandbox, "UTC");
    assert_silent(operator.at("01T03:00").run("--once-per 1d"));
    operator.host.add_line("1w");
    assert_silent(operator.at("08T03:00").run("--once-per 1w"));
    operator.succeed(&command_after(&operator.alert(), "no longer used, run"));
    operator.assert_healthy_after(&[1, 8]);
}

#[test]
fn advice_quotes_the_name() {
    let sandbox = Sandbox::new();
    let operator = Operator::new(&sandbox, "UTC");
    operator.at("01T00:00").succeed(&format!("jobs declare {AT_THREE} -- \"-Ann's report\""));
    let advice = operator.at("01T10:00").alert();
    operator.succeed(&command_after(&advice, "with --schedule any more, run"));
    assert_silent(operator.exec("jobs"));
}

#[test]
fn miss_from_before_a_change_is_made_up_once() {
    let in_new_york = "--schedule '0 3 * * *' --time-zone America/New_York";
    for (change, line, next_start) in [(MOVE_TO_FOUR, AT_FOUR, "02T04:00"), (in_new_york, in_new_york, "02T08:00")] {
        let sandbox = Sandbox::new();
        let operator = Operator::after_first_night(&sandbox);
        let warning = operator.at("02T03:30").declare(change);
        let advice = operator.alert();
        assert_eq!(between(&warning, "overdue; ", "\n"), between(&advice, "missed; ", "\n"));
        // After a change of zone, that would retire the schedule in use.
        assert_eq!(advice.contains("retire"), change == MOVE_TO_FOUR, "{advice}");
        operator.run_as_advised(line, &advice);
        operator.assert_healthy_after(&[1, 2]);
        assert_eq!(operator.at(next_start).run(line).code, Some(0));
        operator.at("02T12:00").assert_healthy_after(&[1, 2]);
    }
}

#[test]
fn miss_from_before_a_change_is_dismissed() {
    let sandbox = Sandbox::new();
    let operator = Operator::after_first_night(&sandbox);
    operator.at("02T03:30").declare(MOVE_TO_FOUR);
    let retire = command_after(&operator.alert(), "to dismiss it, run");
    assert_message(operator.exec(&retire), 0, "it stays replaced");
    assert_message(operator.run(AT_THREE), 0, "was replaced");
    operator.assert_healthy_after(&[1]);
}

#[test]
fn run_that_a_change_makes_overdue_is_made_up() {
    let sandbox = Sandbox::new();
    let operator = Operator::after_first_night(&sandbox);
    let warning = operator.at("02T02:30").declare("--schedule '0 2 * * *' --replaces '0 3 * * *'");
    operator.run_as_advised(AT_THREE, &warning);
    assert_message(operator.at("02T03:00").run(AT_THREE), 0, "was replaced");
    operator.assert_healthy_after(&[1, 2]);
}

#[test]
fn undoing_a_change_leaves_one_schedule() {
    let sandbox = Sandbox::new();
    let operator = Operator::after_first_night(&sandbox);
    operator.at("01T12:00").declare(MOVE_TO_FOUR);
    let warning = operator.at("02T03:00").run(AT_THREE).err;
    let undo = command_after(&warning, "with").replace("NEW", "'0 4 * * *'");
    let overdue = operator.at("02T03:30").succeed(&undo);
    operator.run_as_advised(AT_THREE, &overdue);
    assert_message(operator.at("02T04:00").run(AT_FOUR), 0, "was replaced");
    operator.at("02T12:00").assert_healthy_after(&[1, 2]);
}

#[test]
fn undoing_a_change_keeps_the_limit() {
    let limit = "--missed-after 90m";
    for (before, after) in [(limit, limit), (limit, ""), ("--missed-after 10m", limit)] {
        let sandbox = Sandbox::new();
        let operator = Operator::after_first_night(&sandbox);
        operator.at("01T11:00").declare(&format!("{AT_THREE} {before}"));
        operator.at("01T12:00").declare(&format!("{MOVE_TO_FOUR} {after}"));
        let warning = operator.at("02T03:00").run(AT_THREE).err;
        operator.at("02T03:30").succeed(&command_after(&warning, "with").replace("NEW", "'0 4 * * *'"));
        operator.at("02T04:20").assert_healthy_after(&[1]);
        operator.run_as_advised(AT_THREE, &operator.at("02T04:40").alert());
        operator.assert_healthy_after(&[1, 2]);
    }
}

#[test]
fn loop_with_a_new_schedule_keeps_the_limit() {
    let sandbox = Sandbox::new();
    let operator = Operator::after_first_night(&sandbox);
    operator.at("01T11:00").declare(&format!("{AT_THREE} --missed-after 90m"));
    operator.at("01T12:00").start_loop_at_four();
    operator.at("02T05:20").assert_healthy_after(&[1]);
    operator.at("02T05:40").alert();
}

#[test]
fn time_that_is_not_caught_up_is_run_by_hand() {
    let sandbox = Sandbox::new();
    let operator = Operator::new(&sandbox, "UTC");
    assert_silent(operator.at("01T03:00").run("--schedule '0 3 * * 1'"));
    let warning = operator.at("03T12:00").start_loop_at_four();
    assert!(warning.contains("a name has one schedule"), "{warning}");
    operator.assert_healthy_after(&[1]);
    let at = between(&warning, "now, use ", " in place of --repeat and --catch-up");
    assert_silent(operator.run(&format!("{WEEKDAYS_AT_FOUR} {at}")));
    operator.assert_healthy_after(&[1, 3]);
}

#[test]
fn skipped_start_runs_only_with_again() {
    for (options, start, end) in [("", "repeat that run with ", ";"), ("--at 2027-03-01T03:00", "; add ", " to repeat")]
    {
        let sandbox = Sandbox::new();
        let operator = Operator::after_first_night(&sandbox);
        let line = format!("{AT_THREE} {options}");
        let warning = operator.at("01T12:00").run(&line).err;
        operator.assert_healthy_after(&[1]);
        assert_silent(operator.run(&format!("{line} {}", between(&warning, start, end))));
        operator.assert_healthy_after(&[1, 1]);
    }
}

#[test]
fn refused_time_is_corrected() {
    for (time, start) in [("2027-03-02T05:00", "the nearest are "), ("2027-03-03T03:00", "planned time is ")] {
        let sandbox = Sandbox::new();
        let operator = Operator::after_first_night(&sandbox);
        let refusal = operator.at("02T12:00").run(&format!("{AT_THREE} --at {time}")).err;
        assert_silent(operator.run(&format!("{AT_THREE} --at {}", between(&refusal, start, " "))));
        operator.assert_healthy_after(&[1, 2]);
    }
}

#[test]
fn dropped_records_pass_the_check_and_need_again() {
    let sandbox = Sandbox::new();
    let operator = Operator::after_first_night(&sandbox);
    operator.at("01T23:30").declare("--schedule @hourly --replaces '0 3 * * *'");
    for hour in 0..66 {
        assert_silent(operator.at(&format!("0{}T{:02}:00", 2 + hour / 24, hour % 24)).run("--schedule @hourly"));
    }
    assert_silent(operator.exec("jobs --check --since 3d"));

    let line = "--schedule @hourly --at 2027-03-02T01:00";
    let refusal = operator.run(line).err;
    assert_silent(operator.run(&format!("{line} {}", between(&refusal, "; use ", " or "))));
    assert_eq!(sandbox.read("log").matches("02T01:00").count(), 2);
}

#[test]
fn run_from_the_future_is_cleared() {
    let sandbox = Sandbox::new();
    let operator = Operator::after_first_night(&sandbox);
    assert_silent(operator.at("09T03:00").run(AT_THREE));
    let warning = operator.at("02T03:00").run(AT_THREE).err;
    let advice = operator.exec(&command_after(&warning, "see")).err;
    operator.succeed(&command_after(&advice, "the record with"));
    operator.assert_healthy_after(&[1, 9, 2]);
}

#[test]
fn blocked_job_leads_to_its_holder() {
    let sandbox = Sandbox::new();
    let operator = Operator::after_first_night(&sandbox);
    operator.at("02T03:30").succeed("acquire job --ttl 1h --info maintenance");
    let _waiting = operator.host.start(&["--schedule", "0 3 * * *"], WORK);
    let advice = until("the blocked run", || Some(operator.alert()).filter(|advice| advice.contains("holds the lock")));
    let status = operator.exec(&command_after(&advice, "see"));
    assert!(status.out.contains("maintenance"), "{status:?}");
}

#[test]
fn host_in_another_zone_takes_that_of_the_job() {
    let sandbox = Sandbox::new();
    Operator::after_first_night(&sandbox);
    let operator = Operator::new(&sandbox, "Europe/Berlin");
    let warning = operator.at("01T03:01").run(AT_THREE).err;
    assert_silent(operator.run(&format!("{AT_THREE} --time-zone {}", between(&warning, "in the time zone ", ","))));
    operator.assert_healthy_after(&[1]);
}

#[test]
fn period_in_the_zone_of_the_host_runs_each_date_once() {
    for (time, days) in [("01T12:00", &[1][..]), ("01T23:30", &[1, 2])] {
        let sandbox = Sandbox::new();
        let operator = Operator::new(&sandbox, "Europe/Berlin");
        assert_silent(operator.at("01T03:00").run("--once-per 1d --time-zone UTC"));
        let hint = operator.at(time).run("--once-per 1d").err;
        assert_silent(operator.run(&format!("-q -E 0 --once-per 1d {}", between(&hint, "; pass ", " or "))));
        operator.assert_healthy_after(days);
    }
}

#[test]
fn removed_limit_is_restored() {
    let sandbox = Sandbox::new();
    let operator = Operator::after_first_night(&sandbox);
    operator.declare(&format!("{AT_THREE} --missed-after 90m"));
    let warning = operator.declare(AT_THREE);
    operator.declare(&format!("{AT_THREE} {}", between(&warning, "declare it with ", " or ")));
    operator.at("02T04:20").assert_healthy_after(&[1]);
}

#[test]
fn retired_job_of_a_script_that_runs_a_day_late_is_declared_again() {
    let sandbox = Sandbox::new();
    let operator = Operator::new(&sandbox, "UTC");
    assert_eq!(operator.at("02T06:00").run("--schedule @daily --at 2027-03-01").code, Some(0));
    assert_message(operator.exec("jobs retire job"), 0, "until it is declared or a host runs it without --at");
    operator.declare("--schedule @daily --missed-after 2d");
    for day in 2..5 {
        assert_silent(
            operator.at(&format!("0{}T06:00", day + 1)).run(&format!("--schedule @daily --at 2027-03-0{day}")),
        );
    }
    operator.assert_healthy_after(&[1, 2, 3, 4]);
    assert!(operator.at("07T06:00").alert().contains("2027-03-05 was missed"));
}
