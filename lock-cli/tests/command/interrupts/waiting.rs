//! Ctrl-C before any command has started stops the calling script.

use super::CTRL_C;
use crate::command::sandbox::{Sandbox, UNTIL_GO, until};
use crate::command::terminal::Screen;

fn has_waiter(sandbox: &Sandbox) -> bool {
    !sandbox.exec(&["status", "--json", "demo"]).json()["waiters"][0].is_null()
}

#[test]
fn script_does_not_skip_its_locked_step() {
    // With its output in a file, an enclosing run keeps the terminal and forwards the key's signal.
    for caller in ["bash script", "\"$LEASEHOLD\" run outer bash script > log"] {
        for step in [
            "run demo touch locked",
            "run --once-for today demo touch locked",
            "elect demo touch locked",
            "acquire --ttl 1m demo",
        ] {
            let sandbox = Sandbox::new();
            assert_eq!(sandbox.exec(&["acquire", "--ttl", "1h", "demo"]).code, Some(0));
            std::fs::write(sandbox.path("script"), format!("\"$LEASEHOLD\" {step}\ntouch next")).unwrap();
            let mut screen = Screen::run(&sandbox, "sh", &["-c", &format!("exec {caller}")]);
            until("a waiter", || has_waiter(&sandbox).then_some(()));
            screen.press(CTRL_C);
            screen.end();
            assert!(!sandbox.path("next").exists(), "{caller}: {step}: the script continued");
            assert!(!has_waiter(&sandbox), "{caller}: {step}: the request was not withdrawn");
        }
    }
}

#[test]
fn script_does_not_skip_its_fenced_step() {
    let sandbox = Sandbox::new();
    let fence = "\"$LEASEHOLD\" fence run --file f --name demo --token 1 --realm r";
    let writer = sandbox.run(&["writer"], &format!("{fence} sh -c 'echo > entered; {UNTIL_GO}'"));
    sandbox.line("entered");
    let mut screen = Screen::run(&sandbox, "bash", &["-c", &format!("{fence} true; touch next")]);
    screen.shows("waiting for the fence");
    screen.press(CTRL_C);
    screen.end();
    sandbox.go();
    writer.end();
    assert!(!sandbox.path("next").exists(), "the script continued");
}

#[test]
fn handler_of_the_script_runs_once_a_command_has_started() {
    let sandbox = Sandbox::new();
    crate::command::schedules::make_overdue(&sandbox, "100y", "demo");
    let script = "\"$LEASEHOLD\" run --schedule 100y --repeat --catch-up demo false > log || echo $? > code";
    let mut screen = Screen::run(&sandbox, "bash", &["-c", script]);
    screen.shows("failed");
    screen.press(CTRL_C);
    screen.end();
    assert_eq!(sandbox.read("code"), "130\n");
}

#[cfg(feature = "serve")]
#[test]
fn script_continues_after_serve() {
    let sandbox = Sandbox::new();
    assert_eq!(sandbox.exec(&["run", "demo", "true"]).code, Some(0));
    let script = "\"$LEASEHOLD\" serve --listen 127.0.0.1:0; echo $? > code";
    let mut screen = Screen::run(&sandbox, "bash", &["-c", script]);
    screen.shows("serving");
    screen.press(CTRL_C);
    screen.end();
    assert_eq!(sandbox.read("code"), "0\n");
}
