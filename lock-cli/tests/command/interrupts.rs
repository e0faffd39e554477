//! An interrupted script's background jobs end before its lock is released.

use rustix::process::{Pid, Signal, kill_process};

use crate::command::sandbox::{Sandbox, is_ignored, is_running, state, until};
use crate::command::terminal::Screen;

const CTRL_C: &str = "\x03";
const CTRL_Z: &str = "\x1a";
const CTRL_BACKSLASH: &str = "\x1c";

/// A job that never ends by itself. Append the name of the file for its process ID.
const ENDLESS_JOB: &str = "sh -c 'echo $$ > $0; exec tail -f /dev/null'";

/// A job that cleans up after SIGTERM, in another process, until the file `go` exists.
const SLOW_JOB: &str = r#"
    trap 'sh -c "echo > stopping; until test -e go; do sleep 0.02; done"; echo $? >> cleaned; exit' TERM
    echo $$ > job
    while :; do sleep 0.02; done"#;

/// A process that a script has started. It is killed when the test ends.
struct Job(i32);

impl Job {
    fn in_file(sandbox: &Sandbox, name: &str) -> Job {
        Job(sandbox.line(name).parse().unwrap())
    }

    fn is_running(&self) -> bool {
        is_running(self.0)
    }

    fn signal(&self, signal: Signal) {
        let _ = kill_process(Pid::from_raw(self.0).unwrap(), signal);
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        if self.is_running() {
            self.signal(Signal::KILL);
        }
    }
}

/// Runs a script under the lock from an interactive shell, which keeps the terminal open afterwards.
fn run_at_prompt(sandbox: &Sandbox, shell: &str, script: &str) -> Screen {
    run_at_prompt_with(sandbox, "", shell, script)
}

fn run_at_prompt_with(sandbox: &Sandbox, options: &str, shell: &str, script: &str) -> Screen {
    // A script that has read a line has the terminal.
    std::fs::write(sandbox.path("script"), format!("ulimit -c 0; echo > started; read _; {script}")).unwrap();
    let mut screen = Screen::run(sandbox, "bash", &["--norc", "--noprofile", "-i"]);
    screen.shows("$ ");
    screen.press(&format!("\"$LEASEHOLD\" run {options} demo -- {shell} script; echo $? > code\n"));
    sandbox.line("started");
    screen.press("\n");
    screen
}

fn close(mut screen: Screen) {
    screen.press("exit\n");
    screen.end();
}

#[test]
fn one_key_stops_background_jobs_and_returns_the_prompt() {
    for (shell, trap, key, code) in [
        ("sh", "", CTRL_C, "130"),
        ("bash", "", CTRL_C, "130"),
        ("bash", "trap 'exit 130' INT;", CTRL_C, "130"),
        ("sh", "trap 'exit 131' QUIT;", CTRL_BACKSLASH, "131"),
    ] {
        let sandbox = Sandbox::new();
        let script = format!("{trap} {ENDLESS_JOB} plain & ({ENDLESS_JOB} nested; true) & wait");
        let mut screen = run_at_prompt(&sandbox, shell, &script);
        let jobs = ["plain", "nested"].map(|name| Job::in_file(&sandbox, name));
        screen.press(key);
        assert_eq!(sandbox.line("code"), code, "{shell}: {script}");
        assert!(!jobs.iter().any(Job::is_running), "{shell}: {script}: a job outlived the lock");
        assert_eq!(sandbox.exec(&["status", "demo"]).out, "free\n");
        close(screen);
    }
}

#[test]
fn ctrl_z_returns_the_prompt_if_jobs_survive_sigterm() {
    let sandbox = Sandbox::new();
    let script = format!("trap '' TERM; {ENDLESS_JOB} first & {ENDLESS_JOB} second & wait");
    let mut screen = run_at_prompt(&sandbox, "sh", &script);
    let jobs = ["first", "second"].map(|name| Job::in_file(&sandbox, name));
    screen.press(CTRL_C);
    screen.shows("keeping the lock");
    screen.press(CTRL_Z);
    screen.shows("Stopped");
    assert!(sandbox.exec(&["status", "demo"]).out.starts_with("held by"));

    drop(jobs);
    screen.press("fg; echo $? > resumed\n");
    assert_eq!(sandbox.line("resumed"), "130");
    assert_eq!(sandbox.exec(&["status", "demo"]).out, "free\n");
    close(screen);
}

#[test]
fn daemons_survive_ctrl_c() {
    let sandbox = Sandbox::new();
    let script = format!("nohup {ENDLESS_JOB} nohup & setsid {ENDLESS_JOB} setsid & wait");
    let mut screen = run_at_prompt(&sandbox, "sh", &script);
    let daemons = ["nohup", "setsid"].map(|name| Job::in_file(&sandbox, name));
    screen.press(CTRL_C);
    assert_eq!(sandbox.line("code"), "130");
    assert_eq!(daemons.each_ref().map(Job::is_running), [true, true]);
    close(screen);
}

#[test]
fn workers_are_left_to_a_parent_that_handles_the_interrupt() {
    let sandbox = Sandbox::new();
    let parent = "trap 'wait $!; echo $? > worked; exit' INT
        sh -c 'echo $$ > worker; until test -e go; do sleep 0.02; done' & wait";
    std::fs::write(sandbox.path("parent.sh"), parent).unwrap();
    // Unlike a shell, `flock` dies at once, and does not wait for its child.
    let mut screen = run_at_prompt(&sandbox, "sh", "exec flock file sh parent.sh");
    let _worker = Job::in_file(&sandbox, "worker");
    screen.press(CTRL_C);
    until("the notice or the worker's end", || {
        let has_ended = sandbox.path("worked").exists();
        (has_ended || screen.text().contains("keeping the lock")).then_some(())
    });
    sandbox.go();
    assert_eq!(sandbox.line("worked"), "0");
    assert_eq!(sandbox.line("code"), "130");
    close(screen);
}

#[test]
fn tee_that_ignores_the_interrupt_logs_a_cleanup_longer_than_the_grace_period() {
    let sandbox = Sandbox::new();
    let job = "trap 'until test -e go; do sleep 0.02; done; echo cleaned; exit' TERM
        echo $$ > job; while :; do sleep 0.02; done";
    std::fs::write(sandbox.path("job.sh"), job).unwrap();
    let mut screen = run_at_prompt_with(&sandbox, "--grace 1s", "bash", "exec > >(tee -i log); sh job.sh & wait");
    let _job = Job::in_file(&sandbox, "job");
    // `tee` opens its file after it has begun to ignore the signal.
    until("the log", || sandbox.path("log").exists().then_some(()));
    screen.press(CTRL_C);
    // The notice takes longer than the grace period.
    screen.shows("keeping the lock");
    sandbox.go();
    assert_eq!(sandbox.line("code"), "130");
    assert_eq!(sandbox.read("log"), "cleaned\n");
    close(screen);
}

#[test]
fn step_that_ignores_the_interrupt_finishes_under_the_lock() {
    let sandbox = Sandbox::new();
    let step = "trap '' INT; echo $$ > step; until test -e go; do sleep 0.02; done; echo finished > result";
    std::fs::write(sandbox.path("step.sh"), step).unwrap();
    let mut screen = run_at_prompt_with(&sandbox, "--ttl 5m --grace 1m", "sh", "exec flock file sh step.sh");
    let step = Job::in_file(&sandbox, "step");
    screen.press(CTRL_C);
    until("the notice or the step's end", || {
        (!step.is_running() || screen.text().contains("keeping the lock")).then_some(())
    });
    assert!(step.is_running(), "the step was stopped");
    assert!(sandbox.exec(&["status", "demo"]).out.starts_with("held by"));
    sandbox.go();
    assert_eq!(sandbox.line("code"), "130");
    assert_eq!(sandbox.read("result"), "finished\n");
    close(screen);
}

#[test]
fn endless_step_that_ignores_the_interrupt_is_stopped_after_the_grace_period() {
    let sandbox = Sandbox::new();
    std::fs::write(sandbox.path("step.sh"), format!("trap '' INT; {ENDLESS_JOB} child; true")).unwrap();
    let mut screen = run_at_prompt_with(&sandbox, "--grace 1s", "sh", "exec flock file sh step.sh");
    let child = Job::in_file(&sandbox, "child");
    screen.press(CTRL_C);
    assert_eq!(sandbox.line("code"), "130");
    assert!(!child.is_running(), "the step outlived the lock");
    close(screen);
}

#[test]
fn child_that_a_step_starts_after_the_interrupt_is_stopped_with_it() {
    let sandbox = Sandbox::new();
    // Like Node, the child does not inherit the ignored signal. The slow job postpones the grace period.
    let step = format!(
        "trap '' INT; echo $$ > step; until test -e stopping; do sleep 0.02; done
         env --default-signal=INT {ENDLESS_JOB} child; true"
    );
    std::fs::write(sandbox.path("step.sh"), step).unwrap();
    std::fs::write(sandbox.path("job.sh"), SLOW_JOB).unwrap();
    let mut screen = run_at_prompt_with(&sandbox, "--grace 1s", "sh", "sh job.sh & exec flock file sh step.sh");
    let _started = ["job", "step"].map(|name| Job::in_file(&sandbox, name));
    screen.press(CTRL_C);
    let child = Job::in_file(&sandbox, "child");
    sandbox.go();
    assert_eq!(sandbox.line("code"), "130");
    assert!(!child.is_running(), "the child outlived the lock");
    close(screen);
}

#[test]
fn child_of_a_step_may_handle_the_interrupt_for_longer_than_the_grace_period() {
    let sandbox = Sandbox::new();
    std::fs::write(sandbox.path("step.sh"), "trap '' INT; env --default-signal=INT sh job.sh; true").unwrap();
    std::fs::write(sandbox.path("job.sh"), SLOW_JOB.replace("TERM", "INT")).unwrap();
    let mut screen = run_at_prompt_with(&sandbox, "--grace 1s", "sh", "exec flock file sh step.sh");
    let child = Job::in_file(&sandbox, "job");
    screen.press(CTRL_C);
    until("the notice or the child's end", || {
        (!child.is_running() || screen.text().contains("keeping the lock")).then_some(())
    });
    sandbox.go();
    assert_eq!(sandbox.line("code"), "130");
    assert_eq!(sandbox.read("cleaned"), "0\n");
    close(screen);
}

#[test]
fn process_that_a_stopping_job_leaves_behind_is_stopped() {
    let sandbox = Sandbox::new();
    let job = format!(
        "leave() {{ {ENDLESS_JOB} late & until test -s late; do sleep 0.02; done; exit; }}
         trap leave TERM; echo $$ > job; while :; do sleep 0.02; done"
    );
    std::fs::write(sandbox.path("job.sh"), job).unwrap();
    let mut screen = run_at_prompt(&sandbox, "sh", "sh job.sh & wait");
    let _job = Job::in_file(&sandbox, "job");
    screen.press(CTRL_C);
    let late = Job::in_file(&sandbox, "late");
    assert_eq!(sandbox.line("code"), "130");
    assert!(!late.is_running(), "the late process outlived the lock");
    close(screen);
}

#[test]
fn lock_is_kept_while_a_suspended_job_resumes_and_cleans_up() {
    for signal in [Signal::INT, Signal::QUIT].into_iter().filter(|signal| !is_ignored(*signal)) {
        // Under `nohup`, every job looks like a daemon.
        if is_ignored(Signal::HUP) {
            continue;
        }
        let sandbox = Sandbox::new();
        std::fs::write(sandbox.path("job.sh"), SLOW_JOB).unwrap();
        let log = std::fs::File::create(sandbox.path("log")).unwrap();
        let running = sandbox.run_with_stderr(&["demo"], "ulimit -c 0; sh job.sh & wait", log.into());
        let job = Job::in_file(&sandbox, "job");
        job.signal(Signal::STOP);
        until("a suspended job", || (state(job.0) == Some('T')).then_some(()));
        running.signal(signal);
        sandbox.line("stopping");
        until("the notice", || sandbox.read("log").contains("keeping the lock").then_some(()));
        let next = sandbox.exec(&["run", "--try", "demo", "--", "true"]);
        sandbox.go();
        assert_eq!(next.code, Some(75), "the lock was released during the cleanup");
        assert_eq!(running.end().code, Some(128 + signal.as_raw()));
        assert_eq!(sandbox.read("cleaned"), "0\n", "the cleanup must run once, and to its end");
    }
}

#[test]
fn exit_without_an_interrupt_leaves_background_jobs() {
    let start = format!("{ENDLESS_JOB} job >/dev/null 2>&1 & until test -s job; do sleep 0.02; done");

    let sandbox = Sandbox::new();
    assert_eq!(sandbox.run(&["demo"], &format!("{start}; exit 130")).end().code, Some(130));
    assert!(Job::in_file(&sandbox, "job").is_running(), "without a terminal, 130 is an ordinary exit code");

    let sandbox = Sandbox::new();
    let screen = run_at_prompt(&sandbox, "sh", &format!("{start}; exit 1"));
    assert_eq!(sandbox.line("code"), "1");
    assert!(Job::in_file(&sandbox, "job").is_running());
    close(screen);
}
