//! The command line.

#[cfg(test)]
mod documented;
mod fence;
mod generate;
mod hold;
mod once;
mod operators;
mod steps;
mod store_args;
mod time;
#[cfg(feature = "torture")]
mod torture;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::{ContextKind, ErrorKind};
use clap::{CommandFactory as _, Parser, Subcommand};

pub(crate) use self::fence::{FenceAdopt, FenceCommand, FenceRaise, FenceRun, FenceShow, TokenArg};
pub(crate) use self::generate::Generate;
pub(crate) use self::hold::{Elect, OnFailure, Run, Terms};
pub(crate) use self::once::Clear;
pub(crate) use self::operators::{Break, Doctor, Init, Leader, List, Prune, Realm, Status, Stores, Wait};
pub(crate) use self::steps::{Acquire, Release};
use self::store_args::GLOBAL;
pub(crate) use self::store_args::StoreArgs;
#[cfg(feature = "torture")]
pub(crate) use self::torture::Torture;
use crate::failure::Failure;

/// Run commands under a distributed lock, and inspect or break locks.
///
/// The store is the first of: --store, a profile in --config, LEASEHOLD_STORE, a profile in
/// LEASEHOLD_CONFIG, or a local SQLite file in your state directory.
#[derive(Debug, Parser)]
#[command(name = "leasehold", version, arg_required_else_help = true, after_help = EXAMPLES)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
    #[command(flatten)]
    pub(crate) store: StoreArgs,
    /// Log to standard error; repeat for more detail (or set LEASEHOLD_LOG=debug)
    #[arg(short, long, global = true, action = clap::ArgAction::Count, help_heading = GLOBAL)]
    pub(crate) verbose: u8,
    /// Print only results and errors, without progress or notices
    #[arg(short, long, global = true, help_heading = GLOBAL)]
    pub(crate) quiet: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a command while holding a lock, and stop it if the lease is lost
    #[command(after_help = EXIT_STATUSES)]
    Run(Run),
    /// Run a command each time this process is elected leader
    #[command(after_help = EXIT_STATUSES)]
    Elect(Elect),
    /// Show the leader of an election
    Leader(Leader),
    /// Show a lock's holders and waiters, and a job's last runs
    Status(Status),
    /// List held locks
    List(List),
    /// Wait until a lock is free, without acquiring it
    Wait(Wait),
    /// Acquire a lock for a fixed time and exit; release it later with `release`
    Acquire(Acquire),
    /// Release a lock taken with `acquire`
    Release(Release),
    /// Evict the holder of a lock
    Break(Break),
    /// Delete the record of a job's period, so that it can run again
    Clear(Clear),
    /// Show the supported stores and their guarantees
    Stores(Stores),
    /// Check a store's configuration and report its guarantees
    Doctor(Doctor),
    /// Test a store by pausing and killing lock holders, and write an HTML report
    #[cfg(feature = "torture")]
    Torture(Torture),
    /// Create or migrate the store's tables; safe to repeat
    Init(Init),
    /// Delete the records of locks and jobs that are no longer used
    Prune(Prune),
    /// Show the realm of the store's tokens, or start a new one after restoring a backup
    Realm(Realm),
    /// Protect a resource from stale lock holders with fencing tokens
    #[command(subcommand)]
    Fence(FenceCommand),
    /// Write man pages and shell completions to a directory
    #[command(hide = true)]
    Generate(Generate),
}

const EXAMPLES: &str = "\
Examples:
  leasehold run nightly -- ./report.sh   hold the lock \"nightly\" while report.sh runs
  leasehold status nightly               show who holds it
  leasehold run --help                   options for waiting, cron jobs and shared locks";

/// What stands below the options of a command that runs another one.
const EXIT_STATUSES: &str = "\
Exit codes:
  the command's exit code, or 128 + n if it was killed by signal n
  69  the store is unreachable
  75  the lock was not acquired in time, or the period was already started
  76  the lease was lost, and the command was stopped
  78  the configuration is invalid, or the store lacks a required guarantee";

/// Reads the command line; `Err` if there is nothing more to do.
pub(crate) fn parse() -> Result<Cli, Result<ExitCode, Failure>> {
    let mut words: Vec<_> = std::env::args_os().collect();
    remove_second_dashes(&mut words).map_err(Err)?;
    Cli::try_parse_from(words).map_err(|error| match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
            let _ = error.print();
            Ok(ExitCode::SUCCESS)
        }
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            let _ = error.print();
            Err(Failure::new(crate::failure::status::USAGE, ""))
        }
        ErrorKind::InvalidSubcommand if error.get(ContextKind::SuggestedSubcommand).is_none() => {
            let complaint = one_line(&error.render().to_string());
            Err(Failure::usage(format!(
                "{complaint}; to run a command under a lock, use: leasehold run NAME -- COMMAND"
            )))
        }
        _ => Err(Failure::usage(one_line(&error.render().to_string()))),
    })
}

/// Of `run -- NAME -- COMMAND` the second `--` is none of the command's; the same for `elect`. With
/// one `--` only, the name was forgotten: the command's first word is not taken for it.
fn remove_second_dashes(words: &mut Vec<OsString>) -> Result<(), Failure> {
    let Some(dashes) = words.iter().position(|word| word == "--") else { return Ok(()) };
    let optional = |command: clap::Command| command.mut_args(|arg| arg.required(false));
    let cli = Cli::command().mut_subcommand("run", optional).mut_subcommand("elect", optional);
    let before = cli.try_get_matches_from(&words[..dashes]).ok();
    let Some((command @ ("run" | "elect"), options)) = before.as_ref().and_then(|before| before.subcommand()) else {
        return Ok(());
    };
    if options.contains_id("name") {
        return Ok(());
    }
    if words.get(dashes + 2).is_none_or(|word| word != "--") {
        return Err(Failure::usage(format!(
            "the NAME is missing before --: {command} NAME -- COMMAND…; see leasehold --help"
        )));
    }
    words.remove(dashes + 2);
    Ok(())
}

/// The complaint of the parser and its tips, without the usage, on one line.
fn one_line(text: &str) -> String {
    let (complaint, rest) = text.split_once("\n\n").unwrap_or((text, ""));
    let complaint = complaint.lines().map(str::trim).collect::<Vec<_>>().join(" ");
    // That a mistyped option could be a value helps nobody.
    let tips =
        rest.lines().map(str::trim).filter(|line| line.starts_with("tip: ") && !line.starts_with("tip: to pass "));
    let parts: Vec<_> = [complaint.strip_prefix("error: ").unwrap_or(&complaint)].into_iter().chain(tips).collect();
    format!("{}; see leasehold --help", parts.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
    }

    #[test]
    fn a_complaint_of_the_parser_is_one_line() {
        let error = Cli::try_parse_from(["leasehold", "run", "demo", "--ttl", "0", "--", "true"]).unwrap_err();
        let line = one_line(&error.render().to_string());
        assert!(line.contains("'0'") && line.contains("10ms to 30days") && !line.contains('\n'), "{line}");
    }

    #[test]
    fn a_tip_is_part_of_the_complaint() {
        let error = Cli::try_parse_from(["leasehold", "run", "--tri", "demo", "--", "true"]).unwrap_err();
        let line = one_line(&error.render().to_string());
        assert!(
            line.starts_with("unexpected argument '--tri' found; tip: a similar argument exists: '--try'; "),
            "{line}"
        );
        assert!(!line.contains('\n') && !line.contains("Usage"), "{line}");
    }

    fn run(words: &[&str]) -> Result<Run, String> {
        let mut words: Vec<_> = ["leasehold"].iter().chain(words).map(OsString::from).collect();
        remove_second_dashes(&mut words).map_err(|failure| format!("{failure:?}"))?;
        match Cli::try_parse_from(words).map_err(|error| error.to_string())?.command {
            Command::Run(run) => Ok(run),
            _ => panic!("not run"),
        }
    }

    #[test]
    fn the_command_keeps_its_options_to_itself() {
        for words in [
            &["run", "demo", "--", "ls", "--try", "-q"][..],
            &["run", "demo", "ls", "--try", "-q"],
            &["run", "--ttl", "3s", "demo", "--wait", "1s", "ls", "--try", "-q"],
            &["run", "--", "demo", "--", "ls", "--try", "-q"],
        ] {
            let run = run(words).unwrap();
            assert_eq!(
                (run.name.to_str(), run.command.as_slice()),
                (Some("demo"), ["ls", "--try", "-q"].map(OsString::from).as_slice())
            );
            assert!(!run.try_once);
        }
        assert_eq!(run(&["run", "demo", "ls", "--", "x"]).unwrap().command, ["ls", "--", "x"]);
        assert_eq!(run(&["run", "demo", "--", "-x"]).unwrap().command, ["-x"]);
    }

    #[test]
    fn a_name_may_begin_with_a_dash_and_a_command_is_never_taken_for_one() {
        let dashed = run(&["run", "--try", "--", "-x", "--", "ls", "-l"]).unwrap();
        assert_eq!((dashed.name.to_str(), dashed.command.len()), (Some("-x"), 2));
        assert!(dashed.try_once);
        for words in [&["run", "--", "ls", "-l"][..], &["run", "--ttl", "3s", "--", "sh", "script"], &["run", "--"]] {
            let refused = run(words).unwrap_err();
            assert!(refused.contains("NAME is missing"), "{words:?}: {refused}");
        }
    }
}
