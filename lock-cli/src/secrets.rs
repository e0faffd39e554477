//! Removes secrets from everything that the command prints.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Mutex;

use leasehold::store::kit::{locked, redact, redact_value, resembles_store_url};
use serde_json::Value;

/// The inputs that contain a secret, longest first, and their redacted forms. A message does not show where a
/// quoted input ends, so searching for patterns alone would miss part of a password with spaces.
static INPUTS: Mutex<BTreeMap<(Reverse<usize>, String), String>> = Mutex::new(BTreeMap::new());

/// Remembers a value from the command line, the environment or a file, in case a message quotes it.
pub(crate) fn remember(input: &str) {
    let option_value = input.split_once('=').filter(|_| input.starts_with('-')).map(|(_, value)| value);
    for input in option_value.into_iter().chain([input]) {
        let redacted = redact_value(input);
        if redacted == input {
            continue;
        }
        // A message may quote only a part, as when the URL was taken for a path.
        let password = redacted.find(":***@").zip(input.rfind('@')).and_then(|(colon, at)| input.get(colon..=at));
        for (text, redacted) in password.map(|text| (text, ":***@")).into_iter().chain([(input, redacted.as_str())]) {
            for (form, redacted) in [(as_debug(text), as_debug(redacted)), (text.to_owned(), redacted.to_owned())] {
                locked(&INPUTS).insert((Reverse(form.len()), form), redacted);
            }
        }
    }
}

/// The text as `{:?}` writes it, without the quotes.
fn as_debug(text: &str) -> String {
    let quoted = format!("{text:?}");
    quoted[1..quoted.len() - 1].to_owned()
}

/// Remembers the arguments and the `LEASEHOLD_` variables of this process.
pub(crate) fn remember_process() {
    let variables = std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"LEASEHOLD_"));
    for input in std::env::args_os().chain(variables.map(|(_, value)| value)) {
        remember(&input.to_string_lossy());
    }
}

/// Remembers the strings of a configuration file.
pub(crate) fn remember_toml(value: &toml::Value) {
    match value {
        toml::Value::String(text) => remember(text),
        toml::Value::Array(items) => items.iter().for_each(remember_toml),
        toml::Value::Table(table) => {
            table.keys().for_each(|key| remember(key));
            table.values().for_each(remember_toml);
        }
        _ => {}
    }
}

/// Redacts an error, a warning or a log line.
pub(crate) fn in_message(message: &str) -> String {
    let inputs = locked(&INPUTS);
    redact(&inputs.iter().fold(message.to_owned(), |message, ((_, input), redacted)| message.replace(input, redacted)))
}

/// Redacts a result. Scripts read results, so only fields that contain a store URL can change.
pub(crate) fn in_result(result: &str) -> String {
    let fields = result.split_inclusive(['\t', '\n']).map(|piece| {
        let field = piece.trim_end_matches(['\t', '\n']);
        let field = if resembles_store_url(field) {
            redact_value(field)
        } else if ["@tcp(", "@unix("].iter().any(|dsn| field.contains(dsn))
            || field.split([' ', '"', '(', '.']).any(resembles_store_url)
        {
            in_message(field)
        } else {
            return piece.to_owned();
        };
        field + &piece[piece.trim_end_matches(['\t', '\n']).len()..]
    });
    fields.collect()
}

/// Redacts the strings of a JSON result, except a published `value`, which its readers need whole.
pub(crate) fn in_json(value: &mut Value) {
    match value {
        Value::String(text) => *text = in_result(text),
        Value::Array(items) => items.iter_mut().for_each(in_json),
        Value::Object(fields) => fields.iter_mut().filter(|(key, _)| *key != "value").for_each(|(_, of)| in_json(of)),
        _ => {}
    }
}
