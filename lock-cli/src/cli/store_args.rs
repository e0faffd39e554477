//! Options that select the store.

use std::path::PathBuf;

use clap::Args;

/// The help heading of the global options.
pub(super) const GLOBAL: &str = "Global options";
/// The ID of a command's URL argument. With the ID `url`, it would replace `--store` in that command.
pub(super) const URL_ARGUMENT: &str = "URL";
/// The IDs of the options that select a store.
pub(super) const STORE_OPTIONS: [&str; 3] = ["url", "config", "profile"];

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct StoreArgs {
    /// Store URL, such as sqlite:/var/lib/app/locks.db; see `leasehold stores`
    #[arg(long = "store", global = true, help_heading = GLOBAL, value_name = "URL")]
    pub(crate) url: Option<String>,
    /// TOML file of store profiles; keeps passwords out of `ps` output (default: LEASEHOLD_CONFIG)
    #[arg(long, global = true, help_heading = GLOBAL, value_name = "FILE", conflicts_with = "url")]
    pub(crate) config: Option<PathBuf>,
    /// Profile to use from the config file (default: LEASEHOLD_PROFILE, or the only profile)
    #[arg(long, global = true, help_heading = GLOBAL, value_name = "NAME", conflicts_with = "url")]
    pub(crate) profile: Option<String>,
    /// Also hold every lock in this store, while a fleet moves away from it (default: LEASEHOLD_MOVE_FROM)
    ///
    /// `init` and `realm` use only the new store. If the environment selects a store, the variable applies only to that
    /// one.
    #[arg(long, global = true, help_heading = GLOBAL, value_name = "URL")]
    pub(crate) move_from: Option<String>,
    /// True if the command applies only to the new store during a move.
    #[arg(skip)]
    pub(crate) ignores_old_store: bool,
}

impl StoreArgs {
    /// Returns these options, overridden by the command's URL argument if there is one.
    pub(crate) fn or_at(&self, url: Option<&String>) -> StoreArgs {
        match url {
            Some(url) => StoreArgs { url: Some(url.clone()), config: None, profile: None, ..self.clone() },
            None => self.clone(),
        }
    }
}
