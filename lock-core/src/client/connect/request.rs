//! [`ConnectRequest`]: the part of connecting that does not depend on the type of guard.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use crate::client::engine::{OpenStore, StoreSlot, check_call_timeout};
use crate::client::locks::settings::{self, Alternatives, Settings};
use crate::client::moving::Moving;
use crate::contract::LockStore;
use crate::open::login::timeout_except_login;
use crate::open::move_side::MoveSide;
use crate::open::old_store::{describe_unused, is_unused, open_used};
use crate::open::registry::Registry;
use crate::open::timeout_hint::TimeoutHint;
use crate::open::url::{StoreUrl, StoreUrlExt as _};
use crate::support::input::likely_mistake::warn_of_other_locks;
use crate::support::retry::FirstConnection;
use crate::support::runtime;
use crate::types::cause::Cause;
use crate::types::{Effect, Error, ErrorExt as _, ErrorKind, Guarantees, Result};

/// What a [`Connect`](crate::Connect) has collected.
#[derive(Clone)]
pub(super) struct ConnectRequest {
    pub(super) registry: Registry,
    pub(super) url: Result<StoreUrl>,
    pub(super) old_store: Option<OldStore>,
    pub(super) settings: Settings,
    /// The guarantees that each store must have.
    pub(super) least: Vec<Guarantees>,
    pub(super) existing: bool,
    pub(super) is_command: bool,
}

/// The store that a fleet moves from.
#[derive(Clone)]
pub(super) struct OldStore {
    url: Result<StoreUrl>,
    /// A pointer, so that a program links [`Moving`] only if it can name an old store.
    combine: Combine,
}

type Combine = fn(Arc<dyn LockStore>, Arc<dyn LockStore>, &mut Settings, bool) -> Arc<dyn LockStore>;

impl OldStore {
    pub(super) fn new(url: Result<StoreUrl>) -> OldStore {
        OldStore { url, combine: Moving::combine }
    }
}

impl ConnectRequest {
    /// Opens the store, and returns it with the settings for its handle. The future is boxed, so that it is compiled
    /// here and not again in each program that connects.
    pub(super) fn open(mut self) -> BoxFuture<'static, Result<(Arc<dyn LockStore>, Settings)>> {
        Box::pin(async move {
            self.warn_of_ignored_move();
            let store = self.open_store().await?;
            Ok((store, self.into_settings()))
        })
    }

    /// Like [`open`](ConnectRequest::open), but leaves a store that is unavailable to later attempts.
    pub(super) fn open_or_defer(mut self) -> BoxFuture<'static, Result<(StoreSlot, Settings)>> {
        Box::pin(async move {
            self.warn_of_ignored_move();
            // Copied first, because an attempt uses up the old store and fills in the call timeout.
            let unused = self.clone();
            let slot = match self.open_store().await {
                Ok(store) => StoreSlot::Open(OpenStore { store, moving: self.settings.moving.take() }),
                Err(error) if error.is_retryable() => {
                    // Without this thread, no later attempt could run.
                    runtime::background()?;
                    let kind = unused.store_kind()?;
                    StoreSlot::deferred(kind, error, Box::new(move || unused.clone().open_again()))
                }
                Err(error) => return Err(error),
            };
            Ok((slot, self.into_settings()))
        })
    }

    fn open_again(mut self) -> BoxFuture<'static, Result<OpenStore>> {
        Box::pin(async move {
            let store = self.open_store().await?;
            Ok(OpenStore { store, moving: self.settings.moving })
        })
    }

    /// The kind that the store's realm will name, and that labels its metrics. A move has the old store's realm.
    fn store_kind(&self) -> Result<&'static str> {
        let url = self.old_store.as_ref().map_or(&self.url, |old_store| &old_store.url);
        self.registry.realm_kind(url.as_ref().map_err(Error::clone)?)
    }

    fn into_settings(self) -> Settings {
        let ConnectRequest { registry, mut settings, .. } = self;
        settings.alternatives = Some(Alternatives(Arc::new(move |least| registry.suitable_stores(least))));
        settings
    }

    /// Warns a program whose environment names an old store, which only the command reads.
    fn warn_of_ignored_move(&self) {
        let Ok(url) = &self.url else { return };
        if self.is_command || self.old_store.is_some() {
            return;
        }
        let old = std::env::var("LEASEHOLD_MOVE_FROM").unwrap_or_default();
        if old.is_empty() || url.scheme() == "memory" || old.parse().is_ok_and(|old| url.is_same_store(&old)) {
            return;
        }
        warn_of_other_locks(format_args!(
            "only the leasehold command reads LEASEHOLD_MOVE_FROM, so locks in {url} do not exclude the old store's; \
             call move_from, or set move-from in the profile"
        ));
    }

    async fn open_store(&mut self) -> Result<Arc<dyn LockStore>> {
        runtime::background()?;
        let url = self.url.clone()?;
        let mut needed = default_call_timeout(&url);
        if let Some(old_store) = &self.old_store {
            let old_url = old_store.url.as_ref().map_err(Error::clone)?;
            needed = needed.max(default_call_timeout(old_url));
        }
        let is_limit_explicit = self.settings.call_timeout.is_some();
        let limit = *self.settings.call_timeout.get_or_insert(needed);
        let open_limit = |url: &StoreUrl| {
            if is_limit_explicit {
                return limit;
            }
            match timeout_in(url, "connect_timeout") {
                // The store's own timeout comes first, because its error says which step got no answer.
                Some(timeout) => limit.max(timeout.saturating_add(Duration::from_secs(1))),
                None => limit.saturating_add(FirstConnection::TIMEOUT),
            }
        };
        check_call_timeout(limit)?;
        let Some(old_store) = self.old_store.take() else {
            return self.open_url(&url, open_limit(&url), None).await;
        };
        let old_url = old_store.url?;
        let [old_side, new_side] = MoveSide::pair();
        let new = self.open_url(&url, open_limit(&url), Some(new_side)).await?;
        let old = self.open_old(&old_url, open_limit(&old_url), &old_side).await;
        // Before the old store's error, which may only be a consequence.
        old_side.check()?;
        let copies_on_read = !self.existing;
        Ok((old_store.combine)(old?, new, &mut self.settings, copies_on_read))
    }

    async fn open_old(&self, url: &StoreUrl, limit: Duration, side: &MoveSide) -> Result<Arc<dyn LockStore>> {
        let mut registry = self.registry.clone();
        registry.move_side = Some(side.clone());
        let opening = open_used(&registry, url, &self.settings.clock, self.existing);
        match self.finish_opening(url, limit, Box::pin(opening)).await {
            Err(error) if is_unused(&error) => Err(Error::invalid_config(describe_unused(&self.registry, url))),
            opened => opened,
        }
    }

    async fn open_url(&self, url: &StoreUrl, limit: Duration, side: Option<MoveSide>) -> Result<Arc<dyn LockStore>> {
        let mut registry = self.registry.clone();
        registry.move_side = side;
        let opening = registry.open_any(url, &self.settings.clock, self.existing);
        self.finish_opening(url, limit, Box::pin(opening)).await
    }

    /// Applies the time limit, and checks the store's guarantees.
    async fn finish_opening(
        &self,
        url: &StoreUrl,
        limit: Duration,
        opening: BoxFuture<'_, Result<Arc<dyn LockStore>>>,
    ) -> Result<Arc<dyn LockStore>> {
        // With several hosts and a `connect_timeout`, this limit can expire before the last attempt has explained its
        // failure. A paused pooler is then reported as an unreachable server.
        let late = || Err(Error::no_answer(url, limit, Effect::None));
        let (opened, store_hint) = TimeoutHint::collect(timeout_except_login(limit, opening)).await;
        let opened = opened.unwrap_or_else(late);
        let store = opened.map_err(|error| add_timeout_hint(error, &self.registry, url, store_hint))?;
        for least in &self.least {
            self.registry.require(url.scheme(), &*store, least)?;
        }
        Ok(store)
    }
}

/// Adds a hint to a connection timeout. A server that has never answered is usually of another kind, or it and the URL
/// disagree about TLS.
fn add_timeout_hint(error: Error, registry: &Registry, url: &StoreUrl, store_hint: Option<String>) -> Error {
    if error.kind() != ErrorKind::TimedOut {
        return error;
    }
    if runtime::is_clock_of_test() {
        return error.reworded(format!("{error}; tokio's clock is paused, which works only with in-memory stores"));
    }
    if error.has_cause(Cause::SilentAfterLogin) {
        // The address is right, and the store has given the remedy.
        return error;
    }
    if store_hint.is_some() {
        return error.with_timeout_hint(store_hint);
    }
    if !registry.hints(url).has_host_and_port {
        return error;
    }
    error.reworded(format!("{error}; check that a {}: server is listening at this host and port", url.scheme()))
}

/// Default call timeout for this URL. It is not shorter than the sum of the timeouts in the URL,
/// which would otherwise have no effect.
fn default_call_timeout(url: &StoreUrl) -> Duration {
    const TIMEOUTS: [&str; 5] =
        ["connect_timeout", "response_timeout", "wait_timeout", "busy_timeout", "member_timeout"];
    let asked = TIMEOUTS.iter().filter_map(|key| timeout_in(url, key)).fold(Duration::ZERO, Duration::saturating_add);
    asked.max(settings::DEFAULT_CALL_TIMEOUT)
}

fn timeout_in(url: &StoreUrl, key: &str) -> Option<Duration> {
    // PostgreSQL's own `connect_timeout` is a number of seconds. Stores that require a unit refuse a plain number when
    // they are opened.
    let seconds = || url.number(key).ok().flatten().map(Duration::from_secs);
    url.duration(key).ok().flatten().or_else(seconds)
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
