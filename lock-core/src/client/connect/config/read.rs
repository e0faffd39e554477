//! Deserializes a [`Config`], with errors that quote no value, because any value may be a misplaced password.
//!
//! A format quotes a value that it refuses, often before any visitor has seen it. Reading every value with
//! `deserialize_any` would prevent that, but libraries such as `config` convert `"true"` only when asked for a boolean.
//! So values are read as usual, and [`hide_secrets`] replaces the error afterwards:
//!
//! - At each table. That covers everything in it, including a key that the format has added to the error's path.
//! - At each field. A replaced error loses its position, and gets that of the value around it.
//!   Without this, it would point at the whole table.
//!
//! A derived `Deserialize` cannot change its error, so each table has a private `remote` definition. The compiler
//! checks that it has the same fields.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Deserializer, de};

use super::{Config, KeyValue, Profile, Purpose, Require, StoreParts, nested};
use crate::support::input::redact::redact;
use crate::types::duration_text::parse_duration;
use crate::types::{Expiry, Faults, LeaseNeeds, Offers, WaitStyle};

#[derive(Deserialize)]
#[serde(remote = "Config", rename = "Config", expecting = "a table with the section `locks`")]
struct ConfigTable {
    #[serde(default, deserialize_with = "field")]
    locks: BTreeMap<String, Profile>,
}

#[derive(Deserialize)]
#[serde(remote = "Profile", rename = "Profile", expecting = "a table of profile settings under [locks.NAME]")]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default = "Profile::default")]
struct ProfileTable {
    #[serde(deserialize_with = "field")]
    url: Option<String>,
    #[serde(deserialize_with = "field", alias = "url_env")]
    url_env: Option<String>,
    store: Option<StoreParts>,
    #[serde(deserialize_with = "nested::members")]
    members: Vec<Profile>,
    #[serde(deserialize_with = "nested::old_store", alias = "move_from")]
    move_from: Option<Box<Profile>>,
    #[serde(deserialize_with = "field", alias = "password_file")]
    password_file: Option<PathBuf>,
    #[serde(deserialize_with = "field")]
    purpose: Purpose,
    #[serde(deserialize_with = "field", alias = "defer_if_unavailable")]
    defer_if_unavailable: bool,
    #[serde(deserialize_with = "time")]
    ttl: Option<Duration>,
    #[serde(deserialize_with = "time")]
    wait: Option<Duration>,
    #[serde(deserialize_with = "time", alias = "call_timeout")]
    call_timeout: Option<Duration>,
    #[serde(deserialize_with = "time")]
    margin: Option<Duration>,
    #[serde(deserialize_with = "field", alias = "holder_info")]
    holder_info: Option<String>,
    require: Option<Require>,
}

#[derive(Deserialize)]
#[serde(remote = "StoreParts", rename = "StoreParts", expecting = "a table with `scheme`, `hosts` and `path`")]
#[serde(deny_unknown_fields)]
struct StoreTable {
    #[serde(deserialize_with = "field")]
    scheme: String,
    #[serde(default, deserialize_with = "field")]
    hosts: Vec<String>,
    #[serde(default, deserialize_with = "field")]
    path: String,
    #[serde(default, deserialize_with = "field")]
    user: Option<String>,
    #[serde(default, deserialize_with = "password")]
    password: Option<String>,
    #[serde(default, deserialize_with = "field")]
    keys: BTreeMap<String, KeyValue>,
}

#[derive(Deserialize)]
#[serde(remote = "Require", rename = "Require", expecting = "a table of requirements")]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default = "Require::default")]
struct RequireTable {
    #[serde(deserialize_with = "field", alias = "records_survive")]
    records_survive: Faults,
    #[serde(deserialize_with = "field", alias = "tokens_survive")]
    tokens_survive: Option<Faults>,
    #[serde(deserialize_with = "field")]
    expiry: Option<Expiry>,
    #[serde(deserialize_with = "field")]
    waiting: Option<WaitStyle>,
    #[serde(deserialize_with = "field")]
    offers: Offers,
    #[serde(deserialize_with = "field", alias = "run_records")]
    run_records: bool,
    #[serde(deserialize_with = "field")]
    leases: LeaseNeeds,
}

impl<'de> Deserialize<'de> for Config {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Config, D::Error> {
        ConfigTable::deserialize(deserializer).map_err(hide_secrets)
    }
}

impl<'de> Deserialize<'de> for Profile {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Profile, D::Error> {
        ProfileTable::deserialize(deserializer).map_err(hide_secrets)
    }
}

impl<'de> Deserialize<'de> for StoreParts {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<StoreParts, D::Error> {
        StoreTable::deserialize(deserializer).map_err(hide_secrets)
    }
}

impl<'de> Deserialize<'de> for Require {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Require, D::Error> {
        RequireTable::deserialize(deserializer).map_err(hide_secrets)
    }
}

impl<'de> Deserialize<'de> for KeyValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<KeyValue, D::Error> {
        struct Visitor;

        impl de::Visitor<'_> for Visitor {
            type Value = KeyValue;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string, an integer or a boolean")
            }

            fn visit_str<E>(self, text: &str) -> Result<KeyValue, E> {
                Ok(KeyValue(text.to_owned()))
            }

            fn visit_u64<E>(self, number: u64) -> Result<KeyValue, E> {
                Ok(KeyValue(number.to_string()))
            }

            fn visit_i64<E>(self, number: i64) -> Result<KeyValue, E> {
                Ok(KeyValue(number.to_string()))
            }

            fn visit_bool<E>(self, flag: bool) -> Result<KeyValue, E> {
                Ok(KeyValue(flag.to_string()))
            }
        }

        // The deserializer's own error would quote the value, which may be a secret.
        deserializer
            .deserialize_any(Visitor)
            .map_err(|_| de::Error::custom("expected a string, an integer or a boolean"))
    }
}

/// Deserializes a password, with an error that does not quote it.
fn password<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Option::deserialize(deserializer).map_err(|_| de::Error::custom("the password must be a string; put it in quotes"))
}

/// A time as text, in the same format as in a URL.
fn time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    struct Visitor;

    impl de::Visitor<'_> for Visitor {
        type Value = Duration;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a duration with a unit, such as \"500ms\", \"2s\" or \"1m\"")
        }

        fn visit_str<E: de::Error>(self, text: &str) -> Result<Duration, E> {
            parse_duration(text).map_err(|expected| E::custom(format!("expected {expected}")))
        }
    }

    deserializer.deserialize_str(Visitor).map(Some).map_err(hide_secrets)
}

fn field<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<T, D::Error> {
    T::deserialize(deserializer).map_err(hide_secrets)
}

/// Replaces an error that quotes a value or shows a secret. Any other keeps its kind and position.
fn hide_secrets<E: de::Error>(error: E) -> E {
    match replacement(&error.to_string()) {
        Some(message) => E::custom(message),
        None => error,
    }
}

/// The message to show instead of this one, if that may have a secret.
fn replacement(message: &str) -> Option<String> {
    const ADVICE: &str = "a store URL belongs in `locks.NAME.url`";

    // At the outermost table, `toml` has already added the offending line, where a password may be in its right place.
    // Its `message()` has no secret, and callers need its `span()`, which a replacement would lose.
    if message.starts_with("TOML parse error") {
        return None;
    }
    let redacted = redact(&without_value(message));
    if redacted == message {
        return None;
    }
    let line = redacted.trim_end().replace('\n', " ");
    // The advice comes first, because formats append the position.
    let needs_advice = message.contains("://") && !line.contains(ADVICE);
    Some(if needs_advice { format!("{ADVICE}: {line}") } else { line })
}

/// Removes the value from one of serde's messages, such as `invalid type: string "x", expected a table`.
fn without_value(message: &str) -> String {
    const STARTS: [&str; 4] = ["invalid type: ", "invalid value: ", "unknown variant", "unknown field"];
    let found = STARTS.iter().filter_map(|start| Some((message.find(start)?, *start))).min();
    let Some((at, start)) = found else { return message.to_owned() };
    let rest = &message[at + start.len()..];
    // The value may contain these words too, so the last ones count.
    let (value, expected) = rest.split_at(rest.rfind(", expected ").unwrap_or(rest.len()));

    let is_quoted = value.contains(['"', '`']);
    let is_key = |text: &str| text.chars().all(|c| c.is_ascii_alphabetic() || "-_".contains(c));
    let is_misspelled_key = start == "unknown field" && is_key(value.trim_matches([' ', '`']));
    if !is_quoted || is_misspelled_key {
        return message.to_owned();
    }
    format!("{}{}{expected}", &message[..at], start.trim_end_matches(": "))
}
