//! Fenced writes to object stores such as S3, Google Cloud Storage and Azure.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use ::object_store::path::Path;
use ::object_store::{
    Attribute, Attributes, Error as StoreError, GetOptions, ObjectStore, PutMode, PutOptions, PutPayload, UpdateVersion,
};
use bytes::Bytes;
use lock_core::{Effect, Error, ErrorKind, FenceMarks, FencingToken, Result, random};

/// Names in an object's metadata. Azure accepts letters and digits only.
const MARKS: Attribute = Attribute::Metadata(Cow::Borrowed("leasehold"));
const WRITE: Attribute = Attribute::Metadata(Cow::Borrowed("leaseholdwrite"));

/// Number of times that a write is tried anew since somebody else wrote meanwhile. Late holders are
/// refused, so that more than two are rare.
const MAX_ATTEMPTS: usize = 16;

/// Writes objects, rejecting the write if a later lock holder has already written. Clones are cheap.
///
/// Each object stores the highest token that wrote it in its `leasehold` metadata. A write reads that token,
/// then replaces the object only if it is unchanged (`If-Match`). Protect each object with one lock name,
/// because tokens of different names are not comparable.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> lock_core::Result<()> {
/// use std::sync::Arc;
///
/// use lock_core::{ErrorKind, FencingToken};
/// use lock_fence::object_store::FencedObjects;
/// use object_store::{memory::InMemory, path::Path};
///
/// let (old, new): (FencingToken, FencingToken) = ("x.7.sqlite:6f0c".parse()?, "x.8.sqlite:6f0c".parse()?);
/// let (objects, report) = (FencedObjects::new(Arc::new(InMemory::new())), Path::from("report.json"));
/// objects.put(&report, &new, "{}").await?;
/// let late = objects.put(&report, &old, "{}").await.unwrap_err();
/// assert_eq!(late.kind(), ErrorKind::Fenced);
/// # Ok(()) }
/// ```
///
/// # Limits
///
/// - The store must support metadata and conditional writes. S3, most S3-compatible stores, Google Cloud
///   Storage, Azure and the in-memory store do. Local directories do not; use a [`Fence`](lock_core::Fence)
///   for those.
/// - **In S3, an `ETag` is a digest of the content.** If a later holder writes exactly the same bytes, a
///   stale holder that read the object earlier can still write. Include the token in the content to prevent
///   this.
/// - All writers must use this type. Overwriting or deleting the object by other means erases the token,
///   after which stale holders are accepted.
/// - Writes preserve the object's other metadata, such as its content type.
#[derive(Clone)]
pub struct FencedObjects(Arc<dyn ObjectStore>);

/// An object as it was looked at.
#[derive(Default)]
struct Seen {
    /// `None` if there is no object.
    version: Option<UpdateVersion>,
    attributes: Attributes,
    content: Option<Bytes>,
}

impl FencedObjects {
    /// Wraps an object store.
    pub fn new(store: Arc<dyn ObjectStore>) -> FencedObjects {
        FencedObjects(store)
    }

    /// Writes the object unless a later holder has. If the new content depends on the old, use
    /// [`update`](FencedObjects::update) instead.
    ///
    /// # Errors
    ///
    /// [`Fenced`](ErrorKind::Fenced) if a later holder has written, or the token is from another realm;
    /// [`InvalidConfig`](ErrorKind::InvalidConfig) if the store lacks conditional writes;
    /// [`Denied`](ErrorKind::Denied) or [`Unavailable`](ErrorKind::Unavailable) from the store.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the write may have happened, or may still happen unless another write comes
    /// first.
    pub async fn put(&self, object: &Path, token: &FencingToken, content: impl Into<PutPayload>) -> Result<()> {
        let content = content.into();
        self.write(object, token, false, |_| content.clone()).await
    }

    /// Replaces the object's content, if any, with the result of `change`, unless a later holder has
    /// written. After a concurrent write, `change` is called again with the new content, so no update is
    /// lost.
    ///
    /// # Errors
    ///
    /// As [`put`](FencedObjects::put).
    ///
    /// # Cancel safety
    ///
    /// As [`put`](FencedObjects::put).
    pub async fn update<C: Into<PutPayload>>(
        &self,
        object: &Path,
        token: &FencingToken,
        mut change: impl FnMut(Option<Bytes>) -> C,
    ) -> Result<()> {
        self.write(object, token, true, |content| change(content).into()).await
    }

    async fn write(
        &self,
        object: &Path,
        token: &FencingToken,
        reads: bool,
        mut change: impl FnMut(Option<Bytes>) -> PutPayload,
    ) -> Result<()> {
        let write = random::hex128();
        let mut effect = Effect::None;
        for _ in 0..MAX_ATTEMPTS {
            let seen = self.look(object, reads).await.map_err(|error| failed(object, error, effect))?;
            if seen.attributes.get(&WRITE).is_some_and(|last| **last == *write) {
                // The answer was lost, and the client of the store asked again.
                return Ok(());
            }
            let marks = seen.marks().and_then(|marks| marks.admit(token));
            let marks = marks.map_err(|error| Error::new(error.kind(), effect, format!("{object}: {error}")))?;
            let (content, options) = seen.replace(marks.to_string(), write.clone());
            match self.0.put_opts(object, change(content), options).await {
                Ok(_) => return Ok(()),
                Err(StoreError::AlreadyExists { .. } | StoreError::Precondition { .. }) => effect = Effect::Unknown,
                Err(error) => return Err(failed(object, error, Effect::Unknown)),
            }
        }
        let text = format!("{object} was not written: concurrent writes changed it {MAX_ATTEMPTS} times");
        Err(Error::new(ErrorKind::Unavailable, effect, text))
    }

    async fn look(&self, object: &Path, reads: bool) -> Result<Seen, StoreError> {
        let options = GetOptions { head: !reads, ..GetOptions::default() };
        let found = match self.0.get_opts(object, options).await {
            Err(StoreError::NotFound { .. }) => return Ok(Seen::default()),
            found => found?,
        };
        let version = UpdateVersion { e_tag: found.meta.e_tag.clone(), version: found.meta.version.clone() };
        let attributes = found.attributes.clone();
        let content = if reads { Some(found.bytes().await?) } else { None };
        Ok(Seen { version: Some(version), attributes, content })
    }
}

impl Seen {
    fn marks(&self) -> Result<FenceMarks> {
        self.attributes.get(&MARKS).map_or("", |marks| marks).parse()
    }

    /// The content to change, and the condition and metadata of the write that replaces it.
    fn replace(mut self, marks: String, write: String) -> (Option<Bytes>, PutOptions) {
        self.attributes.insert(MARKS, marks.into());
        self.attributes.insert(WRITE, write.into());
        let mode = self.version.map_or(PutMode::Create, PutMode::Update);
        (self.content, PutOptions { mode, attributes: self.attributes, ..PutOptions::default() })
    }
}

fn failed(object: &Path, error: StoreError, effect: Effect) -> Error {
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

impl fmt::Debug for FencedObjects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FencedObjects({})", self.0)
    }
}
