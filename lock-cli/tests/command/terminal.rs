//! The command on a terminal.

use std::io::{Read as _, Write as _};
use std::sync::{Arc, Mutex};

use portable_pty::{CommandBuilder, PtySize, native_pty_system};
use rustix::process::Signal;

#[cfg(feature = "redis")]
use crate::command::sandbox::Running;
use crate::command::sandbox::{Sandbox, is_running, state, until};

/// A pseudo-terminal with a process attached.
pub(crate) struct Screen {
    parser: Arc<Mutex<vt100::Parser>>,
    keys: Box<dyn std::io::Write + Send>,
    child: Box<dyn portable_pty::Child + Send + Sync>,
    _master: Box<dyn portable_pty::MasterPty + Send>,
}

impl Screen {
    /// Runs a program on a new terminal, with the test's directory and environment.
    pub(crate) fn run(sandbox: &Sandbox, program: &str, args: &[&str]) -> Screen {
        let size = PtySize { rows: 24, cols: 100, ..PtySize::default() };
        let pair = native_pty_system().openpty(size).unwrap();
        let mut command = CommandBuilder::new(program);
        command.args(args);
        command.cwd(sandbox.path(""));
        for (name, value) in sandbox.leasehold(&[]).get_envs() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            }
        }
        command.env("PS1", "$ ");
        command.env("TERM", "xterm");
        let child = pair.slave.spawn_command(command).unwrap();
        let parser = Arc::new(Mutex::new(screen_of(24, 100)));
        let mut reader = pair.master.try_clone_reader().unwrap();
        let screen = parser.clone();
        std::thread::spawn(move || {
            let mut bytes = [0; 1024];
            while let Ok(read @ 1..) = reader.read(&mut bytes) {
                screen.lock().unwrap().process(&bytes[..read]);
            }
        });
        Screen { parser, keys: pair.master.take_writer().unwrap(), child, _master: pair.master }
    }

    pub(crate) fn leasehold(sandbox: &Sandbox, args: &[&str]) -> Screen {
        Screen::run(sandbox, assert_cmd::cargo::cargo_bin!("leasehold").to_str().unwrap(), args)
    }

    pub(crate) fn text(&self) -> String {
        self.parser.lock().unwrap().screen().contents()
    }

    pub(crate) fn shows(&self, text: &str) {
        until(&format!("{text:?} on the screen"), || self.text().contains(text).then_some(()));
    }

    /// Waits until the number of seconds after `text` exceeds `before`, and returns it.
    fn counts_on(&self, text: &str, before: u64) -> u64 {
        until(&format!("more than {before}s after {text:?}"), || {
            let screen = self.text();
            let (_, counted) = screen.split_once(text)?;
            let seconds = counted.split_once('s')?.0.parse().ok()?;
            (seconds > before).then_some(seconds)
        })
    }

    pub(crate) fn press(&mut self, keys: &str) {
        self.keys.write_all(keys.as_bytes()).unwrap();
        self.keys.flush().unwrap();
    }

    pub(crate) fn end(mut self) -> u32 {
        until("the end of a process", || self.child.try_wait().unwrap()).exit_code()
    }
}

fn screen_of(rows: u16, columns: u16) -> vt100::Parser {
    vt100::Parser::new(rows.try_into().unwrap(), columns.try_into().unwrap(), 0)
}

#[test]
fn waiter_shows_the_holder_and_erases_its_line() {
    let sandbox = Sandbox::new();
    let holder = sandbox.run(&["--info", "nightly", "demo"], "echo > held; while ! test -e go; do sleep 0.02; done");
    sandbox.line("held");
    let screen = Screen::leasehold(&sandbox, &["run", "demo", "--", "echo", "entered"]);
    screen.shows("waiting for \"demo\": held by ");
    screen.shows(&format!("pid {} (nightly) for ", holder.pid()));
    let seconds = screen.counts_on("; waited ", 0);
    screen.counts_on("; waited ", seconds);
    std::fs::write(sandbox.path("go"), "").unwrap();
    holder.end();
    screen.shows("entered");
    assert!(!screen.text().contains("waiting"), "{}", screen.text());
    assert_eq!(screen.end(), 0);
}

#[cfg(feature = "redis")]
#[test]
fn slow_commands_on_redis_show_that_they_are_working_only_on_a_terminal() {
    let server = lock_testkit::RedisServer::start(&[]);
    let proxy = lock_testkit::Proxy::to(server.port());
    let sandbox = Sandbox::at(format!("redis://127.0.0.1:{}?connect_timeout=60s&response_timeout=60s", proxy.port()));
    assert_eq!(sandbox.exec(&["acquire", "demo", "--ttl", "1h"]).code, Some(0));
    proxy.hold();
    let piped = Running::spawn(&mut sandbox.leasehold(&["list"]));
    let quiet = Screen::leasehold(&sandbox, &["--quiet", "list"]);
    let screens = ["list", "jobs", "prune"].map(|command| Screen::leasehold(&sandbox, &[command]));
    for (screen, doing) in screens.iter().zip(["listing locks", "reading jobs", "pruning"]) {
        screen.counts_on(&format!("still {doing} after "), 2);
    }
    assert_eq!(quiet.text(), "");
    proxy.forward();
    for (screen, result) in screens.into_iter().zip(["demo", "no job has", "leasehold: redis:"]) {
        screen.shows(result);
        assert!(!screen.text().contains("still"), "{}", screen.text());
        assert_eq!(screen.end(), 0);
    }
    assert_eq!(quiet.end(), 0);
    assert_eq!(piped.end().err, "");
}

#[cfg(all(feature = "redis", feature = "s3"))]
#[test]
fn slow_command_hides_no_prompt_of_the_shell_a_pipeline_or_a_credential_helper() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    let sandbox = Sandbox::at(format!("redis://{address}?connect_timeout=60s&response_timeout=60s"));
    let mut shell = Screen::run(&sandbox, "bash", &["--norc", "--noprofile", "-i"]);
    shell.press("\"$LEASEHOLD\" list &\n");
    shell.shows("[1]");

    let script = "trap exit INT; \"$LEASEHOLD\" list | { printf 'Password: '; cat; }";
    let mut pipeline = Screen::run(&sandbox, "sh", &["-c", script]);
    pipeline.shows("Password:");

    let profile = "[default]\ncredential_process = sh -c 'printf \"Code: \" >&2; read _'\n";
    std::fs::write(sandbox.path("aws"), profile).unwrap();
    let url = format!("s3://locks/test?endpoint=http://{address}&region=us-east-1");
    let program = assert_cmd::cargo::cargo_bin!("leasehold").to_str().unwrap();
    let arguments = ["-i", "PATH=/usr/bin:/bin", "AWS_CONFIG_FILE=aws", "AWS_PROFILE=default", program];
    let mut login = Screen::run(&sandbox, "env", &[&arguments[..], &["--store", &url, "list"]].concat());
    login.shows("Code:");

    // This one starts last, so the others would show their line by now.
    let mut plain = Screen::leasehold(&sandbox, &["list"]);
    plain.counts_on("still listing locks after ", 2);
    assert!(!shell.text().contains("still"), "{}", shell.text());
    assert_eq!(login.text().trim(), "Code:");
    assert_eq!(pipeline.text().trim(), "Password:");

    plain.press("\x03");
    pipeline.press("\x03");
    login.press("\x03");
    shell.press("kill %1; wait; exit\n");
    for screen in [plain, pipeline, login, shell] {
        screen.end();
    }
}

#[test]
fn status_watch_updates_its_last_line() {
    let sandbox = Sandbox::initialized();
    let mut screen = Screen::leasehold(&sandbox, &["status", "--watch", "demo"]);
    screen.shows("\"demo\" is free");
    assert_eq!(sandbox.exec(&["acquire", "demo", "--ttl", "1h", "--info", "by hand"]).code, Some(0));
    let seconds = screen.counts_on("(by hand) for ", 0);
    screen.counts_on("(by hand) for ", seconds);
    assert_eq!(screen.text().trim_end().lines().count(), 2, "{}", screen.text());
    screen.press("\x03");
    screen.end();
}

#[test]
fn doctor_uses_colour_only_on_a_terminal() {
    let (sandbox, memory) = (Sandbox::new(), tempfile::tempdir_in("/dev/shm").unwrap());
    let store = format!("sqlite:{}/locks.db", memory.path().display());
    assert_eq!(sandbox.exec(&["run", "--store", &store, "made", "--", "true"]).code, Some(0));
    let colours = |screen: &Screen| {
        let parser = screen.parser.lock().unwrap();
        let cells = (0..24).filter_map(|row| parser.screen().cell(row, 0).map(vt100::Cell::fgcolor));
        cells.filter(|colour| *colour != vt100::Color::Default).count()
    };
    let screen = Screen::leasehold(&sandbox, &["doctor", &store]);
    screen.shows("round-trip");
    assert!(colours(&screen) > 0, "{}", screen.text());
    screen.end();
    let piped = sandbox.exec(&["doctor", &store]).out;
    assert!(piped.contains("warning") && !piped.contains('\x1b'), "{piped:?}");
}

#[test]
fn command_reads_the_terminal_until_ctrl_c() {
    let sandbox = Sandbox::new();
    let mut screen =
        Screen::leasehold(&sandbox, &["run", "demo", "--", "sh", "-c", "read line; echo \"read $line\"; exec cat"]);
    screen.press("some words\n");
    screen.shows("read some words");
    screen.press("\x03");
    assert_eq!(screen.end(), 130);
    assert_eq!(sandbox.exec(&["status", "demo"]).out, "free\n");
}

#[test]
fn ctrl_z_suspends_and_fg_resumes() {
    let sandbox = Sandbox::new();
    let mut screen = Screen::run(&sandbox, "bash", &["--norc", "--noprofile", "-i"]);
    screen.shows("$ ");
    screen.press("\"$LEASEHOLD\" run demo -- sh -c 'echo $$ > pid; exec cat'\n");
    let pid: i32 = sandbox.line("pid").parse().unwrap();
    screen.press("one\n");
    screen.shows("one\none");
    screen.press("\x1a");
    until("a stopped command", || (state(pid) == Some('T')).then_some(()));
    // The quotes distinguish the output from the echoed input.
    screen.press("echo shell\"\"prompt\n");
    screen.shows("shellprompt");
    assert!(screen.text().contains("Stopped"), "{}", screen.text());
    screen.press("fg\n");
    until("the command to resume", || (state(pid) != Some('T')).then_some(()));
    screen.press("two\n");
    screen.shows("two\ntwo");
    screen.press("\x03");
    // Ctrl-C throws away what was typed ahead.
    until("the end of the command", || (!is_running(pid)).then_some(()));
    screen.press("echo ended\"\"with $?; \"$LEASEHOLD\" status demo\n");
    screen.shows("endedwith 130");
    screen.shows("\nfree");
    screen.press("exit\n");
    screen.end();
}

#[test]
fn hangup_ends_the_command() {
    let sandbox = Sandbox::new();
    let screen = Screen::leasehold(&sandbox, &["run", "demo", "--", "sh", "-c", "echo $$ > pid; exec sleep 600"]);
    let pid: i32 = sandbox.line("pid").parse().unwrap();
    let leasehold = screen.child.process_id().unwrap() as i32;
    rustix::process::kill_process(rustix::process::Pid::from_raw(leasehold).unwrap(), Signal::HUP).unwrap();
    assert_eq!(screen.end(), 129);
    assert!(!is_running(pid));
}

#[test]
fn status_and_an_empty_list_name_the_store() {
    let sandbox = Sandbox::initialized();
    for args in [&["status", "demo"][..], &["list"]] {
        let screen = Screen::leasehold(&sandbox, args);
        screen.shows(&sandbox.store());
        assert_eq!(screen.end(), 0);
    }
}

#[test]
fn help_and_tables_fit_eighty_columns() {
    let sandbox = Sandbox::new();
    let (name, info) = ("請求書/".repeat(8), "a long description ".repeat(6));
    assert_eq!(sandbox.exec(&["acquire", &name, "--ttl", "1h", "--info", &info]).code, Some(0));
    for args in [&["--help"][..], &["run", "-h"], &["run", "--help"], &["stores"], &["list"]] {
        let pair = native_pty_system().openpty(PtySize { rows: 24, cols: 80, ..PtySize::default() }).unwrap();
        let mut command = CommandBuilder::new(assert_cmd::cargo::cargo_bin!("leasehold"));
        command.args(args);
        command.env("LEASEHOLD_STORE", sandbox.store());
        let mut child = pair.slave.spawn_command(command).unwrap();
        drop(pair.slave);
        let mut bytes = Vec::new();
        pair.master.try_clone_reader().unwrap().read_to_end(&mut bytes).unwrap();
        assert!(child.wait().unwrap().success() && !bytes.is_empty(), "{args:?}");
        let mut parser = screen_of(400, 80);
        parser.process(&bytes);
        assert!(!(0..400).any(|row| parser.screen().row_wrapped(row)), "{}", parser.screen().contents());
    }
}
