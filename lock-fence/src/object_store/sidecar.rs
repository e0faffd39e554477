//! [`Sidecar`]: a copy of an object's marks that a stale write cannot lower.

use ::object_store::path::Path;
use ::object_store::{Error as StoreError, ObjectStore, ObjectStoreExt, PutMode, UpdateVersion};
use lock_core::{Effect, Error, FenceMarks, FencingToken, Realm, Result};

use super::error::{MAX_ATTEMPTS, failed, is_conflict, too_many_conflicts};

/// The object `NAME.leasehold`, whose content is a copy of the marks of `NAME`.
///
/// Where an `ETag` is a digest, a stale write succeeds if the object's content has returned to what that
/// write saw, and it restores its lower marks. Marks only rise, so this object's content never repeats.
pub(super) struct Sidecar {
    path: Path,
    /// `None` if it does not exist.
    version: Option<UpdateVersion>,
    /// Empty if they are from another realm: the object itself decides on the realm.
    pub(super) marks: FenceMarks,
}

impl Sidecar {
    pub(super) async fn read(store: &dyn ObjectStore, object: &Path, realm: &Realm, effect: Effect) -> Result<Sidecar> {
        let path = Path::parse(format!("{object}.leasehold"))
            .map_err(|error| Error::invalid_config(format!("cannot write {object}: {error}")))?;
        let found = match store.get(&path).await {
            // S3 denies reading a missing key to a user who may not list the bucket.
            Err(StoreError::NotFound { .. } | StoreError::PermissionDenied { .. }) => {
                return Ok(Sidecar { path, version: None, marks: FenceMarks::default() });
            }
            found => found.map_err(|error| failed(&path, error, effect))?,
        };
        let version = Some(UpdateVersion { e_tag: found.meta.e_tag.clone(), version: found.meta.version.clone() });
        let content = found.bytes().await.map_err(|error| failed(&path, error, effect))?;
        let marks = highest(&String::from_utf8_lossy(&content), realm).map_err(|error| {
            let text = format!("{path} is reserved for the fence of {object}, but has other content; move it away");
            Error::new(error.kind(), effect, text)
        })?;
        Ok(Sidecar { path, version, marks })
    }

    pub(super) fn exists(&self) -> bool {
        self.version.is_some()
    }

    /// Raises the copy to `marks`, after they were written to `object`.
    pub(super) async fn raise(
        mut self,
        store: &dyn ObjectStore,
        object: &Path,
        realm: &Realm,
        marks: &FenceMarks,
    ) -> Result<()> {
        for _ in 0..MAX_ATTEMPTS {
            let raised = highest(&format!("{} {marks}", self.marks), realm)?;
            if raised == self.marks {
                return Ok(());
            }
            let mode = self.version.map_or(PutMode::Create, PutMode::Update);
            match store.put_opts(&self.path, raised.to_string().into(), mode.clone().into()).await {
                Ok(_) => return Ok(()),
                Err(error) if is_conflict(&error, &mode) => {}
                Err(error) => return Err(failed(&self.path, error, Effect::Unknown)),
            }
            self = Sidecar::read(store, object, realm, Effect::Unknown).await?;
        }
        Err(too_many_conflicts(&self.path))
    }
}

/// The marks after all of these tokens that are from this realm.
fn highest(tokens: &str, realm: &Realm) -> Result<FenceMarks> {
    let mut tokens = tokens.split_whitespace().map(str::parse).collect::<Result<Vec<FencingToken>, _>>()?;
    tokens.retain(|token| token.realm() == realm);
    tokens.sort_by_key(FencingToken::number);
    tokens.iter().map(FencingToken::to_string).collect::<Vec<_>>().join(" ").parse()
}
