//! [`Connect`]: from a URL to [`Locks`].

use std::fmt;
use std::future::{Future, IntoFuture};
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use super::credentials::CredentialsProvider;
use super::login::timeout_except_login;
use super::move_side::MoveSide;
use super::registry::Registry;
use super::url::StoreUrl;
use crate::contract::LockStore;
use crate::engine::check_call_timeout;
use crate::internal::FirstConnection;
use crate::locks::settings::{Alternatives, Settings, settings_methods};
use crate::locks::{FencedGuard, Guard, LockGuard, Locks, settings};
use crate::moving::Moving;
use crate::runtime;
use crate::types::{Effect, Error, ErrorKind, Guarantees, Result};

/// A builder for a store connection. Configure it, then `.await` it.
///
/// ```
/// # use lock_core as leasehold;
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
/// let registry = leasehold::Registry::new().with(leasehold::MemoryDriver);
/// let locks = registry.connect("memory:").holder_info("nightly").await?;
/// let refused = registry.connect("memory:").for_correctness().await.unwrap_err();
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
    old_url: Option<Result<StoreUrl>>,
    settings: Settings,
    least: Vec<Guarantees>,
    existing: bool,
    guard: PhantomData<fn() -> G>,
}

impl Connect {
    pub(crate) fn new(registry: Registry, url: Result<StoreUrl>) -> Connect {
        let (settings, least) = (Settings::default(), Vec::new());
        Connect { registry, url, old_url: None, settings, least, existing: false, guard: PhantomData }
    }

    /// Makes the guards carry fencing tokens, and rejects a store that cannot keep them in order. Use it
    /// when two concurrent holders would be a bug.
    pub fn for_correctness(self) -> Connect<FencedGuard> {
        let Connect { registry, url, old_url, settings, least, existing, .. } = self;
        Connect { registry, url, old_url, settings, least, existing, guard: PhantomData }
    }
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

    /// Also holds every lock in the store at `old_url`, so that a running fleet can change its store. Deploy the old
    /// URL alone, then the new URL with this option, then the new URL alone, and finish each deployment before the next.
    ///
    /// The old store is acquired first. A lease is valid while it is valid in both, and the guarantees are those that
    /// both have. Tokens are the old store's, and [carry the new store's](crate::FencingToken::in_new_store).
    /// A process merges the run records of the names that it uses. Call [`carry_over`](Locks::carry_over) for the rest
    /// before the last deployment. The manual's guide to changing stores has the whole procedure.
    ///
    /// Connecting fails with [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if both stores have the same realm,
    /// or if a quorum on one side has a member that the other side also uses.
    pub fn move_from(mut self, old_url: impl AsRef<str>) -> Self {
        self.old_url = Some(old_url.as_ref().parse());
        self
    }

    /// Like [`move_from`](Connect::move_from), for a URL that is already parsed or has a
    /// [credentials provider](StoreUrl::with_credentials).
    pub fn move_from_url(mut self, old_url: StoreUrl) -> Self {
        self.old_url = Some(Ok(old_url));
        self
    }

    settings_methods!();

    async fn connect(self) -> Result<Locks<G>> {
        let (store, settings) = self.open_store().await?;
        Ok(Locks::of(store, settings))
    }

    /// Opens the store, and returns it with the settings for its handle.
    pub(crate) async fn open_store(mut self) -> Result<(Arc<dyn LockStore>, Settings)> {
        runtime::background()?;
        let (url, old_url) = (self.url.clone()?, self.old_url.clone().transpose()?);
        let needed = default_call_timeout(&url).max(old_url.as_ref().map(default_call_timeout).unwrap_or_default());
        let is_limit_explicit = self.settings.call_timeout.is_some();
        let limit = *self.settings.call_timeout.get_or_insert(needed);
        let open_limit = |url: &StoreUrl| {
            if is_limit_explicit || url.value("connect_timeout").is_some() {
                return limit;
            }
            limit.saturating_add(FirstConnection::TIMEOUT)
        };
        check_call_timeout(limit)?;
        let store = match old_url {
            None => self.open(&url, open_limit(&url), None).await?,
            Some(old_url) => {
                let [old_side, new_side] = MoveSide::pair();
                let new = self.open(&url, open_limit(&url), Some(new_side)).await?;
                let old = self.open(&old_url, open_limit(&old_url), Some(old_side.clone())).await;
                old_side.check()?;
                Arc::new(Moving::new(old?, new, self.settings.clock.clone(), limit, !self.existing))
            }
        };
        let Connect { registry, mut settings, .. } = self;
        settings.alternatives = Some(Alternatives(Arc::new(move |least| registry.suitable_stores(least))));
        Ok((store, settings))
    }

    async fn open(&self, url: &StoreUrl, limit: Duration, side: Option<MoveSide>) -> Result<Arc<dyn LockStore>> {
        let mut registry = self.registry.clone();
        registry.move_side = side;
        let opening = async {
            if self.existing {
                registry.open_existing(url, &self.settings.clock).await
            } else {
                registry.open(url, &self.settings.clock).await
            }
        };
        let late = || Err(Error::no_answer(url, limit, Effect::None));
        let store = timeout_except_login(limit, opening).await.unwrap_or_else(late);
        let store = store.map_err(|error| add_timeout_hint(error, url.scheme()))?;
        for least in std::iter::once(&G::LEAST).chain(&self.least) {
            self.registry.require(url.scheme(), &*store, least)?;
        }
        Ok(store)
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

/// Adds a hint to a connection timeout. Usually the server is of another kind, or it and the URL disagree about TLS.
fn add_timeout_hint(error: Error, scheme: &str) -> Error {
    match error.kind() {
        ErrorKind::TimedOut if runtime::is_clock_of_test() => {
            let text = format!("{error}; tokio's clock is paused, which works only with in-memory stores");
            Error::refused(ErrorKind::TimedOut, text)
        }
        // The URLs of these stores have no host and port.
        ErrorKind::TimedOut if !["az", "kubernetes", "quorum", "s3", "sqlite"].contains(&scheme) => {
            let text = format!("{error}; check that a {scheme}: server is listening at this host and port");
            Error::refused(ErrorKind::TimedOut, text)
        }
        _ => error,
    }
}

/// Default call timeout for this URL. It is not shorter than the sum of the timeouts in the URL,
/// which would otherwise have no effect.
fn default_call_timeout(url: &StoreUrl) -> Duration {
    const TIMEOUTS: [&str; 5] =
        ["connect_timeout", "response_timeout", "wait_timeout", "busy_timeout", "member_timeout"];
    // PostgreSQL's own `connect_timeout` is a number of seconds. Stores that require a unit refuse a plain number when
    // they are opened.
    let seconds = |key: &str| url.number(key).ok().flatten().map(Duration::from_secs);
    let asked = |key: &&str| url.duration(key).ok().flatten().or_else(|| seconds(key));
    let asked = TIMEOUTS.iter().filter_map(asked).fold(Duration::ZERO, Duration::saturating_add);
    asked.max(settings::DEFAULT_CALL_TIMEOUT)
}

impl<G: Guard> IntoFuture for Connect<G> {
    type Output = Result<Locks<G>>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(runtime::on_any_runtime(self.connect()))
    }
}

impl<G: Guard> fmt::Debug for Connect<G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connect").field("url", &self.url).field("least", &self.least).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_timeouts_raise_the_call_timeout() {
        for (url, seconds) in [
            ("redis://h", 5),
            ("redis://h?connect_timeout=1s", 5),
            ("redis://h?connect_timeout=20s&response_timeout=10s", 30),
            ("etcd://h?response_timeout=7s", 7),
            ("postgres://h?connect_timeout=10", 10),
            ("sqlite:locks.db?busy_timeout=20s", 20),
            ("redlock://a,b,c?member_timeout=8s", 8),
        ] {
            let url = url.parse().expect("a URL");
            assert_eq!(default_call_timeout(&url), Duration::from_secs(seconds), "{url}");
        }
    }
}
