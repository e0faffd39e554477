//! [`Side`] and [`Sides`]: one of the two stores of a move, and a value for each.

use std::ops::Index;

use futures_util::future::{BoxFuture, try_join};

use crate::types::Result;

/// One of the two stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Old,
    New,
}

impl Side {
    pub(super) const BOTH: [Side; 2] = [Side::Old, Side::New];

    /// The store's name in findings and reports.
    pub(super) fn subject(self) -> &'static str {
        match self {
            Side::Old => "old store",
            Side::New => "new store",
        }
    }
}

/// A value for each store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Sides<T> {
    pub(super) old: T,
    pub(super) new: T,
}

impl<T> Index<Side> for Sides<T> {
    type Output = T;

    fn index(&self, side: Side) -> &T {
        match side {
            Side::Old => &self.old,
            Side::New => &self.new,
        }
    }
}

/// Awaits a call to each store concurrently. The first error drops the other call.
///
/// The calls are boxed, as a store returns them, so that this is compiled once per result type.
pub(super) async fn try_both<'a, T>(old: BoxFuture<'a, Result<T>>, new: BoxFuture<'a, Result<T>>) -> Result<Sides<T>> {
    let (old, new) = try_join(old, new).await?;
    Ok(Sides { old, new })
}
