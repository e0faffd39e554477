//! [`Rotation`]: signs with the last accepted credentials while the server does not know their successor.

use std::any::Any;
use std::sync::Arc;

use lock_core::kit::LastAccepted;
use lock_core::{ErrorKind, Result, async_trait};

/// The client has one endpoint.
const SERVER: &str = "";

tokio::task_local! {
    /// The credentials of the current call. `object_store` asks a provider for them, and takes none per request.
    static CHOSEN: Key;
}

/// The credentials of S3 or of Azure.
#[derive(Clone)]
pub(crate) struct Key {
    value: Arc<dyn Any + Send + Sync>,
    is_equal: fn(&Key, &Key) -> bool,
}

impl Key {
    pub(super) fn new<C: PartialEq + Send + Sync + 'static>(value: Arc<C>) -> Key {
        Key { value, is_equal: |a, b| a.value.downcast_ref::<C>() == b.value.downcast_ref::<C>() }
    }

    /// Returns the credentials that [`Rotation::call`] has chosen for the current call.
    pub(super) fn chosen<C: Send + Sync + 'static>() -> Option<Arc<C>> {
        CHOSEN.try_with(|key| key.value.clone()).ok()?.downcast().ok()
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Key) -> bool {
        (self.is_equal)(self, other)
    }
}

#[async_trait]
pub(crate) trait KeySource: Send + Sync {
    async fn current(&self) -> Result<Key>;
    /// Fetches the credentials again, in the background.
    fn refresh(&self);
}

pub(crate) struct Rotation {
    source: Arc<dyn KeySource>,
    accepted: LastAccepted<Key>,
}

impl Rotation {
    pub(crate) fn new(source: Arc<dyn KeySource>) -> Rotation {
        Rotation { source, accepted: LastAccepted::default() }
    }

    pub(super) fn refresh(&self) {
        self.source.refresh();
    }

    /// Makes a call with the current credentials, and after a refusal of access with the last accepted ones. A refused
    /// call has had no effect, so a write can be repeated.
    pub(super) async fn call<T, F: Future<Output = Result<T>>>(&self, call: impl Fn() -> F) -> Result<T> {
        let current = self.source.current().await?;
        let refusal = match CHOSEN.scope(current.clone(), call()).await {
            Ok(reply) => {
                self.accepted.accept(SERVER, current);
                return Ok(reply);
            }
            Err(error) if error.kind() == ErrorKind::Denied => error,
            Err(error) => return Err(error),
        };
        let Some(previous) = self.accepted.fallbacks(SERVER, &current).pop() else { return Err(refusal) };
        match CHOSEN.scope(previous.clone(), call()).await {
            Ok(reply) => {
                self.accepted.accept_fallback(SERVER, previous, current, &refusal);
                Ok(reply)
            }
            Err(error) if error.kind() == ErrorKind::Denied => Err(refusal),
            Err(error) => Err(error),
        }
    }
}
