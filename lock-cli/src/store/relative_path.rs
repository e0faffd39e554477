//! Refuses a relative SQLite path in a variable or a profile.
//!
//! Cron starts a job in the home directory, and a person starts it in the application's. With a relative path in
//! a setting that they share, each would open its own file, and both would hold the lock. An option is written for one
//! command in one directory, so it may have such a path.

use std::path::{self, Path};

use leasehold::connecting::{Profile, StoreUrl};
use leasehold::internal::without_secrets;

use crate::failure::Failure;

/// Checks the store that `setting` names, or each of its members.
pub(super) fn refuse(setting: &str, store: &Profile) -> Result<(), Failure> {
    for member in &store.members {
        refuse(setting, member)?;
    }
    let mut store = store.clone();
    store.password_file = None;
    // An invalid URL is reported when it is used.
    let Ok(url) = store.store_url() else { return Ok(()) };
    if !is_relative(&url) {
        return Ok(());
    }
    let example = match made_absolute(&url) {
        // A `~` that was not expanded means the home directory, and not one below the current directory.
        Some(absolute) if !url.path().starts_with('~') => without_secrets(&absolute, false),
        _ => "sqlite:/var/lib/app/locks.db".to_owned(),
    };
    Err(Failure::config(format!(
        "{setting} has the relative SQLite path {:?}, so each working directory would have its own locks; choose one \
         file, and give every caller that same absolute path, such as {example}",
        url.path()
    )))
}

/// The URL of the file that a relative SQLite URL names in this directory. It is `None` for any other URL.
pub(super) fn made_absolute(url: &StoreUrl) -> Option<String> {
    if !is_relative(url) {
        return None;
    }
    let file = path::absolute(url.path()).ok()?;
    Some(url.clone().with_path(file.to_str()?).reveal())
}

fn is_relative(url: &StoreUrl) -> bool {
    // The store refuses these two with a better explanation.
    let is_file = !["", ":memory:"].contains(&url.path());
    is_file && url.clone().with_standard_scheme().scheme() == "sqlite" && Path::new(url.path()).is_relative()
}
