//! Turns an error of the argument parser into one line with a remedy.

use std::ffi::OsString;

use clap::error::{ContextKind, ErrorKind};
use leasehold::internal::resembles_store_url;

use crate::secrets;

/// Describes `error`, which `cli` returned for the arguments `words`.
pub(super) fn describe(error: &clap::Error, cli: &clap::Command, words: &[OsString]) -> String {
    // Redact first, because joining the lines changes the quoted values.
    let text = secrets::in_message(&error.render().to_string());
    let (summary, rest) = text.split_once("\n\n").unwrap_or((&text, ""));
    let summary = summary.lines().map(str::trim).collect::<Vec<_>>().join(" ");
    let unquoted = without_word(error, words);
    let summary = unquoted.as_deref().unwrap_or(summary.strip_prefix("error: ").unwrap_or(&summary));
    // Drop clap's misleading tip that a mistyped option could be passed as a value.
    let tips =
        rest.lines().map(str::trim).filter(|line| line.starts_with("tip: ") && !line.starts_with("tip: to pass "));
    let (path, command) = subcommand(cli, words);
    let tips = match missing_feature(error, cli, command).or_else(|| hint(error, command)) {
        Some(hint) => vec![hint],
        None => tips.collect(),
    };
    // `help` has no `--help` of its own.
    let path = path.trim_end_matches(" help");
    format!("{}; see {path} --help", [vec![summary], tips].concat().join("; "))
}

/// Describes a stray word by its position. It may be a password, or the part of one after an unquoted space.
fn without_word(error: &clap::Error, words: &[OsString]) -> Option<String> {
    let (what, word) = match error.kind() {
        ErrorKind::InvalidSubcommand => ("unrecognized subcommand", error.get(ContextKind::InvalidSubcommand)?),
        ErrorKind::UnknownArgument => ("unexpected argument", error.get(ContextKind::InvalidArg)?),
        _ => return None,
    };
    let word = word.to_string();
    let is_option = word.starts_with('-') && word.chars().all(|c| c.is_ascii_alphabetic() || c == '-');
    if is_option {
        return None;
    }
    Some(match words.iter().rposition(|given| given.to_string_lossy() == word) {
        Some(position) => format!("{what} at position {position}"),
        None => what.to_owned(),
    })
}

/// Returns the innermost subcommand in the arguments, and its full name.
fn subcommand<'c>(cli: &'c clap::Command, words: &[OsString]) -> (String, &'c clap::Command) {
    let mut path = cli.get_name().to_owned();
    let mut command = cli;
    for word in words.iter().skip(1) {
        if let Some(sub) = command.find_subcommand(word) {
            path = format!("{path} {}", sub.get_name());
            command = sub;
        }
    }
    (path, command)
}

/// Names the feature of a subcommand that this build lacks.
fn missing_feature(error: &clap::Error, cli: &clap::Command, command: &clap::Command) -> Option<&'static str> {
    let word = error.get(ContextKind::InvalidSubcommand)?.to_string();
    if cli.find_subcommand(&word).is_some() || !matches!(command.get_name(), "leasehold" | "help") {
        return None;
    }
    match word.as_str() {
        "serve" => Some("`leasehold serve` is not compiled in; install the command with `--features serve`"),
        "torture" => Some("`leasehold torture` is not compiled in; install the command with `--features torture`"),
        _ => None,
    }
}

/// Advice for the habits of other tools, where clap's guess by spelling would mislead.
fn hint(error: &clap::Error, command: &clap::Command) -> Option<&'static str> {
    let word = match error.kind() {
        ErrorKind::InvalidSubcommand => error.get(ContextKind::InvalidSubcommand),
        ErrorKind::UnknownArgument => error.get(ContextKind::InvalidArg),
        _ => None,
    };
    let has = |option| command.get_arguments().any(|arg| arg.get_long() == Some(option));
    Some(match word?.to_string().as_str() {
        word if resembles_store_url(word) => "give the store as --store URL",
        "--endpoints" | "--endpoint" | "--http-addr" | "--host" | "--server" | "--url" => {
            "give the store as --store URL, such as --store etcds://HOST:2379, or without TLS --store etcd://HOST:2379"
        }
        "--password" | "--passwd" | "--pass" => {
            "other users can read a command line, so set password-file in a profile, and pass that with --config FILE"
        }
        "-w" | "--timeout" if has("wait") => "to limit the wait, use --wait with a unit, such as --wait 5s",
        "-n" | "--nb" | "--nonblock" | "--try" if has("wait") => "to fail instead of waiting, use --wait 0s",
        "-s" | "--shared" => "only `leasehold run --read` takes a shared lock",
        "-x" | "-e" | "--exclusive" => "locks are exclusive by default",
        "-c" | "--command" if has("wait") => "to run a shell line, end with -- sh -c 'LINE'",
        "-u" | "--unlock" => "`run` releases the lock when its command exits; after `acquire`, use `release`",
        "-o" | "--close" if has("try") => "leave it out: the command does not inherit the lock",
        "-F" | "--no-fork" if has("try") => "leave it out: leasehold must keep running to renew the lease",
        "unlock" | "free" if error.kind() == ErrorKind::InvalidSubcommand => {
            "after `acquire`, use `leasehold release NAME`; to end another process's lock, use `leasehold break NAME`"
        }
        // An unknown word after these is not meant as a lock name.
        _ if matches!(command.get_name(), "help" | "fence") => return None,
        _ if error.kind() == ErrorKind::InvalidSubcommand && error.get(ContextKind::SuggestedSubcommand).is_none() => {
            "to run a command under a lock, use: leasehold run NAME -- COMMAND"
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unlock_suggests_release_and_break() {
        let cli = clap::Command::new("leasehold").subcommand(clap::Command::new("run"));
        let words = ["leasehold", "unlock", "job"].map(OsString::from);
        let line = describe(&cli.clone().try_get_matches_from(&words).unwrap_err(), &cli, &words);
        assert!(line.contains("leasehold release") && line.contains("leasehold break"), "{line}");
    }

    #[test]
    fn subcommand_that_the_build_lacks_names_its_feature() {
        let cli = clap::Command::new("leasehold").subcommand(clap::Command::new("stores"));
        for (given, feature) in [("torture --serve redis", "torture"), ("serve", "serve"), ("help serve", "serve")] {
            let words: Vec<_> = ["leasehold"].into_iter().chain(given.split(' ')).map(OsString::from).collect();
            let line = describe(&cli.clone().try_get_matches_from(&words).unwrap_err(), &cli, &words);
            assert!(line.contains(&format!("--features {feature}")) && !line.contains("stores"), "{line}");
        }
    }
}
