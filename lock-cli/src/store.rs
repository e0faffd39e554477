//! Selects the store, and parses lock names.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock};

use leasehold::store::kit::{locked, read_text, resembles_store_url};
use leasehold::{Config, HolderInfo, LockName, Profile, StoreUrl};

use crate::cli::StoreArgs;
use crate::failure::Failure;
use crate::output::Mistake;
use crate::{environment, output, secrets};

const MAX_CONFIG_BYTES: u64 = 1024 * 1024;

/// Variables that a user may expect to select the store.
const IGNORED_VARIABLES: [&str; 4] = ["LEASEHOLD_URL", "LEASEHOLD_STORE_URL", "ETCDCTL_ENDPOINTS", "CONSUL_HTTP_ADDR"];

/// The old store of this process, if the command line names it.
static MOVE_OPTION: OnceLock<String> = OnceLock::new();

/// Returns the profile of the [`named`] store. The default is an SQLite file in the user's state directory, which is
/// created if it is missing.
pub(crate) fn chosen(args: &StoreArgs) -> Result<Profile, Failure> {
    match named(args)? {
        Some(profile) => Ok(profile),
        None => {
            let default = with_old_store(Profile::at(default_url()?), args)?;
            if let Some(ignored) = ignored_choice(&default) {
                output::print_mistake(&Mistake::MayNotExclude(format!(
                    "{ignored}, so this command uses a local SQLite file; set --store or LEASEHOLD_STORE"
                )));
            }
            Ok(default)
        }
    }
}

/// Like [`chosen`], for work that is meant to happen on one of several hosts. Warns of this `consequence` if no store is
/// named.
pub(crate) fn chosen_for_hosts(args: &StoreArgs, consequence: &str) -> Result<Profile, Failure> {
    let store = chosen(args)?;
    if named(args)?.is_none() && ignored_choice(&store).is_none() {
        output::print_mistake(&Mistake::MayNotExclude(format!(
            "no store is named, so this command uses a local SQLite file and {consequence}; set --store or \
             LEASEHOLD_STORE, for a single host to {}",
            describe(&store)
        )));
    }
    Ok(store)
}

/// Describes a sign that the user expects another store than the default.
fn ignored_choice(default: &Profile) -> Option<String> {
    if let Some(outer) = std::env::var(environment::OUTER_STORE).ok().filter(|outer| *outer != describe(default)) {
        return Some(format!("the store of the enclosing run, {outer}, is not inherited"));
    }
    let is_set = |name: &&str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    IGNORED_VARIABLES.into_iter().find(is_set).map(|name| format!("{name} does not select the store"))
}

/// The store's URL without its secrets.
pub(crate) fn describe(store: &Profile) -> String {
    let mut store = store.clone();
    store.password_file = None;
    store.store_url().map(|url| url.to_string()).unwrap_or_default()
}

/// The URL of the store that this one is moving from, without its secrets.
pub(crate) fn describe_old(store: &Profile) -> Option<String> {
    store.move_from.as_deref().map(describe)
}

/// Returns the store selected on the command line or else in the environment, if any.
pub(crate) fn named(args: &StoreArgs) -> Result<Option<Profile>, Failure> {
    selected(args)?.map(|store| with_old_store(store, args)).transpose()
}

/// Adds the old store of a move: from `--move-from`, the environment or the profile, in that order.
fn with_old_store(mut store: Profile, args: &StoreArgs) -> Result<Profile, Failure> {
    if args.ignores_old_store {
        store.move_from = None;
        return Ok(store);
    }
    let url = match &args.move_from {
        Some(url) => {
            MOVE_OPTION.get_or_init(|| url.clone());
            Some(url.clone())
        }
        None => old_url_in_environment(&store, args)?,
    };
    if let Some(url) = url {
        store.move_from = Some(Box::new(Profile::at(url)));
    }
    Ok(store)
}

/// Returns the old store that the environment gives to this store.
///
/// An old store belongs to one new store. Any other would share its locks and run records with the whole fleet.
fn old_url_in_environment(store: &Profile, args: &StoreArgs) -> Result<Option<String>, Failure> {
    let description = describe(store);
    if std::env::var(environment::OUTER_MOVE_TO).is_ok_and(|new| new == description)
        && let Ok(url) = std::env::var(environment::OUTER_MOVE_FROM)
    {
        return Ok(Some(url));
    }
    let Some(url) = variable("LEASEHOLD_MOVE_FROM", false)? else { return Ok(None) };
    let not_text = |_| Failure::config("LEASEHOLD_MOVE_FROM is not valid UTF-8; percent-encode the URL");
    let url = url.into_string().map_err(not_text)?;
    if args.url.is_none() && args.config.is_none() && args.profile.is_none() {
        return Ok(Some(url));
    }
    // An environment that is not enough to select a store, such as a file with several profiles, names none.
    let Ok(Some(new_store)) = selected(&StoreArgs::default()) else { return Ok(Some(url)) };
    let new_description = describe(&new_store);
    if new_description == description {
        return Ok(Some(url));
    }
    // The store may be the new one under another spelling, which would then not exclude the old deployment.
    if store.move_from.is_none() && describe(&Profile::at(url)) != description {
        output::print_mistake(&Mistake::MayNotExclude(format!(
            "LEASEHOLD_MOVE_FROM belongs to {new_description}, so it is ignored for {description}; pass --move-from if \
             this store is moving too, or unset the variable for this command"
        )));
    }
    Ok(None)
}

/// The value of `--move-from`, for nested commands. They can read the other sources of a move themselves.
pub(crate) fn move_option() -> Option<&'static str> {
    MOVE_OPTION.get().map(String::as_str)
}

fn selected(args: &StoreArgs) -> Result<Option<Profile>, Failure> {
    if let Some(url) = &args.url {
        return Ok(Some(Profile::at(url)));
    }
    let has_file = args.config.is_some() || matches!(variable("LEASEHOLD_CONFIG", false), Ok(Some(_)));
    if args.config.is_none()
        && args.profile.is_none()
        && let Some(url) = variable("LEASEHOLD_STORE", has_file)?
    {
        let not_text = |_| Failure::config("LEASEHOLD_STORE is not valid UTF-8; percent-encode the URL");
        return Ok(Some(Profile::at(url.into_string().map_err(not_text)?)));
    }
    let file = match &args.config {
        Some(file) => Some(file.clone()),
        None => variable("LEASEHOLD_CONFIG", has_file)?.map(PathBuf::from),
    };
    let name = match &args.profile {
        Some(name) => Some(name.clone()),
        None => variable("LEASEHOLD_PROFILE", has_file)?.map(|name| name.to_string_lossy().into_owned()),
    };
    match (file, name) {
        (Some(file), name) => profile(&file, name).map(Some),
        (None, Some(_)) if args.profile.is_some() => {
            Err(Failure::usage("--profile needs a configuration file; set --config or LEASEHOLD_CONFIG"))
        }
        (None, Some(name)) => Err(Failure::config(format!(
            "LEASEHOLD_PROFILE is {name:?}, but there is no configuration file; set --config or LEASEHOLD_CONFIG"
        ))),
        (None, None) => Ok(None),
    }
}

/// Reads a variable that selects the store. An empty one is usually a missing secret, and falling back to the
/// local store would not exclude other hosts. It counts as unset only if a configuration file selects the store.
fn variable(name: &str, has_file: bool) -> Result<Option<OsString>, Failure> {
    match std::env::var_os(name) {
        Some(value) if value.as_encoded_bytes().trim_ascii().is_empty() => {
            if has_file {
                Ok(None)
            } else {
                Err(Failure::config(format!("{name} is empty; give it a value, or unset it")))
            }
        }
        value => Ok(value),
    }
}

/// Reads a profile from a file. Without a name, the file must have exactly one.
fn profile(file: &Path, name: Option<String>) -> Result<Profile, Failure> {
    // Each is read once, because it may be a pipe.
    static CONFIGS: Mutex<BTreeMap<PathBuf, Result<Config, String>>> = Mutex::new(BTreeMap::new());
    let refused = |why: String| Failure::config(format!("configuration file {}: {why}", file.display()));
    let config = locked(&CONFIGS).entry(file.to_owned()).or_insert_with(|| read_config(file)).clone();
    let config = config.map_err(refused)?;
    if config.locks.is_empty() {
        return Err(refused("no profile is defined; add a [locks.NAME] section".to_owned()));
    }
    let name = match name {
        Some(name) => name,
        None if config.locks.len() == 1 => config.locks.keys().next().cloned().unwrap_or_default(),
        None => {
            let known: Vec<_> = config.locks.keys().map(String::as_str).collect();
            let known = known.join(", ");
            return Err(refused(format!("several profiles are defined ({known}); choose one with --profile")));
        }
    };
    let profile = config.profile(&name).map_err(|error| refused(error.to_string()))?;
    if let Some(info) = profile.holder_info.as_ref().filter(|info| info.len() > HolderInfo::MAX_TEXT_BYTES) {
        output::print_mistake(&Mistake::Harmless(format!(
            "holder-info is cut from {} to {} bytes",
            info.len(),
            HolderInfo::MAX_TEXT_BYTES
        )));
    }
    Ok(profile)
}

fn read_config(file: &Path) -> Result<Config, String> {
    let text = read_text(file, MAX_CONFIG_BYTES).map_err(|error| {
        if resembles_store_url(&file.to_string_lossy()) {
            "this looks like a store URL; use --store or LEASEHOLD_STORE".to_owned()
        } else {
            error.to_string()
        }
    })?;
    if let Ok(table) = text.parse() {
        secrets::remember_toml(&toml::Value::Table(table));
    }
    // Do not quote the offending line, which may contain a password.
    toml::from_str(&text).map_err(|error| {
        let (span, message) = (error.span().unwrap_or_default(), error.message());
        let line = 1 + text.bytes().take(span.start).filter(|byte| *byte == b'\n').count();
        let is_url = text.get(span).is_some_and(|value| resembles_store_url(value.trim_matches(['"', '\''])));
        let hint = if is_url { "; for a store URL, write url = \"URL\" under [locks.NAME]" } else { "" };
        format!("line {line}: {message}{hint}")
    })
}

fn default_url() -> Result<String, Failure> {
    let directory = state_directory()?.join("leasehold");
    let file = directory.join("locks.db");
    let Some(path) = file.to_str() else {
        return Err(Failure::config(format!(
            "the state directory {directory:?} is not valid UTF-8; set --store or LEASEHOLD_STORE"
        )));
    };
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory).map_err(|error| {
        Failure::config(format!(
            "cannot create the state directory {}: {error}; set --store or LEASEHOLD_STORE",
            directory.display()
        ))
    })?;
    Ok(StoreUrl::new("sqlite").with_path(path).reveal())
}

fn state_directory() -> Result<PathBuf, Failure> {
    let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|path: &PathBuf| path.is_absolute());
    absolute("XDG_STATE_HOME").or_else(|| absolute("HOME").map(|home| home.join(".local/state"))).ok_or_else(|| {
        Failure::config(
            "no default store: neither XDG_STATE_HOME nor HOME is an absolute path; set --store or LEASEHOLD_STORE",
        )
    })
}

/// Rejects the `memory:` store, which cannot exclude other processes.
pub(crate) fn require_persistent(store: &Profile) -> Result<(), Failure> {
    if store.store_url()?.scheme() == "memory" {
        return Err(Failure::config(
            "the memory: store is private to one process and cannot exclude other commands; use another, such as sqlite:/PATH",
        ));
    }
    store.move_from.as_deref().into_iter().chain(&store.members).try_for_each(require_persistent)
}

/// Parses a lock name from the command line.
pub(crate) fn name(text: &OsStr) -> Result<LockName, Failure> {
    match text.to_str() {
        Some(text) => Ok(LockName::new(text)?),
        None => Err(Failure::usage(format!("the lock name {text:?} is not valid UTF-8"))),
    }
}
