//! Stands in for the fence in a file where the system is no Unix: there is none.
//!
//! It relies on names that are replaced while a file is open, and on locks that move with them.

use std::path::Path;
use std::sync::Arc;

use super::highest::HighestTokens;
use crate::filesystem::Filesystem;
use crate::types::{Error, FencingToken, LockName, Realm, Result};

/// The lock of a file. There is none.
pub(super) enum FileLock {}

/// The memory of a fence in a file. There is none.
pub(super) struct FileMemory {
    pub(super) filesystem: Filesystem,
    none: FileLock,
}

impl FileMemory {
    pub(super) fn open(path: &Path, _existing: bool) -> Result<FileMemory> {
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

    pub(super) fn adopt(&self, _: &Realm) -> Result<()> {
        match self.none {}
    }

    pub(super) fn read(&self) -> Result<HighestTokens> {
        match self.none {}
    }
}
