//! [`Description`]: the blocking wrapper of a lock handle.

use super::cancellation::Cancellation;
use super::wait_for::wait_for;
use crate::client::locks::options::{HasOptions, LockOptions, option_methods};
use crate::types::Result;

/// A blocking wrapper around an async lock handle. Creating one acquires nothing.
///
/// Use it through the aliases [`Lock`](super::Lock), [`RwLock`](super::RwLock),
/// [`Semaphore`](super::Semaphore), [`Election`](super::Election), [`AllOf`](super::AllOf) and
/// [`AnyOf`](super::AnyOf).
#[derive(Clone, Debug)]
pub struct Description<D> {
    inner: D,
    cancellation: Option<Cancellation>,
}

impl<D> Description<D> {
    pub(super) fn new(inner: D) -> Description<D> {
        Description { inner, cancellation: None }
    }

    /// Lets other threads cancel its waits through a [`Cancellation`].
    #[must_use]
    pub fn cancelled_by(mut self, cancellation: &Cancellation) -> Self {
        self.cancellation = Some(cancellation.clone());
        self
    }

    pub(super) fn cancellation(&self) -> Cancellation {
        self.cancellation.clone().unwrap_or_default()
    }

    pub(super) fn inner(&self) -> &D {
        &self.inner
    }

    /// Replaces the wrapped handle.
    pub(super) fn map<E>(self, change: impl FnOnce(D) -> E) -> Description<E> {
        Description { inner: change(self.inner), cancellation: self.cancellation }
    }

    /// Waits for `acquired` until it is cancelled.
    pub(super) fn wait_for<T>(&self, acquired: impl Future<Output = Result<T>>) -> Result<T> {
        match &self.cancellation {
            Some(cancellation) => wait_for(cancellation.end(acquired)),
            None => wait_for(acquired),
        }
    }
}

/// # Settings
impl<D: HasOptions> Description<D> {
    option_methods!();
}

impl<D: HasOptions> HasOptions for Description<D> {
    fn options_mut(&mut self) -> &mut LockOptions {
        self.inner.options_mut()
    }
}
