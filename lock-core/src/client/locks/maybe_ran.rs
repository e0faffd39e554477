//! [`MaybeRan`]: the result of work that may have been skipped.

/// The output of work that may have been skipped, returned by [`run_or_skip`](crate::Lock::run_or_skip).
///
/// Unlike an `Option`, it causes a warning if it is ignored, so the work's error is not lost by accident:
///
/// ```compile_fail
/// #![deny(unused_must_use)]
/// # use lock_core as leasehold;
/// async fn clean_up(lock: leasehold::Lock) -> leasehold::Result<()> {
///     lock.run_or_skip(async |_| std::fs::remove_file("cache")).await?; // ignores the I/O error
///     Ok(())
/// }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "the work may have been skipped or may have failed; match on this, or call `transpose()?`"]
pub enum MaybeRan<T> {
    /// The work ran and returned this.
    Ran(T),
    /// The work was not started.
    Skipped,
}

impl<T> MaybeRan<T> {
    /// Returns the work's output, or `None` if it was skipped.
    #[must_use]
    pub fn into_option(self) -> Option<T> {
        match self {
            MaybeRan::Ran(output) => Some(output),
            MaybeRan::Skipped => None,
        }
    }
}

impl<T, E> MaybeRan<Result<T, E>> {
    /// Moves the work's error outwards, so that `?` propagates it. `Ok(None)` means that the work was skipped.
    ///
    /// # Errors
    ///
    /// Returns the work's error.
    pub fn transpose(self) -> Result<Option<T>, E> {
        self.into_option().transpose()
    }
}

impl<T> From<Option<T>> for MaybeRan<T> {
    fn from(output: Option<T>) -> MaybeRan<T> {
        output.map_or(MaybeRan::Skipped, MaybeRan::Ran)
    }
}
