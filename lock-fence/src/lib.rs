//! Fences that reject stale lock holders at HTTP services and object stores.
//!
//! Applications use them through the `http` and `object-store` features of `leasehold`. For a file or your
//! own service, use [`Fence`](lock_core::Fence). For a resource with conditional writes, use
//! [`FenceMarks`](lock_core::FenceMarks).
//!
//! | feature | module | contents |
//! |---|---|---|
//! | `http` | `http` | a `tower` layer for services, and a request header for their clients |
//! | `object-store` | `object_store` | writes to S3, Google Cloud Storage, Azure and the like |
//!
//! Types from `http` 1, `tower-service` 0.3 and `object_store` 0.14 are part of the public API, so a major
//! upgrade of those is a breaking change.

#[cfg(feature = "http")]
pub mod http;
#[cfg(feature = "object-store")]
pub mod object_store;
