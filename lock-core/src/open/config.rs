//! [`Config`]: named profiles of stores, for a program's own configuration file.

mod environment;

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Deserializer, de};

use super::connect::Connect;
use super::registry::Registry;
use super::url::{StoreUrl, parse_host};
use crate::words::{Error, Expiry, Faults, Guarantees, Offers, Result, WaitStyle};

/// Named profiles of stores: the section `locks` of a program's own configuration file, in any format
/// that serde reads. Other sections of the file are left to the program.
///
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let text = r#"
///     [locks.reports]
///     url = "sqlite:/var/lib/reports/locks.db"
///     ttl = "30s"
///     wait = "1m 30s"
///
///     [locks.ledger]
///     store = { scheme = "etcd", hosts = ["10.0.0.1", "10.0.0.2:2379"], path = "/ledger", user = "app" }
///     password-file = "/run/secrets/etcd"
///     purpose = "correctness"
///     require = { records-survive = ["minority-loss"], waiting = "queued" }
/// "#;
/// let config: lock_core::Config = toml::from_str(text)?;
///
/// let registry = lock_core::Registry::new().with(lock_core::MemoryDriver);
/// let connect = config.connect(&registry, "reports")?; // … .await?, where the store was compiled in
/// let unknown = config.connect(&registry, "raports").unwrap_err();
/// assert!(unknown.to_string().contains("available profiles: ledger, reports"));
/// # drop(connect); Ok(()) }
/// ```
///
/// The variable `LEASEHOLD_LOCKS_LEDGER_URL` replaces the store of the profile `ledger`, and so on: its
/// name in capitals, with `_` for whatever is neither letter nor digit.
///
/// An unknown key of a profile is an error of the format. `Debug` shows no password; an error of the
/// format may show the line that it is about.
#[derive(Clone, Debug, Default, Deserialize)]
#[non_exhaustive]
pub struct Config {
    /// The profiles by name.
    #[serde(default)]
    pub locks: BTreeMap<String, Profile>,
}

/// One store, with the settings of its locks.
#[derive(Clone, Default, Deserialize)]
#[serde(
    deny_unknown_fields,
    rename_all = "kebab-case",
    default,
    expecting = "a table of profile settings under [locks.NAME]"
)]
#[non_exhaustive]
pub struct Profile {
    /// The store's URL, in one line. A profile has this, or [`url_env`](Profile::url_env), or
    /// [`store`](Profile::store).
    pub url: Option<String>,
    /// Name of the environment variable that has the store's URL.
    pub url_env: Option<String>,
    /// The store's URL, in parts.
    pub store: Option<StoreParts>,
    /// File with the password for the store, if the URL has none, such as a mounted secret. A line end
    /// at its end is not part of the password. It is read when the store is opened.
    pub password_file: Option<PathBuf>,
    /// Purpose of the locks; by default efficiency.
    pub purpose: Purpose,
    /// TTL of locks that set none, such as `30s`.
    #[serde(deserialize_with = "time")]
    pub ttl: Option<Duration>,
    /// Longest wait of locks that set none, such as `1m 30s`; without it, there is no limit.
    #[serde(deserialize_with = "time")]
    pub wait: Option<Duration>,
    /// Time-out of one call to the store, such as `500ms`.
    #[serde(deserialize_with = "time")]
    pub call_timeout: Option<Duration>,
    /// Margin: how much earlier than the store a holder stops believing.
    #[serde(deserialize_with = "time")]
    pub margin: Option<Duration>,
    /// Free text about the holders, for people.
    pub holder_info: Option<String>,
    /// Further requirements on the store.
    pub require: Option<Require>,
}

/// A [`StoreUrl`] in parts, with the same meaning.
#[derive(Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct StoreParts {
    /// The scheme, which chooses the store.
    pub scheme: String,
    /// The hosts, each with its port if it is not the default one.
    #[serde(default)]
    pub hosts: Vec<String>,
    /// The path. It begins with a slash if there are hosts.
    #[serde(default)]
    pub path: String,
    /// The user.
    pub user: Option<String>,
    /// The password.
    pub password: Option<String>,
    /// The keys of the store with their values: text, numbers, `true` and `false`.
    #[serde(default)]
    pub keys: BTreeMap<String, KeyValue>,
}

/// Value of a key, as the text that stands in a URL.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyValue(String);

/// Purpose of locks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Purpose {
    /// A double run costs money.
    #[default]
    Efficiency,
    /// A double run is a bug: a store that cannot keep the order of its tokens is refused.
    Correctness,
}

/// Requirements on a store. A requirement that is not set is not checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct Require {
    /// Faults that the record of a held lock must survive, such as `["crash", "fail-over"]`.
    pub records_survive: Faults,
    /// Faults that the order of fencing tokens must survive; an empty list requires only that there
    /// are tokens.
    pub tokens_survive: Option<Faults>,
    /// How a lease must end, such as `{ ttl = "boot-time" }` or `"connection"`.
    pub expiry: Option<Expiry>,
    /// How waiters must learn that a lock may be free, such as `"queued"`.
    pub waiting: Option<WaitStyle>,
    /// What the store must be able to do beside granting a name to one holder, such as `["read",
    /// "permits"]`.
    pub offers: Offers,
}

impl Config {
    /// Connects to the store of this profile, with its settings; await it. With the purpose
    /// `correctness`, a store that is too weak is refused then. For guards that carry tokens, call
    /// [`for_correctness`](Connect::for_correctness) as well.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if there is no such profile (the text
    /// names the existing ones), or if it does not name a store.
    pub fn connect(&self, registry: &Registry, profile: &str) -> Result<Connect> {
        self.profile(profile)?
            .connect(registry)
            .map_err(|error| Error::invalid_config(format!("lock profile {profile:?}: {error}")))
    }

    /// The profile with this name. If the environment names another store for it, it has that one.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if there is no such profile; the text names
    /// the existing ones.
    pub fn profile(&self, name: &str) -> Result<Profile> {
        let Some(found) = self.locks.get(name) else {
            let known: Vec<_> = self.locks.keys().map(String::as_str).collect();
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            return Err(Error::invalid_config(format!("unknown lock profile {name:?}; available profiles: {known}")));
        };
        Ok(match environment::override_of(name)? {
            Some(url) => Profile { url: Some(url), url_env: None, store: None, ..found.clone() },
            None => found.clone(),
        })
    }
}

impl Profile {
    /// The profile of the store at this URL. Its fields are public: set what else it has.
    pub fn at(url: impl Into<String>) -> Profile {
        Profile { url: Some(url.into()), ..Profile::default() }
    }

    /// The store's URL, with the password of [`password_file`](Profile::password_file).
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if it is missing, given twice, or not
    /// accepted, or if a variable or a file is not there.
    pub fn store_url(&self) -> Result<StoreUrl> {
        let url: StoreUrl = match (&self.url, &self.url_env, &self.store) {
            (Some(url), None, None) => url.parse()?,
            (None, Some(variable), None) => environment::required(variable)?.parse()?,
            (None, None, Some(parts)) => parts.to_url()?,
            (None, None, None) => {
                return Err(Error::invalid_config("no store is configured: set `url`, `url-env` or `store`"));
            }
            _ => {
                let text = "more than one store is configured: set only one of `url`, `url-env` and `store`";
                return Err(Error::invalid_config(text));
            }
        };
        match &self.password_file {
            Some(file) if url.password().is_none() => {
                let (user, password) = (url.user().unwrap_or_default().to_owned(), environment::secret(file)?);
                Ok(url.with_user(user, Some(password)))
            }
            _ => Ok(url),
        }
    }

    /// Connects to the store, with these settings; await it. With the purpose `correctness`, a store
    /// that is too weak is refused then. For guards that carry tokens, call
    /// [`for_correctness`](Connect::for_correctness) as well.
    ///
    /// # Errors
    ///
    /// As for [`store_url`](Profile::store_url).
    pub fn connect(&self, registry: &Registry) -> Result<Connect> {
        let mut connect = Connect::new(registry.clone(), Ok(self.store_url()?));
        if self.purpose == Purpose::Correctness {
            connect = connect.require(Guarantees::FOR_CORRECTNESS);
        }
        if let Some(require) = self.require {
            connect = connect.require(require.into());
        }
        if let Some(ttl) = self.ttl {
            connect = connect.ttl(ttl);
        }
        if let Some(wait) = self.wait {
            connect = connect.wait(wait);
        }
        if let Some(limit) = self.call_timeout {
            connect = connect.call_timeout(limit);
        }
        if let Some(margin) = self.margin {
            connect = connect.margin(margin);
        }
        if let Some(text) = &self.holder_info {
            connect = connect.holder_info(text);
        }
        Ok(connect)
    }
}

impl StoreParts {
    /// The URL with the same meaning.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) for parts that no URL can express.
    pub fn to_url(&self) -> Result<StoreUrl> {
        // The scheme of a URL ends at its first colon, and the text after it would be taken for the
        // rest.
        if self.scheme.contains(':') {
            return Err(Error::invalid_config("a store scheme may contain only lowercase letters, digits, + and -"));
        }
        let mut url: StoreUrl = format!("{}:", self.scheme).parse()?;
        for host in &self.hosts {
            let (host, port) =
                parse_host(host).map_err(|why| Error::invalid_config(format!("invalid hosts: {why}")))?;
            url = url.with_host(host, port);
        }
        if !(self.hosts.is_empty() || self.path.is_empty() || self.path.starts_with('/')) {
            return Err(Error::invalid_config("the path must start with a slash when hosts are given"));
        }
        if self.user.is_some() || self.password.is_some() {
            // As in `redis://:password@host`, a password may stand alone.
            url = url.with_user(self.user.clone().unwrap_or_default(), self.password.clone());
        }
        let url = url.with_path(&self.path);
        Ok(self.keys.iter().fold(url, |url, (key, value)| url.with_key(key, &value.0)))
    }
}

impl From<Require> for Guarantees {
    fn from(require: Require) -> Guarantees {
        let mut least = Guarantees::NONE.records_survive(require.records_survive).offers(require.offers);
        least.tokens_survive = require.tokens_survive;
        least.expiry = require.expiry;
        require.waiting.map_or(least, |waiting| least.waiting(waiting))
    }
}

impl KeyValue {
    /// The value as text.
    pub fn as_str(&self) -> &str {
        &self.0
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

        deserializer.deserialize_any(Visitor)
    }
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
            humantime::parse_duration(text).map_err(|_| E::invalid_value(de::Unexpected::Str(text), &self))
        }
    }

    deserializer.deserialize_str(Visitor).map(Some)
}

impl fmt::Debug for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Profile")
            // Neither the environment nor a file is read for this.
            .field("url", &self.url.as_ref().map(|url| url.parse::<StoreUrl>()))
            .field("url_env", &self.url_env)
            .field("store", &self.store)
            .field("password_file", &self.password_file)
            .field("purpose", &self.purpose)
            .field("ttl", &self.ttl)
            .field("wait", &self.wait)
            .field("call_timeout", &self.call_timeout)
            .field("margin", &self.margin)
            .field("holder_info", &self.holder_info)
            .field("require", &self.require)
            .finish()
    }
}

impl fmt::Debug for StoreParts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.to_url() {
            Ok(url) => fmt::Debug::fmt(&url, f),
            Err(error) => fmt::Debug::fmt(&error, f),
        }
    }
}

impl fmt::Debug for KeyValue {
    /// Without the value: it depends on the key if it is a secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyValue(…)")
    }
}

#[cfg(test)]
mod tests;
