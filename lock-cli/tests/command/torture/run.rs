//! [`Run`]: one run of `leasehold torture`, which keeps its evidence if the test fails.

use std::path::{Path, PathBuf};
use std::process::Command;

use lock_testkit::{Inconclusive, Release, conclude};
use tempfile::TempDir;

use crate::command::sandbox::{CommandOutput, Sandbox};

pub(super) const HISTORY: &str = "history.jsonl";
pub(super) const REPORT: &str = "torture.html";

/// A finished run, with its history, report and server logs.
pub(super) struct Run {
    pub(super) result: CommandOutput,
    directory: TempDir,
}

impl Run {
    pub(super) fn once(release: Option<Release>, words: &[&str], seconds: u32) -> Run {
        let parent = Path::new(env!("CARGO_TARGET_TMPDIR")).join("torture");
        std::fs::create_dir_all(&parent).unwrap();
        let directory = TempDir::with_prefix_in("run-", parent).unwrap();

        let sandbox = Sandbox::new();
        let mut command = sandbox.leasehold(&["torture", "--seed", "7", "--history", HISTORY]);
        command.args(words).arg(format!("--for={seconds}s")).current_dir(directory.path());
        if words.contains(&"--serve") {
            command.arg("--server-logs=.");
        }
        if let Some(release) = release {
            command.env("LEASEHOLD_SERVER", release.name());
        }
        Run { result: CommandOutput::of(command.output().unwrap()), directory }
    }

    /// Repeats a run that had too few leases or faults for a verdict. A run that found a violation has one.
    pub(super) fn with_verdict(release: Option<Release>, words: &[&str], mut seconds: u32) -> Run {
        conclude(|| {
            let run = Run::once(release, words, seconds);
            if run.result.out.starts_with("inconclusive run") {
                let checked = run.porcupine(HISTORY);
                assert_ne!(checked.code, Some(1), "{checked:?}");
                // On a busy machine, a restart can take most of a run.
                seconds *= 2;
                return Err(Inconclusive(run.result.out.replace('\n', " ")));
            }
            Ok(run)
        })
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(super) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap_or_else(|error| panic!("{name}: {error}: {:?}", self.result))
    }

    /// Checks one of its files with Porcupine.
    pub(super) fn porcupine(&self, name: &str) -> CommandOutput {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/check-history.sh");
        CommandOutput::of(Command::new(script).arg(self.path(name)).output().unwrap())
    }

    /// Both checkers must accept the history.
    #[track_caller]
    pub(super) fn assert_no_violation(&self) {
        let result = &self.result;
        assert!(result.code == Some(0) && result.out.starts_with("no lock violations found\n"), "{result:?}");
        let checked = self.porcupine(HISTORY);
        assert!(checked.code == Some(0) && checked.out.starts_with("accepted"), "{checked:?}");
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.directory.disable_cleanup(true);
            eprintln!("the history, the report and the server logs are kept in {}", self.directory.path().display());
        }
    }
}
