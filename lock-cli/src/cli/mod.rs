//! The command line.

mod ambiguity;
#[cfg(test)]
mod documented;
mod fence;
mod generate;
mod help;
mod hold;
mod likely_mistakes;
mod moving;
mod notes;
mod once;
mod operators;
mod parse_error;
#[cfg(feature = "serve")]
mod serve;
mod steps;
mod store_args;
mod time;
#[cfg(feature = "torture")]
mod torture;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

pub(crate) use self::fence::{FenceAdopt, FenceCommand, FenceRaise, FenceRun, FenceShow, TokenArg};
pub(crate) use self::generate::{Completions, Generate};
pub(crate) use self::help::group_options;
pub(crate) use self::hold::{Elect, HoldOptions, OnAbandoned, OnFailure, Run};
pub(crate) use self::moving::Move;
use self::notes::{COMPLETIONS_EXAMPLES, ELECT_NOTES, EXAMPLES, RUN_EXAMPLES, RUN_NOTES, RUN_SUMMARY};
pub(crate) use self::once::{Clear, Jobs, Once};
pub(crate) use self::operators::{Break, Doctor, Init, Leader, List, Prune, Realm, Status, Stores, Wait};
#[cfg(feature = "serve")]
pub(crate) use self::serve::Serve;
pub(crate) use self::steps::{Acquire, Extend, Release};
use self::store_args::GLOBAL;
pub(crate) use self::store_args::StoreArgs;
pub(crate) use self::time::PlannedTime;
#[cfg(feature = "torture")]
pub(crate) use self::torture::Torture;
use crate::failure::Failure;

/// Run commands under a distributed lock, and inspect or break locks.
///
/// The store is the first of: --store, a profile in --config, LEASEHOLD_STORE, or a profile in
/// LEASEHOLD_CONFIG. There is no default. An SQLite path in a variable or a profile must be absolute.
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
    /// Warnings about this command line.
    #[arg(skip)]
    pub(crate) likely_mistakes: Vec<crate::output::Mistake>,
}

#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant, reason = "there is only one value per process")]
pub(crate) enum Command {
    /// Run a command while holding a lock, and stop it if the lease is lost
    ///
    /// It acquires NAME, runs the command while renewing the lease, and releases the lock when the command exits.
    #[command(after_help = RUN_SUMMARY, after_long_help = format!("{RUN_EXAMPLES}\n\n{RUN_NOTES}"))]
    Run(Run),
    /// Run a command each time this process is elected leader
    ///
    /// It waits to become the leader, and runs the command. When the command exits, it resigns and exits with the
    /// command's code. If the lease is lost, it stops the command and campaigns again, unless it has received INT, TERM
    /// or QUIT.
    ///
    /// It waits through outages, except at startup, where it exits with 69 after --wait or the profile's wait.
    /// LEASEHOLD_TOKEN is the leader's epoch.
    #[command(after_help = ELECT_NOTES)]
    Elect(Elect),
    /// Show the leader of an election
    ///
    /// It prints the leader's value, or its host if it has none, and exits with 1 if there is no leader. A pipe or file
    /// gets the value unchanged, followed by a newline. On a terminal, control characters are escaped.
    Leader(Leader),
    /// Show a lock's holders and waiters, and a job's last runs
    ///
    /// It shows the holders of the lock and of the semaphore with that name, and the waiters with their IDs. A name is
    /// vacant if nobody holds it but it is still blocked by `break` or --hold-at-least. The exit code is 0 whatever the
    /// state.
    Status(Status),
    /// List held locks and their waiters
    ///
    /// It prints one line per holder, sorted by name: name, share, holder, time held, time remaining and token. A
    /// terminal also shows the number of waiters. In a pipe, the rows are separated by tabs and have no header.
    List(List),
    /// List scheduled jobs and check that they ran; declare, pause or retire one
    ///
    /// The list has one line per job: name, schedule, state, last outcome, last success and next run. A healthy job's
    /// state is ok or paused. In a pipe, the rows are separated by tabs and have no header.
    ///
    /// A retired job's finished runs stay finished. All verbs but declare exit with 1 if there is nothing to change.
    Jobs(Jobs),
    /// Serve a read-only page of locks and jobs, with Prometheus metrics and JSON
    ///
    /// It runs until a signal ends it, with exit code 0. It waits for a store that is down.
    #[cfg(feature = "serve")]
    #[command(after_long_help = notes::SERVE_PATHS)]
    Serve(Serve),
    /// Wait until a lock is free, without acquiring it
    ///
    /// It returns when the name is free, or exits with 75 after --wait. Once connected, it waits through outages.
    Wait(Wait),
    /// Acquire a lock for a fixed time and exit; release it later with `release`
    ///
    /// It prints the holder's ID. No process stays to renew the lease, so `status` shows the holder without a process
    /// ID.
    ///
    /// It exits with 78 above the store's longest TTL, and in the advisory modes of PostgreSQL and MySQL.
    Acquire(Acquire),
    /// Extend a lock taken with `acquire`
    ///
    /// The lock keeps its token. This exits with 76 if it was lost, and with 78 on etcd, ZooKeeper and Consul, where
    /// only a lease's own session can renew it.
    Extend(Extend),
    /// Release a lock taken with `acquire`
    ///
    /// It exits with 76 if the lock was lost.
    Release(Release),
    /// Evict the holder of a lock, or a waiter
    ///
    /// The evicted holder may keep working until its next renewal. Without --now, the name therefore stays blocked
    /// until the lease would have expired. The exit code is 1 if nobody was evicted.
    Break(Break),
    /// Delete a stored record: of a job's run, of a whole schedule, or of a holder that did not finish
    ///
    /// It exits with 1 if there is nothing to delete.
    Clear(Clear),
    /// Show the supported stores and their guarantees
    ///
    /// It prints the best-case guarantees and capabilities of each store in this build.
    Stores(Stores),
    /// Check a store's configuration and report its guarantees
    ///
    /// It prints the store's guarantees and findings, worst first. It checks that the store can keep the TTL, and takes
    /// a test lock. It exits with 0 only if the store suits correctness and there is no warning or error.
    Doctor(Doctor),
    /// Test a store by pausing and killing lock holders, and write an HTML report
    #[cfg(feature = "torture")]
    Torture(Torture),
    /// Create or migrate the store's tables; safe to repeat
    ///
    /// It also creates an SQLite file or a NATS bucket, and waits 30s for a NATS that is starting.
    Init(Init),
    /// Copy what only the old store of a move has; exit with 0 if that store can be dropped
    ///
    /// It copies schedules, run records, abandonment marks and minimum holds to the new store. It also lists the
    /// waiters in the other store, and the capabilities that the new one lacks. It is safe to repeat or interrupt.
    ///
    /// It exits with 0 if the other store can be dropped, 75 if not yet, and 78 if records would be lost or the old
    /// store was never used. NAME.leasehold-gate in its output is a caller of acquire_many on the semaphore NAME; treat
    /// it like any holder or waiter.
    Move(Move),
    /// Delete the records of locks and jobs that are no longer used
    ///
    /// It deletes the SQL rows, MongoDB documents, NATS keys or Kubernetes Leases of names that have been unused for
    /// --idle, and prints their number. Tokens keep increasing. Regardless of --idle, it deletes ended minimum holds on
    /// ZooKeeper, and the keys of dead waiters and unused semaphores on Consul.
    ///
    /// It fails if pruning either the locks or the jobs does, for example with 69 if the store is down. If it fails or
    /// is interrupted, it keeps its deletions.
    Prune(Prune),
    /// Show the realm of the store's tokens, or start a new one after restoring a backup
    Realm(Realm),
    /// Protect a resource from stale lock holders with fencing tokens
    ///
    /// These commands work on a fence file, and need no store. Only `fence run` and `fence adopt --create` create the
    /// file.
    #[command(subcommand)]
    Fence(FenceCommand),
    /// Print a shell's completion script
    #[command(after_help = COMPLETIONS_EXAMPLES)]
    Completions(Completions),
    /// Write man pages and shell completions to a directory
    #[command(hide = true)]
    Generate(Generate),
}

/// Parses the command line. Returns `Err` with the final result after a usage error, `--help` or `--version`.
pub(crate) fn parse() -> Result<Cli, Result<ExitCode, Failure>> {
    parse_from(std::env::args_os().collect())
}

fn parse_from(mut words: Vec<OsString>) -> Result<Cli, Result<ExitCode, Failure>> {
    remove_second_dashes(&mut words).map_err(Err)?;
    let mut command = Cli::command();
    let parsed = command.try_get_matches_from_mut(&words).and_then(|matches| {
        let mut cli = Cli::from_arg_matches(&matches)?;
        cli.likely_mistakes = likely_mistakes::find(&command, &matches);
        if let Command::Run(run) = &mut cli.command {
            run.apply_flock_options();
        }
        Ok((cli, matches))
    });
    let (cli, matches) = parsed.map_err(|error| match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
            print_help(&words);
            Ok(ExitCode::SUCCESS)
        }
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            print_help(&words);
            Err(Failure::new(crate::failure::status::USAGE, ""))
        }
        ErrorKind::InvalidSubcommand if asks_for_help_with_jobs_verb(&words) => {
            print_help(&words[..words.len() - 1]);
            Ok(ExitCode::SUCCESS)
        }
        _ => Err(Failure::usage(parse_error::describe(&error, &command, &words))),
    })?;
    ambiguity::refuse(&command, &matches, &words).map_err(Err)?;
    Ok(cli)
}

/// The verbs of `jobs` are no subcommands, so the parser refuses `help jobs declare`.
fn asks_for_help_with_jobs_verb(words: &[OsString]) -> bool {
    let [.., help, jobs, verb] = words else { return false };
    help == "help" && jobs == "jobs" && matches!(verb.to_str(), Some("declare" | "retire" | "pause" | "resume"))
}

/// Prints the help or the version that these words ask for. They are parsed again, so that only this pays for grouping.
fn print_help(words: &[OsString]) {
    let mut command = Cli::command();
    // The summary has too few options to need headings.
    if !words.iter().any(|word| word == "-h") {
        command = group_options(command);
    }
    if let Err(help) = help::group_commands(command).try_get_matches_from(words) {
        let _ = help.print();
    }
}

/// Removes the second `--` from `run -- NAME -- COMMAND`, and likewise for `elect`. A single `--` without a name before
/// it is an error, so that the command's first word is not mistaken for the name.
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
            "the NAME is missing before --: {command} NAME -- COMMAND…; see leasehold {command} --help"
        )));
    }
    words.remove(dashes + 2);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cli_definition_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn parse_error_is_one_line() {
        let line = run(&["run", "demo", "--ttl", "0", "--", "true"]).unwrap_err();
        assert!(line.contains("'0'") && line.contains("10ms to 30days") && !line.contains('\n'), "{line}");
    }

    #[test]
    fn parse_error_includes_the_tip() {
        let line = run(&["run", "--tri", "demo", "--", "true"]).unwrap_err();
        assert!(
            line.starts_with("unexpected argument '--tri' found; tip: a similar argument exists: '--try'; "),
            "{line}"
        );
        assert!(!line.contains('\n') && !line.contains("Usage"), "{line}");
    }

    fn run(words: &[&str]) -> Result<Run, String> {
        match parse(words)?.command {
            Command::Run(run) => Ok(run),
            _ => panic!("expected the `run` subcommand"),
        }
    }

    fn parse(words: &[&str]) -> Result<Cli, String> {
        let words = ["leasehold"].iter().chain(words).map(OsString::from).collect();
        parse_from(words).map_err(|ended| ended.unwrap_err().message().to_owned())
    }

    #[test]
    fn oversized_value_is_refused_without_quoting_it() {
        let value = "x".repeat(128 * 1024 + 1);
        let Command::Elect(elect) = parse(&["elect", "--value", &value, "a", "true"]).unwrap().command else {
            panic!()
        };
        let refusal = elect.check_value().unwrap_err();
        assert!(refusal.message().contains("128 KiB") && refusal.message().len() < 200, "{refusal:?}");
    }

    #[test]
    fn parse_errors_and_warnings_hide_secrets() {
        let mut cli = Cli::command();
        cli.build();
        let fence = cli.find_subcommand("fence").unwrap().get_subcommands().map(|sub| (vec!["fence"], sub));
        let commands = cli.get_subcommands().map(|sub| (Vec::new(), sub)).chain(fence);
        let forms = ["redis://:S3c{}S3c@h", "postgres://app:S3c{}S3c@h/db", "jdbc:mysql://app:S3c{}S3c@h/db"];
        // Their lengths have no common factor, so the positions cycle through all combinations.
        let middles = ["", " ", "@", "/", "\"", ":", "#"];
        let mut urls =
            forms.iter().cycle().zip(middles.iter().cycle()).map(|(form, middle)| form.replace("{}", middle));
        for (mut path, command) in commands.filter(|(_, command)| command.get_name() != "help") {
            path.push(command.get_name());
            let options = command.get_arguments().filter_map(clap::Arg::get_long).filter(|long| *long != "help");
            let mut lines: Vec<_> = options.map(|long| format!("--{long}=URL a b")).collect();
            lines.extend(["URL", "a URL", "URL a", "a b URL"].map(str::to_owned));
            for (line, url) in lines.iter().zip(&mut urls) {
                let words: Vec<_> = line.split(' ').map(|word| word.replace("URL", &url)).collect();
                let words: Vec<_> = path.iter().copied().chain(words.iter().map(String::as_str)).collect();
                let message = parse(&words).map_or_else(|error| error, |cli| format!("{:?}", cli.likely_mistakes));
                assert!(!crate::secrets::in_message(&message).contains("S3c"), "{words:?}: {message}");
            }
        }
    }

    #[test]
    fn split_duration_is_refused() {
        let words = |line: &'static str| line.split(' ').collect::<Vec<_>>();
        for (line, joined) in [
            ("run --wait 1m 30s true", "1m30s"),
            ("run --wait=1m 30s job -- true", "1m30s"),
            ("run -w1m 30s true", "1m30s"),
            ("run -xw 1m 30s true", "1m30s"),
            ("run --ttl 30s 1h true", "1h30s"),
            ("run --wait 1.5m 30s true", "2m"),
            ("run job --ttl 1m 30s true", "1m30s"),
            ("run --once-per 1h 30m true", "1h30m"),
            ("acquire --ttl 1h 30m", "1h30m"),
            ("jobs --check --since 1d 12h", "1d12h"),
        ] {
            let refusal = parse(&words(line)).unwrap_err();
            assert!(refusal.contains(&format!("write {joined},")), "{line}: {refusal}");
        }
        for line in [
            "run 30s --wait 1m true",
            "run --wait 1m -- 30s -- true",
            "run --ttl 1m 0 true",
            "run --wait 0 1h true",
            "run --ttl 1m --info 1m 30s true",
            "run -w 5 30s true",
            "run --wait 1m job other --wait 1m 30s",
            "run --wait 1m job -c true",
        ] {
            assert!(parse(&words(line)).is_ok(), "{line}");
        }
    }

    #[test]
    fn url_with_a_secret_is_refused_only_as_a_name_to_acquire() {
        let parses = |line: &str, name| parse(&line.replace("NAME", name).split(' ').collect::<Vec<_>>()).is_ok();
        let acquiring = [
            "run NAME true",
            "run a --also NAME true",
            "run a --or NAME true",
            "elect NAME true",
            "acquire --ttl 1m NAME",
        ];
        for name in ["redis://:S3c@h", "https://h/a?token=S3c"] {
            assert!(acquiring.iter().all(|line| !parses(line, name)), "{name}");
            for line in ["status NAME", "break NAME", "jobs retire NAME", "clear NAME --abandoned", "run a NAME"] {
                assert!(parses(line, name), "{line}");
            }
        }
        for name in ["backup:root@/home", "postgres://db/orders", "ssh://git@host/repo", "docker://ubuntu:latest"] {
            assert!(acquiring.iter().all(|line| parses(line, name)), "{name}");
        }
    }

    #[test]
    fn options_after_the_command_belong_to_it() {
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
    fn name_may_start_with_a_dash_but_not_be_omitted() {
        let dashed = run(&["run", "--try", "--", "-x", "--", "ls", "-l"]).unwrap();
        assert_eq!((dashed.name.to_str(), dashed.command.len()), (Some("-x"), 2));
        assert!(dashed.try_once);
        for words in [&["run", "--", "ls", "-l"][..], &["run", "--ttl", "3s", "--", "sh", "script"], &["run", "--"]] {
            let refused = run(words).unwrap_err();
            assert!(refused.contains("NAME is missing"), "{words:?}: {refused}");
        }
    }
}
