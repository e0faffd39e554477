//! Distributed locks that never let a caller believe more than the store can keep.
//!
//! One abstraction over many stores: a feature brings a store, and a URL chooses it.
//!
//! ```
//! # use std::time::Duration;
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
//! let locks = leasehold::connect("memory:").await?; // any store: one line to swap
//! let lock = locks.lock("nightly-report").wait(Duration::from_secs(5));
//!
//! let guard = lock.acquire().await?; // renewed in the background
//! guard.while_held(build_report()).await?; // stops when the lease is lost
//! guard.release().await?; // Ok: it was held until now
//! # Ok(()) }
//! # async fn build_report() {}
//! ```
//!
//! # Two purposes
//!
//! A lock that other machines must respect is a *lease*: the store takes it back when its holder falls
//! silent. So every holder can be late without knowing it, on every store. What you need depends on
//! what a double run is:
//!
//! | a double run | you write | and get |
//! |---|---|---|
//! | costs money: you lock for **efficiency** | `connect(url).await?` | a [`LockGuard`] |
//! | is a bug: you lock for **correctness** | `connect(url)` `.for_correctness()` `.await?` | a [`FencedGuard`], whose token goes with each write, and a [`Fence`] that refuses the late one |
//!
//! For correctness, a store that cannot keep its tokens in order through a crash, a power loss and a
//! fail-over is refused when it is opened, with what it lacks.
//!
//! # Features
//!
//! None is on by default; `memory:` is always there, for the tasks of one process.
//!
//! | feature | brings |
//! |---|---|
//! | `sqlite` | locks for the processes of one machine: `sqlite:/var/lib/app/locks.db` |
//! | `redis` | locks in Redis, with sentinels, in a cluster, or over several servers: `redis://10.0.0.1` |
//! | `postgres` | locks beside the data: `postgres://app@10.0.0.1/orders`; needs Rust 1.94 |
//! | `mysql` | the same in MySQL and MariaDB: `mysql://app@10.0.0.1/orders`; needs Rust 1.94 |
//! | `etcd` | locks for correctness over many machines: `etcd://10.0.0.1,10.0.0.2/app`; needs `protoc` to build |
//! | `consul` | the same in Consul: `consul://10.0.0.1,10.0.0.2/app` |
//! | `zk` | the same in ZooKeeper: `zk://10.0.0.1,10.0.0.2/app` |
//! | `blocking` | `leasehold::blocking`: the same names for threads, without async |
//! | `test-util` | `leasehold::testing`: a store for your own tests, which loses locks on demand |
//! | `sqlx-pool` | the stores in PostgreSQL and MySQL over your own pool of `sqlx`, and their fence in its transactions |
//! | `redis-connection` | the store in Redis over a connection of the crate `redis` that your program has |
//! | `etcd-client` | the store in etcd over a client of the crate `etcd-client` that your program has |
//! | `http` | `leasehold::http`: a fence for HTTP services, as a `tower` layer |
//! | `object-store` | `leasehold::object_store`: a fence for S3 and its like |
//! | `metrics` | metrics through the `metrics` facade, for Prometheus and others |
//!
//! # Names, in the order in which one needs them
//!
//! | to | take |
//! |---|---|
//! | open a store | [`connect`], [`Config`]; [`StoreUrl`], [`Tls`], [`CredentialsProvider`], [`registry`] |
//! | choose by promise | [`Connect::for_correctness`], [`Guarantees`], [`Fault`], [`Offer`] |
//! | describe and acquire a lock | [`Locks`], [`FencedLocks`], [`Lock`] |
//! | hold it | [`LockGuard`], [`FencedGuard`], [`Validity`], [`LossReason`] |
//! | let readers in together | [`RwLock`], [`ReadGuard`], [`FencedReadGuard`] |
//! | let a number of holders in | [`Semaphore`], [`Permit`], [`FencedPermit`] |
//! | have one leader, whom all can see | [`Election`], [`Leader`], [`FencedLeader`] |
//! | hold several names, or one of several | [`AllOf`], [`AnyOf`], [`MultiGuard`] |
//! | protect what is written | [`FencingToken`], [`Fence`], [`Pass`], [`FenceMarks`], [`Realm`], [`Sequencer`] |
//! | see and break locks | [`HeldBy`], [`Share`], [`Space`], [`Holder`], [`HolderInfo`], [`BreakMode`], [`Eviction`] |
//! | fence a service or an object store | `leasehold::http` and `leasehold::object_store`, with the features `http` and `object-store` |
//! | know what went wrong | [`Error`], [`ErrorKind`] |
//! | do all of it without async | `leasehold::blocking`, with the feature `blocking` |
//! | test your own code | `leasehold::testing`, with the feature `test-util` |
//! | see it in metrics and traces | [`Lock::class`], with the feature `metrics`; the page `docs/reference/metrics.md` |
//! | look at the servers and their settings | [`Locks::diagnose`], [`Finding`], [`Severity`] |
//!
//! [Fencing your resource](https://github.com/leasehold/leasehold/blob/main/docs/guides/fencing.md) says what to
//! write for files, services, databases, Redis, S3 and queues.
//!
//! Those who write a store find the contract in [`store`].
//!
//! # The words
//!
//! | word | meaning |
//! |---|---|
//! | **lease** | the store's grant of a lock for a time, the TTL |
//! | **validity** | how long the holder may believe in its lease: TTL, minus the time since the request was sent, minus a margin |
//! | **renewal** | extending a lease that is still held, never a re-acquisition |
//! | **lost** | the holder may no longer believe in its lease; final |
//! | **holder** | a random identity, fresh for every acquisition |
//! | **share** | the part of a name that a holder has: all of it, or together with other readers or permits |
//! | **vacant** | nobody holds the name, and nobody can yet: a lease was revoked, or is to last longer |
//! | **fencing token** | a number, greater for every later acquisition of the same name |
//! | **fence** | the protected resource's memory of the highest token; it refuses a smaller one |
//! | **realm** | the identity of a store's data; tokens compare only within one |
//! | **guarantees** | what a store, as configured, promises |
//!
//! [`store`] has the words that only stores need.
//!
//! # More
//!
//! - [Recipes](https://github.com/leasehold/leasehold/blob/main/docs/guides/recipes.md): jobs that run once a
//!   period, leaders, worker pools, queues, readers and writers, several locks at once
//! - [Examples](https://github.com/leasehold/leasehold/tree/main/examples), each a short program
//! - [Shutting down](https://github.com/leasehold/leasehold/blob/main/docs/guides/shutting-down.md),
//!   [runtimes](https://github.com/leasehold/leasehold/blob/main/docs/guides/runtimes.md),
//!   [tests](https://github.com/leasehold/leasehold/blob/main/docs/guides/testing.md),
//!   [deployment](https://github.com/leasehold/leasehold/blob/main/docs/guides/deploy.md)
//! - [What each store does](https://github.com/leasehold/leasehold/blob/main/docs/reference/semantics.md) when
//!   something fails; [what operators do](https://github.com/leasehold/leasehold/blob/main/docs/guides/operators.md)
//! - [The command `leasehold`](https://github.com/leasehold/leasehold/blob/main/docs/reference/command.md), for the shell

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
pub use lock_core::{Fence, FenceMarks, FencingToken, Filesystem, Pass, Realm, Sequencer};
pub use lock_core::{
    Fenced, FencedGuard, FencedLocks, Guard, Lock, LockGuard, LockName, Locks, LocksBuilder, Validity,
};
pub use lock_core::{FencedPermit, Permit, Semaphore};
pub use lock_core::{FencedReadGuard, ReadGuard, RwLock};
pub use lock_core::{Finding, Severity};
pub use lock_core::{Member, MemoryStore, Quorum};

#[doc(hidden)]
pub use self::compat::*;

/// The contract for stores, for those who write one: everything that a store's crate imports.
///
/// | word | meaning |
/// |---|---|
/// | **claim** | the wish of one holder to have one name for a TTL |
/// | **in doubt** | a request was cut off, so that it may still be applied |
/// | **retired** | a claim that cannot be asked with again: the core goes on with a fresh holder |
/// | **contention** | the answer that somebody else holds the lock, and when to ask again |
/// | **session** | a liveness link that carries leases; a lease with a TTL of its own is a session of one |
/// | **batch** | what travels to the store in one call, such as renewals |
/// | **entry** | one of a batch, or a claim's place in a store's queue |
/// | **orphan** | what a session has at the server for a claim that nobody wants any more |
/// | **retention** | how far back a store remembers what it granted |
pub mod store {
    pub use lock_core::{
        Attempt, BreakMode, Claim, Contention, Converter, Eviction, Finding, HandOver, Lease, LockStore,
        PendingSession, PollInterval, Publisher, RaiseOutcome, RecordStore, ReleaseOutcome, Renewal, RenewalBatch,
        RenewalOutcome, Retention, Session, Severity, StoreCall, StoredRecord, TokenRaiser, async_trait,
    };
    pub use lock_core::{
        Clock, ClockKind, Effect, Error, ErrorKind, Expiry, Fault, Faults, FencingToken, Guarantees, HeldBy, Holder,
        HolderInfo, LockName, Locks, LossReason, Moment, Offer, Offers, ParseHolderError, ParseTokenError, Realm,
        Result, Share, Space, Suspender, WaitStyle,
    };
    pub use lock_core::{
        Credentials, CredentialsProvider, Driver, KeyValue, MemoryDriver, MissingDriver, PemFile, QuorumDriver,
        Registry, StoreKind, StoreParts, StoreUrl, Tls, TlsFiles,
    };
    pub use lock_core::{kit, random, runtime};
}

/// The stores that were compiled in, and the names of those that were not.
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
    registry
}

/// Connects to the store at this URL; await it. The same as `registry().connect(url)`.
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

/// Locks for threads: the names of this crate without `async`, for programs and scripts that have no
/// runtime.
///
/// ```
/// # use std::time::Duration;
/// # fn main() -> leasehold::Result<()> {
/// let locks = leasehold::blocking::connect("memory:")?; // any store: one line to swap
/// let guard = locks.lock("nightly-report").wait(Duration::from_secs(5)).acquire()?; // renewed in the background
/// guard.while_held(|lease| lease.check() /* the work, which asks between its steps */)??;
/// guard.release() // Ok: it was held until now
/// # }
/// ```
///
/// A thread that computes cannot be stopped: it asks the [`Validity`] that `while_held` gives it. A
/// wait ends at its limit, or by another thread. [`lock_core::blocking`] says the rest, and what
/// happens inside an async runtime.
#[cfg(feature = "blocking")]
pub mod blocking {
    pub use lock_core::blocking::*;

    /// Connects to the store at this URL, waiting on this thread. To set more than the URL, or to
    /// require more of the store, write `leasehold::connect(url).for_correctness().blocking()`.
    ///
    /// # Errors
    ///
    /// As [`Connect::blocking`](crate::Connect::blocking).
    pub fn connect(url: impl AsRef<str>) -> crate::Result<Locks> {
        crate::connect(url).blocking()
    }
}

/// The store in Consul.
#[cfg(feature = "consul")]
pub mod consul {
    pub use lock_consul::*;
}

/// The store in etcd.
#[cfg(feature = "etcd")]
pub mod etcd {
    pub use lock_etcd::*;
}

/// A fence for HTTP services, as a `tower` layer, and a request header for their clients.
#[cfg(feature = "http")]
pub mod http {
    pub use lock_fence::http::*;
}

/// The store in MySQL and MariaDB.
#[cfg(feature = "mysql")]
pub mod mysql {
    pub use lock_mysql::*;
}

/// A fence for object stores: S3, Google Cloud Storage, Azure and the like.
#[cfg(feature = "object-store")]
pub mod object_store {
    pub use lock_fence::object_store::*;
}

/// The store in PostgreSQL.
#[cfg(feature = "postgres")]
pub mod postgres {
    pub use lock_postgres::*;
}

/// The store in Redis.
#[cfg(feature = "redis")]
pub mod redis {
    pub use lock_redis::*;
}

/// The store in one SQLite file.
#[cfg(feature = "sqlite")]
pub mod sqlite {
    pub use lock_sqlite::*;
}

/// For the tests of your own code: a store that gives guards with fencing tokens, and loses locks, is
/// slow or fails when a test says so. The page `docs/guides/testing.md` shows how.
#[cfg(feature = "test-util")]
pub mod testing {
    pub use lock_core::testing::*;
}

/// The store in ZooKeeper.
#[cfg(feature = "zk")]
pub mod zk {
    pub use lock_zk::*;
}

/// The examples of the README are run as tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}
