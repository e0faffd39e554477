//! [`LockStore`]: the contract for stores.

use std::fmt::Debug;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use super::answer::{Attempt, BreakMode, Contention, Eviction, Lease, ReleaseOutcome};
use super::claim::Claim;
use super::finding::Finding;
use super::hand_over::HandOver;
use super::renewal_batch::RenewalBatch;
use super::token_raiser::TokenRaiser;
use crate::words::{Guarantees, HeldBy, LockName, Realm, Result, Share, Space};

/// The trait that a store implements. Each method is a single operation.
///
/// The core does the rest for every store: timestamps, call timeouts, waiting, retries, withdrawal,
/// completing cancelled calls, and checking the waiter's session after each wait. A store has no renewal,
/// retry or wait loop, and trusts only its server's clock.
///
/// Every check-and-act must be **atomic on the server** (a script, transaction or conditional statement) and
/// conditional on the holder. A store must not panic. If no response arrives, the error must report
/// [`Effect::Unknown`](crate::Effect::Unknown).
///
/// Methods for optional capabilities have defaults that report the capability as absent, so a store
/// that wraps another one must forward those too. The conformance suite (the crate
/// `lock-conformance`) tests an implementation.
#[async_trait]
pub trait LockStore: Debug + Send + Sync + 'static {
    /// The guarantees of this store as configured. It must not claim more than the suite can prove.
    fn guarantees(&self) -> Guarantees;

    /// The realm of its tokens.
    fn realm(&self) -> Realm;

    /// Requests the lock, or the [share](Claim::share) of it that the claim asks for: granted if and
    /// only if the holders of the name, this one counted, are no more than the smallest of their
    /// [limits](Share::limit). For a lock that means: if nobody else holds it. The core never asks
    /// for a share that the store does not [offer](Guarantees::offers).
    ///
    /// It is idempotent by holder: a retry gives the same lease with the same
    /// token and a full TTL, and never blocks itself. A claim stays on the session that carries it
    /// for as long as that session is valid, since the holder's belief rests on it. If the lock is
    /// held, the claim enters the store's queue if and only if [`claim.queues()`](Claim::queues)
    /// and the store has a queue; otherwise nothing is written.
    ///
    /// # Errors
    ///
    /// Unavailable, timed out, denied, or a protocol error; contention is no error.
    async fn request(&self, claim: &Claim) -> Result<Attempt>;

    /// Waits for a hint that a new request may succeed. It writes nothing, may return early, may be
    /// dropped, and may pend for ever: the core retries after [`Contention::retry_after`] anyway.
    ///
    /// # Errors
    ///
    /// Any; the core then retries after a while.
    async fn wait(&self, claim: &Claim, held: &Contention) -> Result<()>;

    /// Renews leases and sessions that are still held; it never acquires. Each entry is answered as
    /// soon as its answer is known, and one failure must not keep the others from an answer. An
    /// entry without an answer is unknown.
    ///
    /// # Errors
    ///
    /// Any: the reason why entries stay unanswered, for people.
    async fn renew(&self, batch: &RenewalBatch) -> Result<()>;

    /// Gives back the lease of this claim, and its entry in the queue. It changes nothing of
    /// another holder, and must succeed if the lock is not held. Afterwards nobody holds it; for
    /// `linger` nobody gets it either, and [`inspect`](LockStore::inspect) shows it as vacant. The core passes zero to a store that does not offer
    /// [`Linger`](crate::Offer::Linger).
    ///
    /// # Errors
    ///
    /// Unavailable, timed out, denied, or a protocol error.
    async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome>;

    /// Raises the token of a lease, so that the members of a [`Quorum`](crate::Quorum) can agree on
    /// one. `None` for a store whose server chooses the tokens itself, such as revisions.
    fn token_raiser(&self) -> Option<&dyn TokenRaiser>;

    // `token_raiser` has no default: if each defaulted to the other, a store with neither would recurse forever.
    #[doc(hidden)]
    #[deprecated(note = "use `token_raiser`")]
    fn raises(&self) -> Option<&dyn TokenRaiser> {
        self.token_raiser()
    }

    /// Converts a holder's share to another one. `None` for a store that offers neither
    /// [`Downgrade`](crate::Offer::Downgrade) nor [`Upgrade`](crate::Offer::Upgrade).
    fn converter(&self) -> Option<&dyn Converter> {
        None
    }

    /// Publishes values of holders. `None` for a store that does not offer
    /// [`Publish`](crate::Offer::Publish).
    fn publisher(&self) -> Option<&dyn Publisher> {
        None
    }

    /// Gives locks to the next holder in one step. `None` for a store that does so by a release and a
    /// request, which is right and takes longer, or has a queue of its own.
    fn hand_over(&self) -> Option<&dyn HandOver> {
        None
    }

    /// The holders of this name; empty if it is free. A name that is blocked although nobody holds
    /// it has one that is [vacant](HeldBy::vacant). The core asks for the space of permits only
    /// where they are [offered](crate::Offer::Permits), here and in [`list`](LockStore::list).
    ///
    /// # Errors
    ///
    /// As for [`request`](LockStore::request).
    async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>>;

    /// The claims that wait for this name in the store's queue, first come first, each with the
    /// number of those [ahead](HeldBy::ahead). Empty in a store without a queue, which does not know
    /// them.
    ///
    /// # Errors
    ///
    /// As for [`request`](LockStore::request).
    async fn waiters(&self, _name: &LockName, _space: Space) -> Result<Vec<HeldBy>> {
        Ok(Vec::new())
    }

    /// Up to `limit` held names of this space that come after `after`, in their byte order, with
    /// their holders.
    ///
    /// # Errors
    ///
    /// As for [`request`](LockStore::request).
    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>>;

    /// Ends the lease of the holder that was `seen`, and of no other; `None` if that holder no
    /// longer has it.
    ///
    /// # Errors
    ///
    /// As for [`request`](LockStore::request).
    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>>;

    /// Starts a new realm, after the store's data was restored from a backup.
    ///
    /// # Errors
    ///
    /// Invalid configuration where the server itself decides the realm, which then changes by
    /// itself at a restore.
    async fn new_realm(&self) -> Result<Realm>;

    /// Looks at the server, its settings and its data, as they are now, for an operator: a
    /// [`Finding`] for each fact that the store knows to look at, also if it is as it should be. It
    /// changes no lock.
    ///
    /// A part that does not answer, such as one of several servers, is a finding. The servers are
    /// asked at the same time, since the core limits the whole call.
    ///
    /// # Errors
    ///
    /// As for [`request`](LockStore::request), only if nothing answers at all.
    ///
    /// # Cancel safety
    ///
    /// It leaves at most a session without a lease, which ends by itself.
    async fn diagnose(&self) -> Result<Vec<Finding>> {
        Ok(Vec::new())
    }

    /// Closes what the store has open, since no further calls are expected: a file is closed, so
    /// that it is complete by itself. [`Locks::close`](crate::Locks::close) calls it last. It ends
    /// no lease, and forbids nothing: others may share this store, and a later call opens again
    /// what it needs.
    async fn close(&self) {}

    /// [`request`](LockStore::request) as a call that owns its data: the core makes this one, since a
    /// request outlives a caller that is dropped. A store that answers from memory saves an
    /// allocation with a method of its own.
    fn request_owned(self: Arc<Self>, claim: Claim) -> StoreCall<Attempt> {
        Box::pin(async move { self.request(&claim).await })
    }

    /// [`release`](LockStore::release) as a call that owns its data, as
    /// [`request_owned`](LockStore::request_owned).
    fn release_owned(self: Arc<Self>, claim: Claim, linger: Duration) -> StoreCall<ReleaseOutcome> {
        Box::pin(async move { self.release(&claim, linger).await })
    }
}

/// A call to a store that owns its data, so that its caller can be dropped and another task can
/// finish it.
pub type StoreCall<T> = Pin<Box<dyn Future<Output = Result<T>> + Send>>;

/// Converts a holder's share to another one, such as a writer's to a reader's.
#[async_trait]
pub trait Converter: Send + Sync {
    /// Converts the share of this claim's lease to `to`: a writer to a reader, or a reader that is
    /// the only holder to a writer. It is one step on the server, and never
    /// waits. `None` if other holders are in the way, or the claim does not hold the name: nothing
    /// changed.
    ///
    /// A downgrade keeps the token's number and the place in the queue. An upgrade takes a fresh
    /// number, since others had greater ones meanwhile.
    ///
    /// `token` is the number of the token under which the holder has the lease. It is idempotent by
    /// holder and `to`; applied late, after another conversion, it finds another token and changes
    /// nothing.
    ///
    /// # Errors
    ///
    /// As for [`LockStore::request`].
    async fn convert(&self, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>>;
}

/// Publishes values of holders: what a holder shows to everybody, for as long as it holds.
#[async_trait]
pub trait Publisher: Send + Sync {
    /// Replaces the value of this claim's lease, as [`HeldBy::value`] shows it. Returns false if
    /// the claim does not hold the name: nothing changed. It is one step on the server, conditional
    /// on the holder; renewals keep the value.
    ///
    /// # Errors
    ///
    /// As for [`LockStore::request`].
    async fn publish(&self, claim: &Claim, value: &[u8]) -> Result<bool>;

    /// Waits for a hint that a holder or its value may differ from those that were `seen`, as
    /// [`inspect`](LockStore::inspect) gave them ([`kit::has_news`](crate::kit::has_news) compares). It writes nothing,
    /// may return early, may be dropped, and may pend for ever, as [`LockStore::wait`].
    ///
    /// # Errors
    ///
    /// Any; the core then looks again after a while.
    async fn changed(&self, name: &LockName, seen: &[HeldBy]) -> Result<()>;
}
