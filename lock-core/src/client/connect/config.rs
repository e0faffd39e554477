//! [`Config`]: named profiles of stores, for a program's own configuration file.

mod environment;
mod nested;
mod read;
mod write;

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use self::environment::is_same_server;
use super::builder::{Connect, deferred_correctness};
use crate::client::locks::options::LockOptions;
use crate::client::locks::settings::DEFAULT_TTL;
use crate::open::registry::Registry;
use crate::open::url::{StoreUrl, parse_host};
use crate::support::input::likely_mistake::{warn_of_mistake, warn_of_other_locks};
use crate::support::input::redact::{HIDDEN, redact};
use crate::types::{Error, Expiry, Faults, Guarantees, LeaseNeeds, Offers, Result, WaitStyle};

/// Named store profiles, read from the `locks` section of your configuration file in any serde format. Other
/// sections are ignored. As a field of your own settings, it needs `#[serde(flatten)]`.
///
/// ```
/// # mod leasehold {
/// #     pub use lock_core::*;
/// #     pub fn registry() -> Registry { Registry::new().with(MemoryDriver) }
/// # }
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
/// let config: leasehold::Config = toml::from_str(text)?;
///
/// let registry = leasehold::registry();
/// let connect = config.connect(&registry, "reports")?; // … .await?, where the store was compiled in
/// let unknown = config.connect(&registry, "raports").unwrap_err();
/// assert!(unknown.to_string().contains("available profiles: ledger, reports"));
/// # drop(connect); Ok(()) }
/// ```
///
/// An environment variable such as `LEASEHOLD_LOCKS_LEDGER_URL` overrides the store of the profile `ledger`.
/// The profile name is uppercased, and characters other than letters and digits become `_`. The profile's
/// `password-file` then applies only if the server is the same; `LEASEHOLD_LOCKS_LEDGER_PASSWORD_FILE` names another.
/// Likewise, `move-from` applies only if the store is the same; `LEASEHOLD_LOCKS_LEDGER_MOVE_FROM` names another.
///
/// An unknown key in a profile is a deserialization error. Such errors quote no value, but a parser may add
/// the offending line. `toml` does, so log only its error's `message()`. `Serialize` writes `***` for passwords and
/// tokens; to include them, serialize [`reveal`](Config::reveal).
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Config {
    /// The profiles by name.
    pub locks: BTreeMap<String, Profile>,
}

/// A store and its default lock settings.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Profile {
    /// The store URL. Set exactly one of this, [`url_env`](Profile::url_env) and [`store`](Profile::store).
    pub url: Option<String>,
    /// The name of an environment variable that contains the store URL.
    pub url_env: Option<String>,
    /// The store's URL, in parts.
    pub store: Option<StoreParts>,
    /// The members of a [`Quorum`](crate::Quorum), which is then the store. Each is a URL, or a table with the keys
    /// that name a store. They share [`password_file`](Profile::password_file) unless they have their own. To set the
    /// quorum's parameters, add a [`url`](Profile::url) such as `quorum:?longest_ttl=5m`.
    pub members: Vec<Profile>,
    /// The store to [move from](Connect::move_from): a URL, or a table with the keys that name a store.
    pub move_from: Option<Box<Profile>>,
    /// A file that contains the password, such as a mounted secret, used if the URL has none. A trailing newline is
    /// ignored. It is read again for later logins, so the password can be rotated. While the file is missing or empty,
    /// the last password stays in use.
    pub password_file: Option<PathBuf>,
    /// Purpose of the locks; by default efficiency.
    pub purpose: Purpose,
    /// Whether a program may [start while the store is unavailable](Connect::defer_if_unavailable). The `leasehold`
    /// command ignores it.
    pub defer_if_unavailable: bool,
    /// The default TTL, such as `30s`.
    pub ttl: Option<Duration>,
    /// The default wait limit, such as `1m 30s`. Unlimited if unset. Elections ignore it.
    pub wait: Option<Duration>,
    /// The timeout for one call to the store, such as `500ms`.
    pub call_timeout: Option<Duration>,
    /// The safety margin: how long before its expiry in the store a lease is treated as lost.
    pub margin: Option<Duration>,
    /// A human-readable description of the holders.
    pub holder_info: Option<String>,
    /// Further requirements on the store.
    pub require: Option<Require>,
}

/// A [`StoreUrl`] as separate fields.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct StoreParts {
    /// The scheme, which chooses the store.
    pub scheme: String,
    /// The hosts, each with its port if it is not the default one.
    pub hosts: Vec<String>,
    /// The path. It begins with a slash if there are hosts.
    pub path: String,
    /// The user.
    pub user: Option<String>,
    /// The password.
    pub password: Option<String>,
    /// The URL parameters. Values may be strings, integers or booleans.
    pub keys: BTreeMap<String, KeyValue>,
}

/// The value of a URL parameter, as text.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyValue(String);

/// What the locks are used for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Purpose {
    /// Duplicate work is wasteful but harmless.
    #[default]
    Efficiency,
    /// Duplicate work is a bug. A store that cannot keep its tokens in order is rejected.
    Correctness,
}

/// Requirements on a store: a profile's `require` table, whose keys are these fields. A requirement that is not set is
/// not checked.
///
/// A limit that the server does not reveal at connect, as can happen with ZooKeeper's `maxSessionTimeout`, is checked at
/// the first acquire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Require {
    /// Faults that the record of a held lock must survive: a list of `"crash"`, `"power-loss"`, `"fail-over"`,
    /// `"minority-loss"`, `"clock-step"`, `"pause"` and `"restore"`.
    pub records_survive: Faults,
    /// Faults that the order of fencing tokens must survive; an empty list requires only that there
    /// are tokens.
    pub tokens_survive: Option<Faults>,
    /// How a lease must end, such as `{ ttl = "boot-time" }` or `"connection"`.
    pub expiry: Option<Expiry>,
    /// How waiters must learn that a lock may be free: at least `"polled"`, `"notified"` or `"queued"` (fair across
    /// processes).
    pub waiting: Option<WaitStyle>,
    /// Features that the store must support beyond exclusive locks: a list of `"read"`, `"permits"`, `"downgrade"`,
    /// `"upgrade"`, `"publish"` (elections) and `"linger"` (`hold_at_least`).
    pub offers: Offers,
    /// True if the store must keep run records, as scheduled jobs need.
    pub run_records: bool,
    /// Requirements on leases, such as `{ longest-ttl = "30m", outlives-process = true }`.
    pub leases: LeaseNeeds,
}

impl Config {
    /// Returns a future that connects to the named profile's store. If the profile's purpose is
    /// `correctness`, it fails for a store that lacks the required guarantees. To get guards with tokens,
    /// also call [`for_correctness`](Connect::for_correctness).
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if the profile does not exist (the message lists
    /// those that do), or as for [`Profile::connect`].
    pub fn connect(&self, registry: &Registry, profile: &str) -> Result<Connect> {
        self.profile(profile)?
            .connect(registry)
            .map_err(|error| Error::invalid_config(format!("lock profile {:?}: {error}", redact(profile))))
    }

    /// Returns the named profile, with any store override from the environment applied.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if the profile does not exist (the message lists
    /// those that do), if its override is empty, or if another profile has the same override variable.
    pub fn profile(&self, name: &str) -> Result<Profile> {
        let Some(found) = self.locks.get(name) else {
            let known: Vec<_> = self.locks.keys().map(|name| redact(name)).collect();
            let known = if known.is_empty() {
                " (no `locks` section was read; a `Config` field needs `#[serde(flatten)]`); available profiles: none"
                    .to_owned()
            } else {
                format!("; available profiles: {}", known.join(", "))
            };
            // A login may have been given in place of the name.
            return Err(Error::invalid_config(format!("unknown lock profile{known}")));
        };
        self.refuse_other_spelling(name)?;
        let password_file = environment::password_file_of(name);
        let override_url = environment::override_of(name)?;
        let move_from = match (environment::old_store_of(name)?, &override_url) {
            (Some(old_url), _) => Some(Box::new(Profile::at(old_url))),
            (None, Some(url)) => found.old_store_for(name, url),
            (None, None) => found.move_from.clone(),
        };
        let found = &Profile {
            password_file: password_file.clone().or(found.password_file.clone()),
            move_from,
            ..found.clone()
        };
        Ok(match override_url {
            Some(url) => found.with_store(name, url, password_file.is_some()),
            None => {
                if let Some(path) = found.relative_sqlite_path() {
                    warn_of_other_locks(format_args!(
                        "the profile {name:?} has the relative SQLite path {path:?}, so each working directory has \
                         its own locks; use an absolute path"
                    ));
                }
                found.clone()
            }
        })
    }

    /// A library that merges variables into a file reads `APP_LOCKS__NIGHTLY_JOBS__URL` as the profile `nightly_jobs`.
    /// The profile `nightly-jobs` would silently keep the file's store.
    fn refuse_other_spelling(&self, name: &str) -> Result<()> {
        let variable = environment::override_variable(name);
        let is_twin = |other: &&String| *other != name && environment::override_variable(other) == variable;
        let Some(twin) = self.locks.keys().find(is_twin) else { return Ok(()) };
        let name = redact(name);
        let twin = redact(twin);
        Err(Error::invalid_config(format!(
            "the lock profiles {name:?} and {twin:?} differ only in spelling, so an override may have missed its \
             profile; use one spelling for both, or names that differ in their ASCII letters or digits"
        )))
    }
}

impl Profile {
    /// Creates a profile for this URL. Set other options through its public fields.
    pub fn at(url: impl Into<String>) -> Profile {
        Profile { url: Some(url.into()), ..Profile::default() }
    }

    /// Returns the store URL, including the password from [`password_file`](Profile::password_file).
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if the URL is missing, duplicated or invalid, or
    /// if a variable or file that it needs is missing.
    pub fn store_url(&self) -> Result<StoreUrl> {
        if !self.members.is_empty() {
            return self.quorum_url();
        }
        let url = self.configured_url()?;
        match &self.password_file {
            Some(file) if url.password().is_none() => url.with_password_file(file),
            Some(_) if url.password() == Some("") => {
                warn_of_mistake(
                    "the `password-file` is not used, because the URL has an empty password; remove the colon before the @",
                );
                Ok(url)
            }
            _ => Ok(url),
        }
    }

    /// Returns this profile with another store. `has_own_password` means that the password file was set for that store.
    fn with_store(&self, name: &str, url: String, has_own_password: bool) -> Profile {
        let password_file = self.password_file_for(name, &url, has_own_password).cloned();
        Profile { url: Some(url), url_env: None, store: None, members: Vec::new(), password_file, ..self.clone() }
    }

    /// Returns the password file that remains when `url` overrides this profile's store. One server's password must not
    /// be sent to another.
    fn password_file_for(&self, name: &str, url: &str, has_own_password: bool) -> Option<&PathBuf> {
        let file = self.password_file.as_ref()?;
        // An invalid URL is reported when it is used.
        let Ok(new) = url.parse::<StoreUrl>() else { return Some(file) };
        // These stores have no login.
        if ["sqlite", "memory"].contains(&new.scheme()) {
            return None;
        }
        let had_no_store = self.has_no_store() && self.members.is_empty();
        if has_own_password || had_no_store {
            return Some(file);
        }
        if self.configured_url().is_ok_and(|old| is_same_server(&old, &new)) {
            return Some(file);
        }
        if new.password().is_none() {
            warn_of_mistake(format_args!(
                "the `password-file` is not used, because the environment names another server for the \
                 profile {name:?}; if that server needs a password, set {}",
                environment::password_file_variable(name)
            ));
        }
        None
    }

    /// Returns the old store that remains when `url` overrides this profile's store. It belongs to the store that was
    /// named with it: any other would take locks and run records from the fleet.
    fn old_store_for(&self, name: &str, url: &str) -> Option<Box<Profile>> {
        let old_store = self.move_from.clone()?;
        let had_no_store = self.has_no_store() && self.members.is_empty();
        let is_same = || matches!((self.configured_url(), url.parse()), (Ok(own), Ok(new)) if own.is_same_store(&new));
        if had_no_store || is_same() {
            return Some(old_store);
        }
        warn_of_other_locks(format_args!(
            "move-from is ignored, because the environment names another store for the profile {name:?}; if that store \
             is moving too, set {}",
            environment::old_store_variable(name)
        ));
        None
    }

    fn has_no_store(&self) -> bool {
        self.url.is_none() && self.url_env.is_none() && self.store.is_none()
    }

    /// The store URL without the password file.
    fn configured_url(&self) -> Result<StoreUrl> {
        Ok(match (&self.url, &self.url_env, &self.store) {
            (Some(url), None, None) => parse_url(url)?,
            (None, Some(variable), None) => parse_url(&environment::required(variable)?)?,
            (None, None, Some(parts)) => parts.to_url()?,
            (None, None, None) => {
                return Err(Error::invalid_config("no store is configured: set `url`, `url-env` or `store`"));
            }
            _ => {
                let text = "more than one store is configured: set only one of `url`, `url-env` and `store`";
                return Err(Error::invalid_config(text));
            }
        })
    }

    fn relative_sqlite_path(&self) -> Option<&str> {
        let in_url = self.url.as_deref().and_then(|url| url.trim().trim_start_matches("jdbc:").strip_prefix("sqlite:"));
        let in_parts = self.store.as_ref().filter(|store| store.scheme == "sqlite").map(|store| store.path.as_str());
        let path = in_url.and_then(|url| url.split('?').next()).or(in_parts)?;
        (!Path::new(path).has_root() && !path.starts_with("%2F") && !["", ":memory:"].contains(&path)).then_some(path)
    }

    /// Returns a future that connects to the store with these settings. If the purpose is `correctness`, it
    /// fails for a store that lacks the required guarantees. To get guards with tokens, also call
    /// [`for_correctness`](Connect::for_correctness).
    ///
    /// # Errors
    ///
    /// As for [`store_url`](Profile::store_url), and if the TTL is out of range or not above the margin, or if a
    /// profile for correctness is deferred.
    pub fn connect(&self, registry: &Registry) -> Result<Connect> {
        let ttl = self.ttl.unwrap_or(DEFAULT_TTL);
        LockOptions::check_ttl(ttl)?;
        LockOptions::check_margin(self.margin.unwrap_or_default(), ttl)?;
        let mut connect = Connect::new(registry.clone(), Ok(self.store_url()?));
        if let Some(old) = &self.move_from {
            let url = old.store_url().map_err(|error| Error::invalid_config(format!("move-from: {error}")))?;
            connect = connect.move_from_url(url);
        }
        if self.purpose == Purpose::Correctness {
            connect = connect.require(Guarantees::FOR_CORRECTNESS);
        }
        if self.defer_if_unavailable {
            if self.purpose == Purpose::Correctness {
                return Err(deferred_correctness());
            }
            connect = connect.defer_if_unavailable();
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

/// Parses a URL, with a warning if it seems to be SQLAlchemy's `sqlite:///relative/path`.
fn parse_url(text: &str) -> Result<StoreUrl> {
    let url: StoreUrl = text.parse()?;
    let relative = url.path().strip_prefix('/').filter(|path| !path.starts_with('/'));
    if let Some(relative) = relative
        && text.trim_start().starts_with("sqlite:///")
    {
        // Other clients write absolute paths this way, so check which reading fits the file system.
        let directory = Path::new(relative).parent().unwrap_or(Path::new(""));
        let here = Path::new(".").join(directory).canonicalize().ok();
        let in_root = Path::new("/").join(directory).canonicalize().ok();
        let fits_relative_reading = here.is_some() && here != in_root;
        if in_root.is_none() || fits_relative_reading {
            warn_of_other_locks(format_args!(
                "sqlite:///{relative} is the absolute path /{relative}, not a relative one as in SQLAlchemy; write \
                 sqlite: and the file's absolute path, with one slash"
            ));
        }
    }
    Ok(url)
}

impl StoreParts {
    /// Converts the parts to a URL.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) for parts that no URL can express, or an unexpanded variable.
    pub fn to_url(&self) -> Result<StoreUrl> {
        // A scheme ends at its first colon, so the remainder would be parsed as other parts of the URL.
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
        let url = self.keys.iter().fold(url, |url, (key, value)| url.with_key(key, &value.0));
        match url.find_stray_text() {
            Some(mistake) => Err(Error::invalid_config(format!("invalid `store`: {mistake}"))),
            None => Ok(url),
        }
    }
}

impl From<Require> for Guarantees {
    fn from(require: Require) -> Guarantees {
        let mut least = Guarantees::NONE.records_survive(require.records_survive).offers(require.offers);
        least.tokens_survive = require.tokens_survive;
        least.expiry = require.expiry;
        least.run_records = require.run_records;
        least.leases = require.leases;
        require.waiting.map_or(least, |waiting| least.waiting(waiting))
    }
}

impl KeyValue {
    /// The value as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Profile")
            // Neither the environment nor a file is read for this.
            .field("url", &self.url.as_ref().map(|url| url.parse::<StoreUrl>()))
            .field("url_env", &self.url_env.as_ref().map(|_| HIDDEN))
            .field("store", &self.store)
            .field("members", &self.members)
            .field("move_from", &self.move_from)
            .field("password_file", &self.password_file.as_ref().map(|_| HIDDEN))
            .field("purpose", &self.purpose)
            .field("defer_if_unavailable", &self.defer_if_unavailable)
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
    /// Omits the value, which may be a secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyValue(…)")
    }
}

#[cfg(test)]
mod tests;
