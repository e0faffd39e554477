//! [`ConditionCheck`]: detects a server that accepts conditional writes but ignores their conditions.
//!
//! The check writes a [`Sidecar`]'s own content back with a false condition. A correct server changes nothing. Some
//! releases of MinIO create a missing object instead, so the check prefers a name that readers of the data skip. That
//! object is never deleted, because a concurrent check would take its recreation for an ignored condition.
//!
//! A server that ignores only `If-None-Match` goes unnoticed while neither object exists, and then lets two holders
//! create the same object.

use std::sync::OnceLock;

use ::object_store::path::Path;
use ::object_store::{Error as StoreError, ObjectStore, PutMode, UpdateVersion};
use lock_core::{Effect, Error, Result};

use super::error::is_conflict;
use super::sidecar::Sidecar;

/// The name whose sidecar is used for the check. Dataset readers skip names that begin with an underscore.
const PROBE_NAME: &str = "_check";

/// The verdict on one handle's server.
#[derive(Default)]
pub(super) struct ConditionCheck {
    is_ignored: OnceLock<bool>,
}

impl ConditionCheck {
    /// Fails only if the server has accepted a false condition.
    pub(super) async fn verify(&self, store: &dyn ObjectStore, object: &Path, sidecar: &Sidecar) -> Result<()> {
        if self.is_ignored.get().is_none() {
            match check_server(store, object, sidecar).await {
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

/// Returns true if the server ignores a condition.
async fn check_server(store: &dyn ObjectStore, object: &Path, sidecar: &Sidecar) -> Result<bool, StoreError> {
    if sidecar.exists() {
        return ignores_conditions(store, sidecar).await;
    }
    let probe = Sidecar::read(store, &probe_beside(object), Effect::None)
        .await
        .map_err(|error| StoreError::Generic { store: "fence", source: error.into() })?;
    match ignores_conditions(store, &probe).await {
        // A policy that lists single names allows only the object's own sidecar.
        Err(StoreError::PermissionDenied { .. }) => ignores_conditions(store, sidecar).await,
        verdict => verdict,
    }
}

/// The probe is in the object's directory, so that privileges for that prefix cover it.
fn probe_beside(object: &Path) -> Path {
    let mut parts: Vec<_> = object.parts().collect();
    parts.pop();
    parts.push(PROBE_NAME.into());
    Path::from_iter(parts)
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
