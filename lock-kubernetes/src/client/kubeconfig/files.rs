//! Finds and parses the kubeconfig files.
//!
//! The reader of `kube` refuses a long comment after a key, and panics on truncated UTF-16.

use std::env;
use std::path::{Path, PathBuf};

use lock_core::Result;
use lock_core::kit::read_text;
use serde_saphyr::DuplicateKeyPolicy;

use super::document::Document;
use crate::error::kube as error;

const MAX_BYTES: u64 = 64 * 1024 * 1024;

/// Reads this file, or else those of `KUBECONFIG`, or else `~/.kube/config`.
pub(super) fn read(file: Option<&Path>) -> Result<Vec<Document>> {
    let files = match file {
        Some(file) => vec![file.to_owned()],
        None => default_files()?,
    };
    let mut all = Vec::new();
    for file in &files {
        all.extend(documents(file)?);
    }
    Ok(all)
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

fn documents(file: &Path) -> Result<Vec<Document>> {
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
        duplicate_keys: DuplicateKeyPolicy::LastWins,
        budget: serde_saphyr::budget! { enforce_alias_anchor_ratio: false },
    };
    let mut documents: Vec<Document> = serde_saphyr::from_multiple_with_options(&text, options).map_err(|failure| {
        // The parser's message may quote a token.
        let place = failure.location().map(|location| format!(" at line {}", location.line())).unwrap_or_default();
        error::unusable_kubeconfig(&format!("{file:?} is not a valid kubeconfig{place}"))
    })?;
    for document in &mut documents {
        document.directory = file.parent().unwrap_or(file).to_owned();
    }
    Ok(documents)
}
