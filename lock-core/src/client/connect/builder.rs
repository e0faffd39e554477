//! [`Connect`]: from a URL to [`Locks`].

use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::request::{ConnectRequest, OldStore};
use crate::client::locks::settings::{Settings, settings_methods};
use crate::client::locks::{FencedGuard, Guard, LockGuard, Locks};
use crate::contract::LockStore;
use crate::open::credentials::CredentialsProvider;
use crate::open::registry::Registry;
use crate::open::url::StoreUrl;
use crate::support::runtime;
use crate::types::{Error, Guarantees, Result};

/// A builder for a store connection. Configure it, then `.await` it.
///
/// ```
/// # mod leasehold {
/// #     pub use lock_core::*;
/// #     pub fn connect(url: &str) -> Connect { Registry::new().with(MemoryDriver).connect(url) }
/// # }
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
/// let locks = leasehold::connect("memory:").holder_info("nightly").await?;
/// let refused = leasehold::connect("memory:").for_correctness().await.unwrap_err();
/// assert_eq!(refused.kind(), leasehold::ErrorKind::TooWeak);
/// # Ok(()) }
/// ```
///
/// # Errors
///
/// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) for an invalid URL or a store that does not exist;
/// [`TooWeak`](crate::ErrorKind::TooWeak) if the store lacks a required guarantee;
/// [`Unavailable`](crate::ErrorKind::Unavailable), [`TimedOut`](crate::ErrorKind::TimedOut) or
/// [`Denied`](crate::ErrorKind::Denied) from the store.
///
/// # Cancel safety
///
/// A store that is not yet open is left unchanged.
#[must_use = "this does not connect until it is awaited"]
pub struct Connect<G: Guard = LockGuard> {
    registry: Registry,
    url: Result<StoreUrl>,
    old_store: Option<OldStore>,
    settings: Settings,
    least: Vec<Guarantees>,
    existing: bool,
    is_command: bool,
    may_defer: bool,
    guard: PhantomData<fn() -> G>,
}

impl Connect {
    pub(crate) fn new(registry: Registry, url: Result<StoreUrl>) -> Connect {
        let settings = Settings::default();
        let least = Vec::new();
        Connect {
            registry,
            url,
            old_store: None,
            settings,
            least,
            existing: false,
            is_command: false,
            may_defer: false,
            guard: PhantomData,
        }
    }

    /// Makes the guards carry fencing tokens, and rejects a store that cannot keep them in order. Use it
    /// when two concurrent holders would be a bug.
    pub fn for_correctness(self) -> Connect<FencedGuard> {
        let Connect { registry, mut url, old_store, settings, least, existing, is_command, may_defer, .. } = self;
        if may_defer {
            url = Err(deferred_correctness());
        }
        Connect { registry, url, old_store, settings, least, existing, is_command, may_defer, guard: PhantomData }
    }

    /// Returns a handle even if the store is unavailable, so that a service can start during an outage.
    ///
    /// The usual attempt is made first, and only a [retryable](Error::is_retryable) failure is deferred. The handle then
    /// connects in the background, or at its next call, with a second between two attempts. Until then, calls fail or
    /// wait as in any outage, and [`Locks::guarantees`] promises nothing. A call that does not wait gives an attempt one
    /// second, so it can still fail just after a distant store has returned.
    ///
    /// If the store turns out to refuse the login, or to lack a [required](Connect::require) guarantee, each call fails
    /// with that error. A call that waits first retries a refused login for 30 seconds, because a server that is
    /// starting may not know its users yet.
    ///
    /// A mistyped host looks like an outage. It shows only in the log, and in the errors of calls.
    ///
    /// ```
    /// # mod leasehold {
    /// #     pub use lock_core::*;
    /// #     pub fn connect(url: &str) -> Connect { Registry::new().connect(url) }
    /// # }
    /// async fn open_cache_locks() -> leasehold::Result<leasehold::Locks> {
    ///     leasehold::connect("redis://10.0.0.1").defer_if_unavailable().await
    /// }
    /// ```
    ///
    /// Together with [`for_correctness`](Connect::for_correctness), which must see the server, connecting fails with
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig).
    pub fn defer_if_unavailable(mut self) -> Self {
        self.may_defer = true;
        self
    }
}

/// The error for a handle that is meant both for correctness and to start without its store.
pub(super) fn deferred_correctness() -> Error {
    Error::invalid_config(
        "locks for correctness must see their server when they connect; remove defer_if_unavailable, or the \
         profile's defer-if-unavailable",
    )
}

impl<G: Guard> Connect<G> {
    /// Rejects a store that lacks any of these guarantees.
    pub fn require(mut self, least: Guarantees) -> Self {
        self.least.push(least);
        self
    }

    /// Gets credentials from this provider for each new connection, instead of from the URL. Use it for
    /// rotating passwords and cloud tokens.
    pub fn credentials(mut self, provider: CredentialsProvider) -> Self {
        self.url = self.url.map(|url| url.with_credentials(provider));
        self
    }

    /// Fails if the store does not exist, instead of creating it. Use it in read-only tools, where a
    /// mistyped file path would otherwise show all locks as free.
    pub fn existing(mut self) -> Self {
        self.existing = true;
        self
    }

    /// Connects for the `leasehold` command, which reads `LEASEHOLD_MOVE_FROM` itself.
    #[doc(hidden)]
    pub fn for_command(mut self) -> Self {
        self.is_command = true;
        self.registry.is_for_command = true;
        self
    }

    /// Stores no process ID with the leases, for `leasehold acquire`, which exits while they are held.
    #[doc(hidden)]
    pub fn without_pid(mut self) -> Self {
        self.settings.omits_pid = true;
        self
    }

    /// Also holds every lock in the store at `old_url`, so that a running fleet can change its store. Deploy the old
    /// URL alone, then the new URL with this option, then the new URL alone, and finish each deployment before the next.
    ///
    /// The old store is acquired first. A lease is valid while it is valid in both, and the guarantees are those that
    /// both have. Tokens are the old store's, and [carry the new store's](crate::FencingToken::in_new_store).
    /// A process merges the run records of the names that it uses. Call [`carry_over`](Locks::carry_over) for the rest
    /// before the last deployment. `docs/guides/changing-stores.md` in the `leasehold` package has the whole procedure.
    ///
    /// Connecting fails with [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if both stores have the same realm,
    /// if a quorum on one side has a member that the other side also uses, or if the old store has never been used. Such
    /// a store is probably mistyped, and would exclude nobody.
    pub fn move_from(mut self, old_url: impl AsRef<str>) -> Self {
        self.old_store = Some(OldStore::new(old_url.as_ref().parse()));
        self
    }

    /// Like [`move_from`](Connect::move_from), for a URL that is already parsed or has a
    /// [credentials provider](StoreUrl::with_credentials).
    pub fn move_from_url(mut self, old_url: StoreUrl) -> Self {
        self.old_store = Some(OldStore::new(Ok(old_url)));
        self
    }

    settings_methods!();

    /// Opens the store, and returns it with the settings for its handle.
    pub(crate) fn open_store(self) -> BoxFuture<'static, Result<(Arc<dyn LockStore>, Settings)>> {
        self.into_request().open()
    }

    fn into_request(self) -> ConnectRequest {
        let Connect { registry, url, old_store, settings, mut least, existing, is_command, .. } = self;
        least.insert(0, G::LEAST);
        ConnectRequest { registry, url, old_store, settings, least, existing, is_command }
    }
}

impl Registry {
    /// Returns a future that connects to the store at this URL.
    pub fn connect(&self, url: impl AsRef<str>) -> Connect {
        Connect::new(self.clone(), url.as_ref().parse())
    }

    /// Like [`connect`](Registry::connect), for a URL that is already parsed or was built from parts.
    pub fn connect_url(&self, url: StoreUrl) -> Connect {
        Connect::new(self.clone(), Ok(url))
    }
}

impl<G: Guard> IntoFuture for Connect<G> {
    type Output = Result<Locks<G>>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(runtime::on_any_runtime(async move {
            // The command has `--wait` instead, and needs the store's guarantees from the start.
            if self.may_defer && !self.is_command {
                let (slot, settings) = self.into_request().open_or_defer().await?;
                return Ok(Locks::of_slot(slot, settings));
            }
            let (store, settings) = self.open_store().await?;
            Ok(Locks::of(store, settings))
        }))
    }
}

impl<G: Guard> fmt::Debug for Connect<G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connect").field("url", &self.url).field("least", &self.least).finish_non_exhaustive()
    }
}
