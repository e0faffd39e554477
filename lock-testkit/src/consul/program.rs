//! [`program`]: the program `consul`.

use std::env;
use std::path::PathBuf;

use crate::release::user_cache;

/// The module that `./test.sh` builds, which says the version.
const MODULE: &str = include_str!("../../../scripts/consul/go.mod");

/// The program `consul`: that of the search path, or the one that `./test.sh` has built.
///
/// # Panics
///
/// If there is neither.
pub(super) fn program() -> PathBuf {
    let on_path = env::var_os("PATH").into_iter().flat_map(|path| env::split_paths(&path).collect::<Vec<_>>());
    let version = MODULE.lines().find_map(|line| line.strip_prefix("require github.com/hashicorp/consul v"));
    let built = user_cache().join("leasehold").join(format!("consul-{}", version.expect("a version")));
    let programs = on_path.chain([built.clone()]).map(|folder| folder.join("consul"));
    programs.into_iter().find(|program| program.is_file()).unwrap_or_else(|| {
        panic!("consul is neither on the path nor in {}: ./test.sh --install builds it", built.display())
    })
}
