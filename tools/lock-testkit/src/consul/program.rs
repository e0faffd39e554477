//! Locates the `consul` executable.

use std::env;
use std::io::ErrorKind;
use std::path::PathBuf;

use crate::process::not_installed;
use crate::release::user_cache;

/// The version that `./test.sh` builds, from `scripts/consul/go.mod`.
const VERSION: &str = "1.14.11";

/// The `consul` on `PATH`, or else the one that `./test.sh` built.
///
/// # Panics
///
/// If there is neither.
pub(super) fn program() -> PathBuf {
    let on_path = env::var_os("PATH").into_iter().flat_map(|path| env::split_paths(&path).collect::<Vec<_>>());
    let built = user_cache().join("leasehold").join(format!("consul-{VERSION}"));
    let programs = on_path.chain([built.clone()]).map(|folder| folder.join("consul"));
    let found = programs.into_iter().find(|program| program.is_file());
    found.unwrap_or_else(|| not_installed("consul", &ErrorKind::NotFound.into()))
}
