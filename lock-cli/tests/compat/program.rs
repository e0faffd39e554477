//! Runs today's command, or that of the last release.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::compat::releases;

/// One version of the command, with the store that it uses.
#[derive(Clone, Debug)]
pub(crate) struct Program {
    path: PathBuf,
    store: String,
}

#[derive(Debug)]
pub(crate) struct Output {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Program {
    pub(crate) fn today(store: &str) -> Program {
        Program { path: env!("CARGO_BIN_EXE_leasehold").into(), store: store.to_owned() }
    }

    /// The command of the last release.
    pub(crate) fn released(store: &str) -> Program {
        let directory = std::env::var_os("LEASEHOLD_RELEASES")
            .expect("LEASEHOLD_RELEASES is not set; set it to the output of scripts/build-releases.sh");
        let path = Path::new(&directory).join(releases::commit(releases::last())).join("leasehold");
        assert!(path.is_file(), "{} is missing; run scripts/build-releases.sh", path.display());
        Program { path, store: store.to_owned() }
    }

    /// A shell that runs `script`, in which `leasehold` is this version.
    pub(crate) fn shell(&self, script: &str) -> Command {
        let mut shell = Command::new("sh");
        for (variable, _) in std::env::vars().filter(|(variable, _)| variable.starts_with("LEASEHOLD_")) {
            shell.env_remove(variable);
        }
        let path = format!("{}:{}", self.path.parent().unwrap().display(), std::env::var("PATH").unwrap());
        shell.args(["-c", script]).env("PATH", path).env("LEASEHOLD_STORE", &self.store).stdin(Stdio::null());
        shell
    }

    pub(crate) fn run(&self, args: &str) -> Output {
        output(&mut self.shell(&format!("exec leasehold {args}")))
    }

    /// Runs a command that must succeed, and returns its output.
    #[track_caller]
    pub(crate) fn ok(&self, args: &str) -> String {
        self.expect(0, args).stdout.trim().to_owned()
    }

    #[track_caller]
    pub(crate) fn expect(&self, code: i32, args: &str) -> Output {
        let output = self.run(args);
        assert_eq!(output.code, code, "{} {args}: {output:?}", self.path.display());
        output
    }

    /// Acquires and releases `name`, and returns the token.
    #[track_caller]
    pub(crate) fn token(&self, name: &str) -> u64 {
        self.ok(&format!("run --wait 60s {name} -- printenv LEASEHOLD_TOKEN")).parse().unwrap()
    }

    /// Holds a lock with this command until the result is dropped.
    #[track_caller]
    pub(crate) fn hold(&self, args: &str) -> Held {
        let script = format!("exec leasehold {args} -- sh -c 'echo held; exec cat'");
        let mut held = self.spawn(&script);
        let mut line = String::new();
        BufReader::new(held.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "held\n", "{}: {script}", self.path.display());
        held
    }

    /// Starts a script. Dropping the result waits for it to succeed.
    pub(crate) fn spawn(&self, script: &str) -> Held {
        Held(self.shell(script).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap())
    }
}

pub(crate) struct Held(Child);

impl Drop for Held {
    fn drop(&mut self) {
        // This closes the input of `cat`.
        let status = self.0.wait().unwrap();
        assert!(status.success() || std::thread::panicking(), "the holder ended with {status}");
    }
}

pub(crate) fn output(command: &mut Command) -> Output {
    let output = command.output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    Output { code: output.status.code().unwrap_or(-1), stdout: text(output.stdout), stderr: text(output.stderr) }
}

/// The output of a server's client, which must succeed.
#[track_caller]
pub(crate) fn stdout(command: &mut Command) -> String {
    let output = output(command);
    assert_eq!(output.code, 0, "{command:?}: {output:?}");
    output.stdout
}
