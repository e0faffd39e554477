//! Input that is valid but probably a mistake keeps its meaning, and gets one warning: advice only on a terminal,
//! and always if locks may not exclude.

use std::process::Command;

use crate::command::sandbox::{CommandOutput, Sandbox};
use crate::command::terminal::Screen;

/// The command with the words of this line.
fn leasehold(sandbox: &Sandbox, line: &str) -> Command {
    let words = shlex::split(line).unwrap();
    sandbox.leasehold(&words.iter().map(String::as_str).collect::<Vec<_>>())
}

/// Checks that the command has one warning, or none if `expected` is empty.
fn warns(command: &mut Command, expected: &str) -> CommandOutput {
    let result = CommandOutput::of(command.output().unwrap());
    let warnings: Vec<_> = result.err.lines().filter(|line| line.starts_with("leasehold: warning: ")).collect();
    assert_eq!(warnings.len(), usize::from(!expected.is_empty()), "{command:?}: {result:?}");
    assert!(warnings.iter().all(|warning| warning.contains(expected)), "{expected}: {result:?}");
    result
}

#[test]
fn requested_log_includes_advice() {
    let sandbox = Sandbox::new();
    let line = format!("run --info {} a true", "x".repeat(257));
    for (level, expected) in [("", ""), ("error", ""), ("warn", "--info is cut")] {
        warns(leasehold(&sandbox, &line).env("LEASEHOLD_LOG", level), expected);
    }
    warns(leasehold(&sandbox, &format!("-q {line}")).env("LEASEHOLD_LOG", "warn"), "");
}

#[test]
fn suspicious_arguments_warn() {
    let sandbox = Sandbox::new();
    let absolute = format!("--store sqlite://{} a", sandbox.path("a.db").display());
    for (options, name, expected) in [
        ("-v redis://h", "redis://h", "use --store"),
        ("-q redis://h", "redis://h", "use --store"),
        ("backup:root@/home", "backup:root@/home", ""),
        ("redis://h", "redis://h", "use --store"),
        ("/var/lock/a.lock", "/var/lock/a.lock", "does not exclude flock"),
        ("--store sqlite:100%.db a", "a", ""),
        ("--wait '1m 30s' postgres:backup", "postgres:backup", ""),
        ("--store sqlite:%23.db /jobs/a", "/jobs/a", ""),
        (absolute.as_str(), "a", ""),
    ] {
        let result = warns(&mut leasehold(&sandbox, &format!("run {options} -- printenv LEASEHOLD_NAME")), expected);
        assert_eq!((result.code, result.out.trim_end()), (Some(0), name), "{options}: {result:?}");
    }
    for (line, out) in [("list redis://h", ""), ("status redis://h", "free\n")] {
        let result = warns(&mut leasehold(&sandbox, line), "use --store");
        assert_eq!((result.code, result.out.as_str()), (Some(0), out));
    }
    // `init --print` does not open the store.
    warns(&mut leasehold(&sandbox, "init --print sqlite:///locks.db"), "SQLAlchemy");
}

/// Checks that the line succeeds with this advice on a terminal, and without any when piped or with `-q`.
fn advises(sandbox: &Sandbox, line: &str, expected: &str) {
    assert_eq!(warns(&mut leasehold(sandbox, line), "").code, Some(0), "{line}");
    for (quiet, is_shown) in [("", !expected.is_empty()), ("-q", false)] {
        let screen =
            Screen::run(sandbox, "sh", &["-c", &format!("\"$LEASEHOLD\" {quiet} {line} >/dev/null; echo \"code $?\"")]);
        screen.shows("code 0");
        let text = screen.text();
        assert_eq!(text.matches("leasehold: warning: ").count(), usize::from(is_shown), "{quiet} {line}: {text}");
        assert!(!is_shown || text.contains(expected), "{expected}: {text}");
    }
}

#[test]
fn advice_is_printed_only_on_a_terminal() {
    let sandbox = Sandbox::new();
    advises(&sandbox, &format!("run --info {} a true", "x".repeat(257)), "cut from 257 to 256 bytes");
    for (settings, password, expected) in [
        ("url = 'memory://default:@h'\npassword-file = 'pw'", "right", "`password-file` is not used"),
        ("url = 'memory:'\npassword-file = 'pw'", "\n", "pw is empty"),
        ("url = 'memory:'\npassword-file = 'pw'", "right\nmore\n", "more than one line"),
        ("url = 'memory:'\npassword-file = 'pw'", "right\n\n", ""),
        ("url = 'memory:'\npassword-file = 'pw'", "right \n", "whitespace"),
        ("url = 'memory:'\npassword-file = 'pw'", "\u{feff}right\r\n", ""),
    ] {
        std::fs::write(sandbox.path("c.toml"), format!("[locks.a]\n{settings}")).unwrap();
        std::fs::write(sandbox.path("pw"), password).unwrap();
        advises(&sandbox, "--config c.toml init --print", expected);
    }
}

#[cfg(feature = "zk")]
#[test]
fn ttl_that_zookeeper_shortens_is_reported_on_a_terminal() {
    let url = lock_testkit::fixture::unique_zookeeper_url();
    let sandbox = Sandbox::at(url.clone());
    let guarantees = &sandbox.exec(&["doctor", "--json"]).json()["guarantees"];
    let longest = guarantees["limits"]["longest_ttl_ms"].as_u64().unwrap_or_else(|| panic!("{guarantees}"));
    let shown = leasehold::internal::format_duration(std::time::Duration::from_millis(longest));
    let warning = format!("leasehold: warning: the store lowers the TTL from 20h to {shown};");
    advises(&sandbox, &format!("run --store {url} --ttl 20h a true"), &warning);
    advises(&sandbox, &format!("run --store {url} --ttl {longest}ms a true"), "");

    // A requested log has the event already.
    let screen = Screen::run(&sandbox, "sh", &["-c", "LEASEHOLD_LOG=warn \"$LEASEHOLD\" run --ttl 20h a echo entered"]);
    screen.shows("entered");
    assert_eq!(screen.text().matches("lowers the TTL").count(), 1, "{}", screen.text());
    assert_eq!(screen.end(), 0);

    let holder = sandbox.run(&["a"], &format!("echo > held; {}", crate::command::sandbox::UNTIL_GO));
    sandbox.line("held");
    let screen = Screen::leasehold(&sandbox, &["run", "--ttl", "20h", "a", "echo", "entered"]);
    screen.shows("waiting for");
    sandbox.go();
    holder.end();
    screen.shows("entered");
    assert!(screen.text().starts_with(&warning), "the progress line must be erased: {}", screen.text());
    assert_eq!(screen.end(), 0);
}

#[cfg(feature = "consul")]
#[test]
fn ttl_that_consul_shortens_is_reported_on_a_terminal() {
    let url = lock_testkit::fixture::unique_consul_url();
    advises(&Sandbox::new(), &format!("run --store {url} --ttl 2d a true"), "lowers the TTL from 2days to 1day;");
}
