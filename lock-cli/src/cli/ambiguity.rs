//! Refuses command lines that have two readings.

use std::ffi::OsString;

use clap::ArgMatches;
use leasehold::internal::parse_duration;
use leasehold::store::kit::redact;

use crate::failure::Failure;

/// Checks the arguments `words`, which `command` parsed as `matches`.
pub(super) fn refuse(command: &clap::Command, matches: &ArgMatches, words: &[OsString]) -> Result<(), Failure> {
    if let Some((name, matches)) = matches.subcommand() {
        return command.find_subcommand(name).map_or(Ok(()), |command| refuse(command, matches, words));
    }
    refuse_split_duration(command, matches, words)?;
    // The other commands must reach any name that is stored.
    if ["run", "elect", "acquire"].contains(&command.get_name()) {
        refuse_secret_in_name(command, matches)?;
    }
    Ok(())
}

fn values<'m>(matches: &'m ArgMatches, arg: &clap::Arg) -> impl Iterator<Item = &'m str> + use<'m> {
    matches.get_raw(arg.get_id().as_str()).into_iter().flatten().filter_map(|value| value.to_str())
}

/// Such a name is usually a store that lacks its `--store`, and every reader of the real store would see the secret.
fn refuse_secret_in_name(command: &clap::Command, matches: &ArgMatches) -> Result<(), Failure> {
    let args = command.get_arguments().filter(|arg| ["name", "also", "or"].contains(&arg.get_id().as_str()));
    if args.flat_map(|arg| values(matches, arg)).all(|name| redact(name) == name) {
        return Ok(());
    }
    Err(Failure::usage(
        "a lock name is a URL with a password or token, and would be stored as it is; to select a store, use --store, or \
         else leave the secret out of the name",
    ))
}

/// In `--wait 1m 30s`, the second half of the duration would be the lock name or the command.
fn refuse_split_duration(command: &clap::Command, matches: &ArgMatches, words: &[OsString]) -> Result<(), Failure> {
    // Words after `--`, and the arguments of the user's command, are not ours.
    let command_length = matches.try_get_raw("command").ok().flatten().map_or(0, |words| words.len());
    let own_length = words.len() - command_length.saturating_sub(1);
    let own: Vec<_> =
        words[..own_length].iter().take_while(|word| *word != "--").map(|word| word.to_string_lossy()).collect();

    for option in command.get_arguments().filter(|arg| takes_duration(arg)) {
        for first in values(matches, option) {
            let spellings = spellings(option);
            for (at, pair) in own.windows(2).enumerate() {
                let (word, second) = (&pair[0], &pair[1]);
                let Some(prefix) = word.strip_suffix(first) else { continue };
                let flag = if prefix.is_empty() && at > 0 { &own[at - 1] } else { prefix.trim_end_matches('=') };
                let is_split = spellings.iter().any(|spelling| spelling == flag)
                    && [first, second, &format!("{first} {second}")].iter().all(|text| parse_duration(text).is_ok());
                if is_split {
                    return Err(Failure::usage(format!(
                        "\"{second}\" may be part of the duration of {flag}; write {first}{second}, or if it is not, put \
                         {flag} somewhere else"
                    )));
                }
            }
        }
    }
    Ok(())
}

/// A schedule can be a period too.
fn takes_duration(arg: &clap::Arg) -> bool {
    let names = arg.get_value_names().unwrap_or_default();
    names.iter().any(|name| ["TIME", "PERIOD", "CRON"].contains(&name.as_str()))
}

fn spellings(option: &clap::Arg) -> Vec<String> {
    let long = option.get_long_and_visible_aliases().unwrap_or_default().into_iter().map(|long| format!("--{long}"));
    long.chain(option.get_short().map(|short| format!("-{short}"))).collect()
}
