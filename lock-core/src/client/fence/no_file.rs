//! A stub for systems other than Unix, which do not support fence files.
//!
//! A fence file relies on renaming over an open file, and on locks that stay with the renamed file.

use std::path::Path;
use std::sync::Arc;

use super::highest::HighestTokens;
use crate::kit::filesystem::Filesystem;
use crate::types::{Error, FencingToken, LockName, Realm, Result};

/// An uninhabited file lock.
pub(super) enum FileLock {}

/// File storage that cannot be constructed.
pub(super) struct FenceFile {
    pub(super) filesystem: Filesystem,
    none: FileLock,
}

impl FenceFile {
    pub(super) fn open(path: &Path, _existing: bool) -> Result<FenceFile> {
        let text = "fence files need Linux or macOS; use a fence in your database instead";
        Err(Error::invalid_config(format!("{}: {text}", path.display())))
    }

    pub(super) fn path(&self) -> &Path {
        match self.none {}
    }

    pub(super) async fn enter(&self, _: &LockName, _: &FencingToken) -> Result<Arc<FileLock>> {
        match self.none {}
    }

    pub(super) fn enter_blocking(&self, _: &LockName, _: &FencingToken) -> Result<Arc<FileLock>> {
        match self.none {}
    }

    pub(super) fn try_enter_blocking(&self, _: &LockName, _: &FencingToken) -> Result<Option<Arc<FileLock>>> {
        match self.none {}
    }

    pub(super) fn adopt(&self, _: &Realm) -> Result<()> {
        match self.none {}
    }

    pub(super) fn read(&self) -> Result<HighestTokens> {
        match self.none {}
    }
}
