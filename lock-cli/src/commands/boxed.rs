//! Futures whose type is erased, so that they are compiled once instead of into each future that awaits them.

use std::pin::Pin;

pub(super) type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

pub(super) fn boxed<'a, T>(future: impl Future<Output = T> + 'a) -> Boxed<'a, T> {
    Box::pin(future)
}
