//! [`RedisStore`]: the contract. Its steps stand in the modules that are named for them.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use lock_core::runtime::PerRuntime;
use lock_core::{
    Attempt, BreakMode, Claim, Contention, Converter, Eviction, Fact, Finding, Guarantees, HandOver, HeldBy, LockName,
    LockStore, Publisher, Realm, ReleaseOutcome, RenewalBatch, Result, RunStore, Space, TokenRaiser, WaitStyle,
    async_trait,
};

use crate::claim_state::ClaimState;
use crate::config::RedisConfig;
use crate::connections::Connections;
use crate::keys::Keys;
use crate::sentinel_watch::SentinelWatch;
use crate::tokens::Tokens;
use crate::value::InfoSuffixCache;

/// The Redis store.
///
/// Each runtime uses one connection per server for lock operations and release notifications, and reconnects
/// as needed. Renewals use a separate connection in the background. With `wait`, each of these has a second
/// connection for replica acknowledgements. One more connection to each sentinel listens for a new master.
/// The number of calls in flight per runtime and server is bounded.
///
/// # Cancel safety
///
/// The server may still execute a call whose future was dropped. If the outcome of a request is unknown,
/// [`release`](LockStore::release) leaves a tombstone that rejects the request should it arrive late.
pub struct RedisStore {
    pub(crate) config: RedisConfig,
    pub(crate) keys: Keys,
    pub(crate) tokens: Arc<Tokens>,
    pub(crate) connections: Arc<PerRuntime<Connections>>,
    pub(crate) guarantees: Guarantees,
    pub(crate) facts: Vec<Fact>,
    pub(crate) sentinel_watch: SentinelWatch,
    pub(crate) info_suffixes: InfoSuffixCache,
    /// A warning was given of a lock with a token that its counter cannot have given.
    pub(crate) has_warned_of_token: AtomicBool,
    /// The background runtime, which renews, connects or is connected.
    pub(crate) is_background_warm: AtomicBool,
}

/// Pause before a waiter asks again that cannot be notified.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl RedisStore {
    /// The connections of the current runtime.
    pub(crate) fn connections(&self) -> Result<Arc<Connections>> {
        self.connections.get()
    }

    /// True if the messages of the server come to this store.
    pub(crate) fn notifies(&self) -> bool {
        self.guarantees.waiting == WaitStyle::Notified
    }
}

#[async_trait]
impl LockStore for RedisStore {
    fn guarantees(&self) -> Guarantees {
        self.guarantees
    }

    fn facts(&self) -> Vec<Fact> {
        self.facts.clone()
    }

    fn realm(&self) -> Realm {
        self.tokens.realm()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        let mut attempt = self.request_lock(claim).await?;
        if let Attempt::Held(held) = &mut attempt
            && !self.notifies()
        {
            held.retry_after = held.retry_after.min(POLL_INTERVAL);
        }
        Ok(attempt)
    }

    async fn wait(&self, claim: &Claim, held: &Contention) -> Result<()> {
        if !self.notifies() {
            return std::future::pending().await;
        }
        let key = self.keys.of_claim(claim);
        let node = self.connections()?.router.node(self.keys.slot(&key)).await?;
        let (channel, was_subscribed) = node.subscribe(&key).await?;
        ClaimState::keep_channel(claim, &channel);
        // A new subscription returns at once: a release may have come between the request and it.
        if was_subscribed {
            channel.changed_since(held.version).await;
        }
        Ok(())
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        self.renew_batch(batch).await
    }

    async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        self.release_claim(claim, linger, claim.is_in_doubt()).await
    }

    fn token_raiser(&self) -> Option<&dyn TokenRaiser> {
        Some(self)
    }

    fn converter(&self) -> Option<&dyn Converter> {
        Some(self)
    }

    fn publisher(&self) -> Option<&dyn Publisher> {
        Some(self)
    }

    fn run_store(&self) -> Option<&dyn RunStore> {
        Some(self)
    }

    fn hand_over(&self) -> Option<&dyn HandOver> {
        Some(self)
    }

    async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        self.inspect_name(space, name).await
    }

    async fn waiters(&self, _name: &LockName, _space: Space) -> Result<Vec<HeldBy>> {
        Ok(Vec::new())
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        self.list_after(space, after, limit).await
    }

    fn bounds_scans(&self) -> bool {
        true
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        self.evict(name, seen, how).await
    }

    async fn new_realm(&self) -> Result<Realm> {
        self.begin_realm().await
    }

    async fn diagnose(&self) -> Result<Vec<Finding>> {
        self.findings().await
    }
}

impl fmt::Debug for RedisStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisStore").field("config", &self.config).field("realm", &self.realm()).finish_non_exhaustive()
    }
}
