//! What an application calls. No store imports it.

// Rustdoc lists methods in the order of their modules, so those with the most common ones come first.
pub(crate) mod locks;

pub(crate) mod jobs;

#[cfg(feature = "blocking")]
pub mod blocking;
pub(crate) mod connect;
pub(crate) mod engine;
pub(crate) mod fence;
pub(crate) mod moving;
#[cfg(feature = "test-util")]
pub mod testing;
