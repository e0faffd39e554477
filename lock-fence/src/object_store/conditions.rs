//! [`ConditionCheck`]: detects a server that accepts conditional writes but ignores their conditions.
//!
//! The check writes the [`Sidecar`]'s own content back with a false condition. A correct server changes nothing, so
//! there is nothing to delete afterwards, and no further privilege is needed.

use std::sync::OnceLock;

use ::object_store::path::Path;
use ::object_store::{Error as StoreError, ObjectStore, PutMode, UpdateVersion};
use lock_core::{Error, Result};

use super::error::is_conflict;
use super::sidecar::Sidecar;

/// The verdict on one handle's server.
#[derive(Default)]
pub(super) struct ConditionCheck {
    is_ignored: OnceLock<bool>,
}

impl ConditionCheck {
    /// Fails only if the server has accepted a false condition.
    pub(super) async fn verify(&self, store: &dyn ObjectStore, object: &Path, sidecar: &Sidecar) -> Result<()> {
        if self.is_ignored.get().is_none() {
            match ignores_conditions(store, sidecar).await {
                Ok(is_ignored) => {
                    self.is_ignored.get_or_init(|| is_ignored);
                }
                Err(StoreError::PermissionDenied { .. }) => {
                    tracing::warn!(
                        "cannot check that {store} enforces conditional writes; allow writing {object}.leasehold"
                    );
                    self.is_ignored.get_or_init(|| false);
                }
                Err(error) => tracing::debug!(%error, "cannot check conditional writes; the next write tries again"),
            }
        }
        if self.is_ignored.get() == Some(&true) {
            return Err(Error::invalid_config(format!(
                "cannot write {object}: the server of {store} ignores If-Match or If-None-Match, so it would accept \
                 stale writes; use a server with conditional writes, or put a Fence in front of it"
            )));
        }
        Ok(())
    }
}

async fn ignores_conditions(store: &dyn ObjectStore, sidecar: &Sidecar) -> Result<bool, StoreError> {
    // Google Cloud Storage compares the version, and the others the `ETag`.
    let e_tag = format!("\"{}\"", "0".repeat(32));
    let wrong_version = PutMode::Update(UpdateVersion { e_tag: Some(e_tag), version: Some("1".to_owned()) });
    // Some servers skip `If-Match` only for a missing object, which is safe here. This write then creates it.
    if !sidecar.exists() && !accepts(store, sidecar, &wrong_version).await? {
        return Ok(false);
    }
    Ok(accepts(store, sidecar, &wrong_version).await? || accepts(store, sidecar, &PutMode::Create).await?)
}

async fn accepts(store: &dyn ObjectStore, sidecar: &Sidecar, mode: &PutMode) -> Result<bool, StoreError> {
    match sidecar.write_back(store, mode.clone()).await {
        Ok(()) => Ok(true),
        Err(error) if is_conflict(&error, mode) => Ok(false),
        Err(error) => Err(error),
    }
}
