//! Refuses command lines that have two readings.

use std::borrow::Cow;
use std::ffi::OsString;

use clap::ArgMatches;
use leasehold::internal::{format_duration, parse_duration};
use leasehold::store::kit::redact;

use crate::failure::Failure;

/// Checks the arguments `words`, which `command` parsed as `matches`.
pub(super) fn refuse(command: &clap::Command, matches: &ArgMatches, words: &[OsString]) -> Result<(), Failure> {
    if let Some((name, matches)) = matches.subcommand() {
        return command.find_subcommand(name).map_or(Ok(()), |command| refuse(command, matches, words));
    }
    let own_words = own_words(matches, words);
    refuse_split_duration(command, matches, &own_words)?;
    refuse_limit_as_name(&own_words)?;
    refuse_time_as_period(matches)?;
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
         else leave the secret or the :// out of the name",
    ))
}

/// The words before `--`, without the arguments of the user's command.
fn own_words<'w>(matches: &ArgMatches, words: &'w [OsString]) -> Vec<Cow<'w, str>> {
    let command_length = matches.try_get_raw("command").ok().flatten().map_or(0, |words| words.len());
    let own_length = words.len() - command_length.saturating_sub(1);
    words[..own_length].iter().take_while(|word| *word != "--").map(|word| word.to_string_lossy()).collect()
}

/// In `--catch-up 1h`, the limit would be the lock name or the command.
fn refuse_limit_as_name(own: &[Cow<'_, str>]) -> Result<(), Failure> {
    for pair in own.windows(2) {
        let limit = &pair[1];
        if pair[0] == "--catch-up" && parse_duration(limit).is_ok() {
            return Err(Failure::usage(format!(
                "\"{limit}\" may be the limit of --catch-up; write --catch-up={limit}, or if it is not, put --catch-up \
                 somewhere else"
            )));
        }
    }
    Ok(())
}

/// `--once-per 03:00:00` looks like a time of day, but would mean every three hours.
fn refuse_time_as_period(matches: &ArgMatches) -> Result<(), Failure> {
    let mut periods = matches.try_get_raw("once_per").ok().flatten().into_iter().flatten();
    if periods.any(|period| period.as_encoded_bytes().contains(&b':')) {
        return Err(Failure::usage(
            "--once-per takes no time of day; give a period with its unit, such as 3h, or use --schedule '0 3 * * *'",
        ));
    }
    Ok(())
}

/// In `--wait 1m 30s`, the second half of the duration would be the lock name or the command.
fn refuse_split_duration(command: &clap::Command, matches: &ArgMatches, own: &[Cow<'_, str>]) -> Result<(), Failure> {
    for option in command.get_arguments().filter(|arg| takes_duration(arg)) {
        for first in values(matches, option) {
            for (at, pair) in own.windows(2).enumerate() {
                let Some(prefix) = pair[0].strip_suffix(first) else { continue };
                // The value is a separate word, or attached as in `--wait=1m` and `-w1m`.
                let flag = if prefix.is_empty() && at > 0 { &own[at - 1] } else { prefix.trim_end_matches('=') };
                let second = &pair[1];
                if is_spelling(option, flag)
                    && let Some(joined) = joined_duration(first, second)
                {
                    return Err(Failure::usage(format!(
                        "\"{second}\" may be part of the duration of {flag}; write {joined}, or if it is not, put {flag} \
                         somewhere else"
                    )));
                }
            }
        }
    }
    Ok(())
}

/// Spells the sum of two words as one, if both can be parts of a duration.
fn joined_duration(first: &str, second: &str) -> Option<String> {
    // `0` is the only duration without a unit, so it is never a part. As a name, it is often that of a shard.
    if first == "0" || second == "0" {
        return None;
    }
    let sum = parse_duration(first).ok()?.saturating_add(parse_duration(second).ok()?);
    let joined = format!("{first}{second}");
    if parse_duration(&joined) == Ok(sum) {
        return Some(joined);
    }
    // The largest unit must come first, and only the last may have a fraction.
    Some(format_duration(sum).replace(' ', ""))
}

/// A schedule can be a period too.
fn takes_duration(arg: &clap::Arg) -> bool {
    let names = arg.get_value_names().unwrap_or_default();
    names.iter().any(|name| ["TIME", "PERIOD", "CRON"].contains(&name.as_str()))
}

fn is_spelling(option: &clap::Arg, flag: &str) -> bool {
    if let Some(long) = flag.strip_prefix("--") {
        return option.get_long_and_visible_aliases().unwrap_or_default().contains(&long);
    }
    // A short option can follow others, as in `-xw`.
    flag.starts_with('-') && option.get_short().is_some_and(|short| flag.ends_with(short))
}
