//! Groups the commands and options of `--help` by task.

use std::fmt::Write as _;

use clap::builder::StyledStr;
use clap::{Arg, Command};

/// A heading, and the names of the commands or options below it.
type Group = (&'static str, &'static [&'static str]);

const COMMANDS: [Group; 6] = [
    ("Hold a lock", &["run", "elect", "acquire", "extend", "release", "fence"]),
    ("Inspect and monitor", &["status", "list", "leader", "wait", "jobs", "serve"]),
    ("Repair and clean up", &["break", "clear", "prune", "realm"]),
    ("Set up a store", &["stores", "init", "move"]),
    ("Check a store", &["doctor", "torture"]),
    ("Other commands", &["completions", "help"]),
];

/// The options for jobs, and those of flock(1), have their headings where they are declared.
const RUN_OPTIONS: [Group; 4] = [
    ("Waiting", &["try", "wait", "conflict-exit-code"]),
    ("Holding", &["ttl", "info", "hold-at-least", "on-failure", "at-most"]),
    ("Crashes and lost leases", &["grace", "lock-delay", "correctness", "on-abandoned"]),
    ("Shared and combined locks", &["read", "write", "slots", "also", "or", "reentrant"]),
];

/// Puts the options of `run` under headings.
pub(crate) fn group_options(cli: Command) -> Command {
    let with_heading = |option: Arg| {
        let name = option.get_long().unwrap_or_default();
        match RUN_OPTIONS.iter().find(|(_, names)| names.contains(&name)) {
            Some((heading, _)) => option.help_heading(heading),
            None => option,
        }
    };
    cli.mut_subcommand("run", |run| run.mut_args(with_heading))
}

/// Puts the commands under headings. clap has only one heading for them, so each group is rendered separately.
pub(super) fn group_commands(cli: Command) -> Command {
    // Building adds the command `help`.
    let mut built = cli.clone();
    built.build();
    let style = *cli.get_styles().get_header();
    let mut template = StyledStr::from("{about-with-newline}\n{usage-heading} {usage}\n\n");
    for (heading, names) in COMMANDS {
        let mut group = Command::new("group").disable_help_subcommand(true).help_template("{subcommands}");
        for (position, name) in names.iter().enumerate() {
            // Some commands need a feature.
            let Some(about) = built.find_subcommand(name).and_then(Command::get_about) else { continue };
            group = group.subcommand(Command::new(name).about(about.clone()).display_order(position));
        }
        let _ = writeln!(template, "{style}{heading}:{style:#}\n{}", group.render_help().ansi());
    }
    let _ = write!(template, "{style}Options:{style:#}\n{{options}}{{after-help}}");
    cli.help_template(template)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn every_command_is_listed_once() {
        let help = group_commands(Cli::command()).render_help().to_string();
        for command in Cli::command().get_subcommands().filter(|command| !command.is_hide_set()) {
            let line = format!("\n  {} ", command.get_name());
            assert_eq!(help.matches(&line).count(), 1, "{line:?} in {help}");
        }
    }

    #[test]
    fn every_option_of_run_has_a_heading() {
        let cli = group_options(Cli::command());
        for option in cli.find_subcommand("run").unwrap().get_arguments().filter(|arg| !arg.is_positional()) {
            assert!(option.get_help_heading().is_some(), "{} has no heading", option.get_id());
        }
    }
}
