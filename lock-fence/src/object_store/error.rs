//! Errors of an object store.

use ::object_store::path::Path;
use ::object_store::{Error as StoreError, ObjectStore, PutMode};
use lock_core::{Effect, Error, ErrorKind};

/// Maximum number of attempts when concurrent writes conflict. Stale holders are rejected, so more than two are rare.
pub(super) const MAX_ATTEMPTS: usize = 16;

/// True if the object was changed or deleted since it was read.
pub(super) fn is_conflict(error: &StoreError, mode: &PutMode) -> bool {
    matches!(
        (error, mode),
        (StoreError::AlreadyExists { .. } | StoreError::Precondition { .. }, _)
            | (StoreError::NotFound { .. }, PutMode::Update(_))
    )
}

pub(super) fn too_many_conflicts(object: &Path) -> Error {
    let text = format!("{object} was not written: concurrent writes changed it {MAX_ATTEMPTS} times");
    Error::new(ErrorKind::Unavailable, Effect::Unknown, text)
}

/// The error for "not found" in reply to creating an object.
pub(super) fn missing_bucket(store: &dyn ObjectStore, object: &Path, error: StoreError) -> Error {
    let text = format!(
        "cannot write {object}: the bucket or container of {store} does not exist; create it, or check its name"
    );
    Error::invalid_config(text).with_source(error)
}

pub(super) fn failed(object: &Path, error: StoreError, effect: Effect) -> Error {
    let (kind, effect, why) = match &error {
        StoreError::NotImplemented { .. } | StoreError::NotSupported { .. } => {
            let why = "this object store lacks conditional writes or metadata; put a Fence in front of it instead";
            (ErrorKind::InvalidConfig, Effect::None, why)
        }
        StoreError::PermissionDenied { .. } | StoreError::Unauthenticated { .. } => {
            (ErrorKind::Denied, effect, "permission denied")
        }
        _ => (ErrorKind::Unavailable, effect, "the object store request failed"),
    };
    Error::new(kind, effect, format!("cannot write {object}: {why}")).with_source(error)
}
