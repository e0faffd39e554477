//! The Kubernetes store for leasehold. Each lock is a Lease, so it needs no server besides the cluster.
//!
//! Applications use it through `leasehold`, with the `kubernetes` feature and a URL such as `kubernetes://locks`.
//! The program must also choose a version feature of `k8s-openapi`, which a library may not do:
//!
//! ```toml
//! k8s-openapi = { version = "0.29", features = ["earliest"] }
//! ```
//!
//! ```no_run
//! use lock_core::{Clock, Locks};
//! use lock_kubernetes::KubernetesConfig;
//!
//! # async fn example() -> lock_core::Result<()> {
//! let locks = Locks::new(lock_kubernetes::connect(KubernetesConfig::new("locks"), &Clock::system()).await?);
//! locks.lock("nightly-report").acquire().await?.release().await?;
//! # Ok(())
//! # }
//! ```
//!
//! A program that has its own client enables `kubernetes-base` instead, and calls [`connect_with`].
//!
//! The protocol is [`lock_cas`]. A lock and client-go's leader election on the same Lease exclude each other.
//!
//! A call that has no reply after a fifth of `response_timeout` is also sent on a new connection. The built-in client keeps
//! its open connections until a new one has answered, so a holder keeps its lock at a load balancer that is full or draining.

mod client;
mod config;
mod driver;
mod error;
mod layout;
mod store;

/// The version of `http` in the signature of [`connect_with`].
pub use http;

pub use self::config::KubernetesConfig;
pub use self::driver::KubernetesDriver;
pub use self::store::{FINDING_CODES, KubernetesStore, LeaseVersion, Leases, connect, connect_with};
