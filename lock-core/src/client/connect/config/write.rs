//! Serializes a [`Config`] in the form in which it is deserialized.

use std::path::PathBuf;

use serde::{Serialize, Serializer};
use serde_json::{Map, Value, json};

use super::{Config, Profile, StoreParts};
use crate::open::url::{parse_host, without_secrets};
use crate::support::input::redact::{HIDDEN, is_plain_user, is_secret, redact};
use crate::types::duration_text::format_duration;

impl Config {
    /// Returns a value that serializes like this configuration, but includes its passwords and tokens. Use it
    /// to write a configuration file, and do not log it.
    pub fn reveal(&self) -> impl Serialize + use<> {
        self.written(|name, profile| (name.to_owned(), profile.written()))
    }

    fn written(&self, entry: impl Fn(&str, &Profile) -> (String, Value)) -> Value {
        json!({ "locks": self.locks.iter().map(|(name, profile)| entry(name, profile)).collect::<Map<_, _>>() })
    }
}

impl Serialize for Config {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.written(|name, profile| (redact(name), profile.redacted().written())).serialize(serializer)
    }
}

impl Serialize for Profile {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.redacted().written().serialize(serializer)
    }
}

impl Profile {
    fn redacted(&self) -> Profile {
        let mut profile = self.clone();
        profile.url = self.url.as_deref().map(|url| without_secrets(url, self.password_file.is_some()));
        profile.url_env = self.url_env.as_deref().map(|name| shown_if(!name.contains([':', '=', '@', '/']), name));
        profile.password_file = self.password_file.as_ref().map(|file| PathBuf::from(redact(&file.to_string_lossy())));
        profile.members = self.members.iter().map(Profile::redacted).collect();
        profile.move_from = self.move_from.as_ref().map(|old| Box::new(old.redacted()));
        if let Some(store) = &mut profile.store {
            // A whole URL may have been written in place of these parts.
            store.scheme = shown_if(!store.scheme.contains([':', '=']), &store.scheme);
            for host in &mut store.hosts {
                *host = shown_if(parse_host(host).is_ok(), host);
            }
            store.path = redact(&store.path);
            store.user = store.user.as_deref().map(|user| shown_if(is_plain_user(user), user));
            store.password = store.password.as_ref().map(|_| HIDDEN.to_owned());
            for (key, value) in &mut store.keys {
                value.0 = if is_secret(key, &value.0) { HIDDEN.to_owned() } else { redact(&value.0) };
            }
        }
        profile
    }

    pub(super) fn written(&self) -> Value {
        // No `..`, so that a new field cannot be forgotten.
        let Profile {
            url,
            url_env,
            store,
            members,
            move_from,
            password_file,
            purpose,
            defer_if_unavailable,
            ttl,
            wait,
            call_timeout,
            margin,
            holder_info,
            require,
        } = self;
        let [ttl, wait, call_timeout, margin] = [ttl, wait, call_timeout, margin].map(|time| time.map(format_duration));
        let store = store.as_ref().map(|StoreParts { scheme, hosts, path, user, password, keys }| {
            let keys: Map<_, _> = keys.iter().map(|(key, value)| (key.clone(), value.as_str().into())).collect();
            json!({ "scheme": scheme, "hosts": hosts, "path": path, "user": user, "password": password, "keys": keys })
        });
        without_nulls(json!({
            "url": url,
            "url-env": url_env,
            "store": store,
            "members": (!members.is_empty()).then(|| members.iter().map(Profile::written).collect::<Vec<_>>()),
            "move-from": move_from.as_deref().map(Profile::written),
            "password-file": password_file.as_ref().map(|file| file.to_string_lossy()),
            "purpose": purpose,
            "defer-if-unavailable": defer_if_unavailable.then_some(true),
            "ttl": ttl,
            "wait": wait,
            "call-timeout": call_timeout,
            "margin": margin,
            "holder-info": holder_info,
            "require": require,
        }))
    }
}

fn shown_if(is_valid: bool, text: &str) -> String {
    if is_valid { text.to_owned() } else { HIDDEN.to_owned() }
}

/// TOML has no null.
fn without_nulls(value: Value) -> Value {
    let Value::Object(fields) = value else { return value };
    fields.into_iter().filter(|(_, value)| !value.is_null()).map(|(key, value)| (key, without_nulls(value))).collect()
}
