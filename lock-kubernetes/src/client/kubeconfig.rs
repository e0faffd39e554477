//! Reads and merges kubeconfig files.
//!
//! The reader of `kube` refuses a long comment after a key, and panics on truncated UTF-16.

use std::env;
use std::path::{Path, PathBuf};

use kube_client::config::Kubeconfig;
use lock_core::Result;
use lock_core::kit::read_text;

use crate::error::kube as error;

const MAX_BYTES: u64 = 64 * 1024 * 1024;

/// Reads this file, or else those of `KUBECONFIG`, or else `~/.kube/config`.
pub(super) fn read(file: Option<&Path>) -> Result<Kubeconfig> {
    let files = match file {
        Some(file) => vec![file.to_owned()],
        None => default_files()?,
    };
    let mut merged = Kubeconfig::default();
    for file in &files {
        for mut document in documents(file)? {
            resolve_paths(&mut document, file.parent().unwrap_or(file));
            merged = merged.merge(document).map_err(|error| error::of_kubeconfig(&error))?;
        }
    }
    Ok(merged)
}

/// Skips the missing files of `KUBECONFIG`, as kubectl does, unless all are missing.
fn default_files() -> Result<Vec<PathBuf>> {
    let list = env::var_os("KUBECONFIG").unwrap_or_default();
    let listed: Vec<PathBuf> = env::split_paths(&list).filter(|path| !path.as_os_str().is_empty()).collect();
    if listed.is_empty() {
        let home = env::home_dir().ok_or_else(|| error::unusable_kubeconfig("the user has no home directory"))?;
        return Ok(vec![home.join(".kube").join("config")]);
    }
    let present: Vec<PathBuf> = listed.iter().filter(|path| path.try_exists().unwrap_or(true)).cloned().collect();
    Ok(if present.is_empty() { listed } else { present })
}

fn documents(file: &Path) -> Result<Vec<Kubeconfig>> {
    let text = read_text(file, MAX_BYTES).map_err(|why| {
        // Anything else may be a kubeconfig's contents, given in place of its path.
        if file.is_absolute() || file.exists() {
            error::unusable_kubeconfig(&format!("{file:?}: {why}"))
        } else {
            error::unusable_kubeconfig(&why.to_string())
        }
    })?;
    let options = serde_saphyr::options! {
        emit_comments: false,
        budget: serde_saphyr::budget! { enforce_alias_anchor_ratio: false },
    };
    // The parser's message may quote a token.
    serde_saphyr::from_multiple_with_options(&text, options)
        .map_err(|_| error::unusable_kubeconfig("it is not a valid kubeconfig"))
}

/// Makes the paths of certificates and tokens relative to the kubeconfig's directory.
fn resolve_paths(kubeconfig: &mut Kubeconfig, directory: &Path) {
    let resolve = |setting: &mut Option<String>| {
        let path = setting.take().filter(|path| !path.is_empty());
        *setting = path.map(|path| directory.join(path).to_string_lossy().into_owned());
    };
    for cluster in kubeconfig.clusters.iter_mut().filter_map(|named| named.cluster.as_mut()) {
        resolve(&mut cluster.certificate_authority);
    }
    for user in kubeconfig.auth_infos.iter_mut().filter_map(|named| named.auth_info.as_mut()) {
        resolve(&mut user.client_certificate);
        resolve(&mut user.client_key);
        resolve(&mut user.token_file);
    }
}
