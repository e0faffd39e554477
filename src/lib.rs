//! Distributed locks with lease renewal and fencing tokens, on Redis, etcd, ZooKeeper, Consul,
//! PostgreSQL, MySQL, SQLite, Kubernetes and S3.
//!
//! Enable a store with a Cargo feature and select it with a URL. The API is the same for every store.
//!
//! ```
//! # use std::time::Duration;
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
//! let locks = leasehold::connect("memory:").await?; // change the URL to switch stores
//! let lock = locks.lock("nightly-report").wait(Duration::from_secs(5));
//!
//! let guard = lock.acquire().await?; // renewed in the background
//! guard.while_held(build_report()).await?; // stops if the lease is lost
//! guard.release().await?; // Ok if it was held until now
//! # Ok(()) }
//! # async fn build_report() {}
//! ```
//!
//! # Efficiency or correctness
//!
//! A distributed lock is a *lease*: it expires if its holder stops renewing it. On any store, a holder
//! that is paused can therefore keep working after another has taken over. Choose by what that costs:
//!
//! | If work runs twice | Connect with | You get |
//! |---|---|---|
//! | it is wasteful (**efficiency**) | `connect(url).await?` | a [`LockGuard`] |
//! | it is a bug (**correctness**) | `connect(url)` `.for_correctness()` `.await?` | a [`FencedGuard`]; send its token with each write, and a [`Fence`] rejects stale ones |
//!
//! For correctness, connecting fails unless the store keeps its tokens in order through a crash, a power
//! loss and a failover. The error lists what is missing.
//!
//! # Feature flags
//!
//! No features are enabled by default. The `memory:` store, for the tasks of one process, is always available.
//!
//! | Feature | Enables |
//! |---|---|
//! | `sqlite` | SQLite, for the processes of one machine: `sqlite:/var/lib/app/locks.db` |
//! | `redis` | Redis, including Sentinel, Cluster and Redlock: `redis://10.0.0.1` |
//! | `postgres` | PostgreSQL: `postgres://app@10.0.0.1/orders`; needs Rust 1.94 |
//! | `mysql` | MySQL and MariaDB: `mysql://app@10.0.0.1/orders`; needs Rust 1.94 |
//! | `etcd` | etcd: `etcd://10.0.0.1,10.0.0.2/app`; needs `protoc` to build |
//! | `consul` | Consul: `consul://10.0.0.1,10.0.0.2/app` |
//! | `zk` | ZooKeeper: `zk://10.0.0.1,10.0.0.2/app` |
//! | `kubernetes` | Kubernetes Leases: `kubernetes://locks`; needs a version feature of `k8s-openapi` |
//! | `s3` | S3: `s3://my-bucket/locks` |
//! | `blocking` | `leasehold::blocking`, a synchronous API |
//! | `test-util` | `leasehold::testing`, a test store with fault injection |
//! | `sqlx-pool` | PostgreSQL and MySQL over your own `sqlx` pool, with fencing in its transactions |
//! | `redis-connection` | Redis over your own connection from the `redis` crate |
//! | `etcd-client` | etcd over your own client from the `etcd-client` crate |
//! | `http` | `leasehold::http`, a `tower` layer that fences HTTP services |
//! | `object-store` | `leasehold::object_store`, fenced writes to S3 and similar stores |
//! | `metrics` | metrics through the `metrics` crate, for Prometheus and others |
//!
//! # API overview
//!
//! | Task | Items |
//! |---|---|
//! | Connect to a store | [`connect`], [`Config`], [`StoreUrl`], [`Tls`], [`CredentialsProvider`], [`registry`] |
//! | Require guarantees | [`Connect::for_correctness`], [`Guarantees`], [`Fault`], [`Offer`], [`LeaseNeeds`] |
//! | Acquire a lock | [`Locks`], [`FencedLocks`], [`Lock`] |
//! | Hold a lock | [`LockGuard`], [`FencedGuard`], [`Validity`], [`LossReason`] |
//! | Hold a lock across processes | [`LockGuard::detach`], [`Locks::release_holder`], [`Locks::extend_holder`] |
//! | Read-write locks | [`RwLock`], [`ReadGuard`], [`FencedReadGuard`] |
//! | Semaphores | [`Semaphore`], [`Permit`], [`FencedPermit`] |
//! | Leader election | [`Election`], [`Leader`], [`FencedLeader`] |
//! | Hold all or one of several locks | [`AllOf`], [`AnyOf`], [`MultiGuard`] |
//! | Fence writes | [`FencingToken`], [`Fence`], [`Pass`], [`FenceMarks`], [`Realm`], [`Sequencer`] |
//! | Inspect and break locks | [`HeldBy`], [`Share`], [`Space`], [`Holder`], [`HolderInfo`], [`BreakMode`], [`Eviction`] |
//! | Handle errors | [`Error`], [`ErrorKind`] |
//! | Label metrics and traces | [`Lock::class`] |
//! | Check a store's configuration | [`Locks::diagnose`], [`Finding`], [`Severity`] |
//! | Implement a store | [`store`] |
//!
//! # Glossary
//!
//! | Term | Meaning |
//! |---|---|
//! | **lease** | a lock that the store grants for a limited time, the TTL |
//! | **validity** | how long the holder can rely on its lease: the TTL, minus the time since the request was sent, minus a margin |
//! | **renewal** | extending a lease that is still held; an expired lease is never reacquired |
//! | **lost** | the holder can no longer rely on its lease; this is permanent |
//! | **holder** | a random ID, generated for each acquisition |
//! | **share** | the lock mode: exclusive, read, or a semaphore permit |
//! | **vacant** | not held but not yet available, after a revocation or during a minimum hold time |
//! | **fencing token** | a number that increases with each acquisition of a name |
//! | **fence** | a record at the protected resource of the highest token seen, used to reject smaller ones |
//! | **realm** | the identity of a store's data; tokens are comparable only within one realm |
//! | **guarantees** | what a store provides as it is configured |
//!
//! # Further reading
//!
//! These paths are relative to the repository root.
//!
//! - `docs/guides/fencing.md`: fencing files, services, databases, Redis, S3 and queues
//! - `docs/guides/recipes.md`: periodic jobs, leaders, worker pools, queues and multiple locks
//! - `examples/`: short, complete programs
//! - `docs/guides/shutting-down.md`, `docs/guides/runtimes.md`, `docs/guides/testing.md`,
//!   `docs/guides/deploy.md` and `docs/guides/operators.md`
//! - `docs/reference/semantics.md`: how each store behaves under failures
//! - `docs/reference/metrics.md`: metrics and traces
//! - `docs/reference/command.md`: the `leasehold` command

#![cfg_attr(docsrs, feature(doc_cfg))]

mod compat;

pub use lock_core::{AllOf, AnyOf, MultiGuard};
pub use lock_core::{BreakMode, Eviction, HeldBy, Holder, HolderInfo, Share, Space};
pub use lock_core::{Clock, ClockKind, Expiry, Fault, Faults, Guarantees, Offer, Offers, Shortfall, WaitStyle};
pub use lock_core::{
    Config, Connect, Credentials, CredentialsProvider, MissingDriver, Profile, Purpose, Registry, Require, StoreKind,
    StoreUrl, Tls,
};
pub use lock_core::{Effect, Error, ErrorKind, LossReason, Result};
pub use lock_core::{Election, FencedLeader, Leader};
pub use lock_core::{Evidence, Finding, LeaseLimits, LeaseNeeds, Severity};
pub use lock_core::{Fence, FenceMarks, FencingToken, Filesystem, Pass, Realm, Sequencer};
pub use lock_core::{
    Fenced, FencedGuard, FencedLocks, Guard, Lock, LockGuard, LockName, Locks, LocksBuilder, Validity,
};
pub use lock_core::{FencedPermit, Permit, Semaphore};
pub use lock_core::{FencedReadGuard, ReadGuard, RwLock};
pub use lock_core::{Job, Period, Run, RunOutcome, RunRecord, Start};
pub use lock_core::{Member, MemoryStore, Quorum};

#[doc(hidden)]
pub use self::compat::*;

/// Traits and types for implementing a store.
///
/// | Term | Meaning |
/// |---|---|
/// | **claim** | one holder's request for one name and TTL |
/// | **in doubt** | a request was interrupted and may still be applied |
/// | **retired** | a claim that cannot be retried; the core continues with a new holder |
/// | **contention** | the response that another holder has the lock, and when to retry |
/// | **session** | a unit of renewal that owns leases; a lease with its own TTL is a session by itself |
/// | **batch** | operations sent to the store in one call, such as renewals |
/// | **entry** | one item of a batch, or a claim's place in a store's queue |
/// | **orphan** | a session's server-side entry for an abandoned claim |
/// | **retention** | how far back a store remembers its grants |
pub mod store {
    pub use lock_core::{
        Attempt, BreakMode, Claim, Contention, Converter, Eviction, Evidence, Fact, Finding, HandOver, Lease,
        LockStore, PendingSession, PollInterval, Publisher, RaiseOutcome, RecordStore, ReleaseOutcome, Renewal,
        RenewalBatch, RenewalOutcome, Retention, RunStore, Session, Severity, StoreCall, StoredRecord, StoredRuns,
        TokenRaiser, async_trait,
    };
    pub use lock_core::{
        Clock, ClockKind, Effect, Error, ErrorKind, Expiry, Fault, Faults, FencingToken, Guarantees, HeldBy, Holder,
        HolderInfo, LeaseLimits, LockName, Locks, LossReason, Moment, Offer, Offers, ParseHolderError, ParseTokenError,
        Realm, Result, Share, Space, Suspender, WaitStyle,
    };
    pub use lock_core::{
        Credentials, CredentialsProvider, Driver, KeyValue, MemoryDriver, MissingDriver, PemFile, QuorumDriver,
        Registry, StoreKind, StoreParts, StoreUrl, Tls, TlsFiles,
    };
    pub use lock_core::{kit, random, runtime};
}

/// Returns the registry of the stores enabled by Cargo features.
pub fn registry() -> Registry {
    let registry = Registry::new().with(MemoryDriver);
    #[cfg(feature = "consul")]
    let registry = registry.with(lock_consul::ConsulDriver);
    #[cfg(not(feature = "consul"))]
    let registry = registry.without(&["consul", "consuls"], "consul");
    #[cfg(feature = "etcd")]
    let registry = registry.with(lock_etcd::EtcdDriver);
    #[cfg(not(feature = "etcd"))]
    let registry = registry.without(&["etcd", "etcds"], "etcd");
    #[cfg(feature = "mysql")]
    let registry = registry.with(lock_mysql::MySqlDriver);
    #[cfg(not(feature = "mysql"))]
    let registry = registry.without(&["mysql", "mariadb"], "mysql");
    #[cfg(feature = "postgres")]
    let registry = registry.with(lock_postgres::PostgresDriver);
    #[cfg(not(feature = "postgres"))]
    let registry = registry.without(&["postgres", "postgresql"], "postgres");
    #[cfg(feature = "redis")]
    let registry = registry.with(lock_redis::RedisDriver).with(lock_core::QuorumDriver::redlock());
    #[cfg(not(feature = "redis"))]
    let registry =
        registry.without(&["redis", "rediss", "redis+unix", "redis-sentinel", "redis-cluster", "redlock"], "redis");
    #[cfg(feature = "sqlite")]
    let registry = registry.with(lock_sqlite::SqliteDriver);
    #[cfg(not(feature = "sqlite"))]
    let registry = registry.without(&["sqlite"], "sqlite");
    #[cfg(feature = "zk")]
    let registry = registry.with(lock_zk::ZkDriver);
    #[cfg(not(feature = "zk"))]
    let registry = registry.without(&["zk", "zks"], "zk");
    #[cfg(feature = "kubernetes")]
    let registry = registry.with(lock_kubernetes::KubernetesDriver);
    #[cfg(not(feature = "kubernetes"))]
    let registry = registry.without(&["kubernetes"], "kubernetes");
    #[cfg(feature = "s3")]
    let registry = registry.with(lock_object_store::S3Driver);
    #[cfg(not(feature = "s3"))]
    let registry = registry.without(&["s3"], "s3");
    registry
}

/// Returns a future that connects to the store at this URL. Equivalent to `registry().connect(url)`.
///
/// # Errors
///
/// As [`Connect`].
///
/// # Cancel safety
///
/// As [`Connect`].
pub fn connect(url: impl AsRef<str>) -> Connect {
    registry().connect(url)
}

/// Like [`connect`], for a URL that is already parsed or was built from parts.
pub fn connect_url(url: StoreUrl) -> Connect {
    registry().connect_url(url)
}

/// A blocking API for programs without an async runtime.
///
/// ```
/// # use std::time::Duration;
/// # fn main() -> leasehold::Result<()> {
/// let locks = leasehold::blocking::connect("memory:")?; // change the URL to switch stores
/// let guard = locks.lock("nightly-report").wait(Duration::from_secs(5)).acquire()?; // renewed in the background
/// guard.while_held(|lease| lease.check() /* check between steps of the work */)??;
/// guard.release() // Ok if it was held until now
/// # }
/// ```
///
/// Blocking work cannot be interrupted, so it should check the [`Validity`] that `while_held` passes to
/// it. A wait ends at its limit, or when another thread cancels it. See [`lock_core::blocking`] for
/// details, including use inside an async runtime.
#[cfg(feature = "blocking")]
pub mod blocking {
    pub use lock_core::blocking::*;

    /// Connects to the store at this URL, blocking the current thread. For more options, use the
    /// builder, as in `leasehold::connect(url).for_correctness().blocking()`.
    ///
    /// # Errors
    ///
    /// As [`Connect::blocking`](crate::Connect::blocking).
    pub fn connect(url: impl AsRef<str>) -> crate::Result<Locks> {
        crate::connect(url).blocking()
    }
}

/// The Consul store.
#[cfg(feature = "consul")]
pub mod consul {
    pub use lock_consul::*;
}

/// The etcd store.
#[cfg(feature = "etcd")]
pub mod etcd {
    pub use lock_etcd::*;
}

/// A fence for HTTP services, as a `tower` layer, and a request header for their clients.
#[cfg(feature = "http")]
pub mod http {
    pub use lock_fence::http::*;
}

/// The MySQL and MariaDB store.
#[cfg(feature = "mysql")]
pub mod mysql {
    pub use lock_mysql::*;
}

/// Fenced writes to object stores such as S3, Google Cloud Storage and Azure.
#[cfg(feature = "object-store")]
pub mod object_store {
    pub use lock_fence::object_store::*;
}

/// The PostgreSQL store.
#[cfg(feature = "postgres")]
pub mod postgres {
    pub use lock_postgres::*;
}

/// The Redis store.
#[cfg(feature = "redis")]
pub mod redis {
    pub use lock_redis::*;
}

/// The SQLite store.
#[cfg(feature = "sqlite")]
pub mod sqlite {
    pub use lock_sqlite::*;
}

/// A test store that issues fencing tokens, and can lose locks, delay calls or fail on demand. See
/// `docs/guides/testing.md`.
#[cfg(feature = "test-util")]
pub mod testing {
    pub use lock_core::testing::*;
}

/// The ZooKeeper store.
#[cfg(feature = "zk")]
pub mod zk {
    pub use lock_zk::*;
}

/// The Kubernetes store.
#[cfg(feature = "kubernetes")]
pub mod kubernetes {
    pub use lock_kubernetes::*;
}

/// The S3 store.
#[cfg(feature = "s3")]
pub mod s3 {
    pub use lock_object_store::*;
}

#[cfg(doctest)]
mod manual;
