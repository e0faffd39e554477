//! Hides the secrets of `scheme://` URLs in everything that the command prints.
//!
//! Other text is never changed, so no message may quote a refused setting that can lead to a credential.

use leasehold::store::kit::redact;
use serde_json::Value;

/// Redacts an error, a warning, a log line or a result.
pub(crate) fn in_message(message: &str) -> String {
    redact(message)
}

/// Redacts the strings of a JSON result, except a published `value`, which its readers need whole.
pub(crate) fn in_json(value: &mut Value) {
    match value {
        Value::String(text) => *text = in_message(text),
        Value::Array(items) => {
            for item in items {
                in_json(item);
            }
        }
        Value::Object(fields) => {
            for (key, field) in fields {
                if key != "value" {
                    in_json(field);
                }
            }
        }
        _ => {}
    }
}
