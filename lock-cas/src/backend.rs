//! [`Backend`]: what a server must provide.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::{Duration, SystemTime};

use lock_core::{Finding, Holder, Result, StoreHints, async_trait};

/// The most tokens that one write issues. See [`Stamp::token_floor`].
pub const MAX_TOKENS_PER_WRITE: u64 = 256;
/// The size that a [`Backend::pruning_page`] should not exceed.
pub const PRUNING_PAGE_RECORDS: usize = 100;

/// Versioned text records with conditional writes.
///
/// A key is a DNS subdomain: at most 253 lowercase letters, digits, `-` and `.`. A record has at most 256 KiB.
///
/// All methods run on leasehold's background runtime, with a timeout. They must not block, and must be safe to call
/// from several threads at once.
///
/// They should not retry, because the store does so according to the error's kind:
///
/// | kind | use it for | retried |
/// |---|---|---|
/// | `Unavailable` | A failed connection, a server error, or throttling; see [`with_retry_after`](crate::with_retry_after) | always |
/// | `Denied`, `InvalidConfig`, `Protocol` | A refusal of access, a missing bucket or route, or an unknown answer | once the store is open |
/// | any other | Anything else | never |
///
/// A call that stays unanswered for a fifth of the timeout is sent again while it is still running.
#[async_trait]
pub trait Backend: Debug + Send + Sync + 'static {
    /// Identifies one state of a record. It may be a hash of the body, because no body is written twice.
    type Version: Clone + Send + Sync + 'static;

    /// Reads a record. The result must reflect every write that has completed.
    ///
    /// A replicated server may fall short of that for a moment after a failover. Exclusion then still holds, because
    /// grants and renewals are conditional writes. But an inspection can be outdated, a try can be refused, and a holder
    /// can be told that it has lost its lease. Document that limit.
    ///
    /// # Errors
    ///
    /// Any failure. A missing record is not an error, but a front end's "not found" is.
    async fn read(&self, key: &str) -> Result<Read<Self::Version>>;

    /// Replaces the record if it still has the version `before`, or creates it if `before` is `None` and it does
    /// not exist. The check and the write must be atomic. Returns `None` if the condition failed.
    ///
    /// # Errors
    ///
    /// Any other failure, with [`Effect::Unknown`](lock_core::Effect::Unknown) if the write may have been
    /// applied or still may be.
    async fn write(
        &self,
        key: &str,
        before: Option<&Self::Version>,
        update: &Update,
    ) -> Result<Option<(Self::Version, Stamp)>>;

    /// Returns the keys of all records, in any order.
    ///
    /// # Errors
    ///
    /// Any failure.
    async fn keys(&self) -> Result<Vec<String>>;

    /// Returns every key with its record, if the server's listing includes the bodies. That saves a read per name. The
    /// default returns `None`, and [`keys`](Backend::keys) is then used.
    ///
    /// # Errors
    ///
    /// Any failure.
    async fn read_all(&self) -> Result<Option<Vec<(String, Read<Self::Version>)>>> {
        Ok(None)
    }

    /// Returns the first page of the listing, or the one at an earlier page's cursor. Each page has its own timeout,
    /// and may be requested again. By default, the whole listing is one page.
    ///
    /// # Errors
    ///
    /// Any failure.
    async fn list_page(&self, _cursor: Option<String>) -> Result<Page<Self::Version>> {
        match self.read_all().await? {
            Some(records) => Ok(Page::of_records(records, None)),
            None => Ok(Page::of_keys(self.keys().await?, None)),
        }
    }

    /// Like [`list_page`](Backend::list_page), which is the default, but for
    /// [automatic pruning](crate::CasConfig::prune_after). A page should have at most [`PRUNING_PAGE_RECORDS`], and take
    /// one or two round trips however many records exist. It may leave out those written within the last `idle`.
    ///
    /// The cursor is stored, so it may come from another process, days later.
    ///
    /// # Errors
    ///
    /// Any failure. Use [`Protocol`](lock_core::ErrorKind::Protocol) for an unusable cursor, which restarts the listing.
    async fn pruning_page(&self, cursor: Option<String>, _idle: Duration) -> Result<Page<Self::Version>> {
        self.list_page(cursor).await
    }

    /// Deletes the record if it still has this version, and returns true if it did. Implement this only if the check
    /// is atomic and [`Stamp::token_floor`] keeps tokens rising. The default deletes nothing.
    ///
    /// # Errors
    ///
    /// Any failure other than a changed or missing record.
    async fn delete(&self, _key: &str, _version: &Self::Version) -> Result<bool> {
        Ok(false)
    }

    /// Waits until the record may have changed since this version. It has no timeout, and is called only if
    /// [`CasConfig::is_notified`](crate::CasConfig::is_notified) is set.
    ///
    /// # Errors
    ///
    /// Any failure. Waiters then poll for ten seconds.
    async fn changed(&self, _key: &str, _version: &Self::Version) -> Result<()> {
        std::future::pending().await
    }

    /// Makes the next call use a new connection, because for some time a call has had no reply, or a write has been
    /// refused although its record is unchanged. Calls in progress must continue, and the old connections should be
    /// kept until a new one has worked.
    ///
    /// Without it, each dead connection in a pool delays a call once.
    fn reset_connections(&self) {}

    /// Returns the store's hints. [`CasStore`](crate::CasStore) adds its own.
    ///
    /// Set [`bounds_diagnosis`](StoreHints::bounds_diagnosis) unless a call can block its thread, which the timeout for
    /// each call cannot end.
    fn hints(&self) -> StoreHints {
        StoreHints::default()
    }

    /// Returns the backend's own findings for `leasehold doctor`.
    async fn diagnose(&self) -> Vec<Finding> {
        Vec::new()
    }
}

/// The result of [`Backend::read`].
#[derive(Clone, Debug)]
pub struct Read<V> {
    /// The record, if it exists.
    pub stored: Option<Stored<V>>,
    /// The server's state at the reply.
    pub stamp: Stamp,
}

/// The keys of a listing, each with its record if the listing includes the bodies.
pub(crate) type ListedRecords<V> = BTreeMap<String, Option<Read<V>>>;

/// The result of [`Backend::list_page`] or [`Backend::pruning_page`].
#[derive(Debug)]
pub struct Page<V> {
    /// The keys, each with its record if the listing includes the bodies. It may be empty although more pages follow, and
    /// may repeat a key of an earlier page.
    pub records: BTreeMap<String, Option<Read<V>>>,
    /// The cursor of the next page, or `None` after the last.
    pub next: Option<String>,
    /// The reply's date, if all pages show the state at the time of the first.
    pub snapshot_date: Option<SystemTime>,
}

impl<V> Page<V> {
    /// Creates a page without bodies.
    pub fn of_keys(keys: Vec<String>, next: Option<String>) -> Page<V> {
        let records = keys.into_iter().map(|key| (key, None)).collect();
        Page { records, next, snapshot_date: None }
    }

    /// Creates a page with bodies.
    pub fn of_records(records: Vec<(String, Read<V>)>, next: Option<String>) -> Page<V> {
        let records = records.into_iter().map(|(key, read)| (key, Some(read))).collect();
        Page { records, next, snapshot_date: None }
    }
}

/// An existing record.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Stored<V> {
    /// Its version.
    pub version: V,
    /// The last [`Update::body`]. It is `None` if another lock client created the record.
    pub body: Option<String>,
    /// A server-assigned identity that a copy of the record would not have. It becomes part of the realm.
    pub id: Option<String>,
    /// True if another lock client has taken the record since the body was written. The leases in the body are
    /// then void.
    pub is_superseded: bool,
    /// The other lock client that holds the record now.
    pub rival: Option<Rival>,
}

impl<V> Stored<V> {
    /// Creates a record that no other lock client uses.
    pub fn new(version: V, body: Option<String>) -> Stored<V> {
        Stored { version, body, id: None, is_superseded: false, rival: None }
    }
}

/// An exclusive lease of another lock client that uses the same records.
#[derive(Clone, Debug)]
pub struct Rival {
    /// Its name, for display.
    pub name: String,
    /// A value that changes with each of its renewals.
    pub beat: u64,
    /// The lease has ended once `beat` has been unchanged for this long.
    pub ttl: Duration,
    /// The latest time at which the lease ends, on the server's clock, if that is known.
    pub ends: Option<SystemTime>,
}

/// What a reply says about the server.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stamp {
    /// The server's clock, read after the call was sent and before its reply, and rounded down to
    /// [`CasConfig::clock_resolution`](crate::CasConfig::clock_resolution).
    ///
    /// Never use the client's clock, or a stored time such as the record's modification time. A lease's end is counted
    /// from this date, so an earlier one admits a second holder.
    ///
    /// Without it, a dead holder's lease ends only for a process that watches it for a whole TTL. Likewise, only a
    /// process that keeps polling gets past a dead waiter.
    pub date: Option<SystemTime>,
    /// New tokens are greater than this, so that they keep rising after a record is deleted. Use a number that the
    /// server increases by at least [`MAX_TOKENS_PER_WRITE`] with each write, or zero if records are never deleted.
    pub token_floor: u64,
}

/// The new contents of a record.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Update {
    /// The text to store.
    pub body: String,
    /// A summary of the body, for a backend that shows it to other lock clients.
    pub occupancy: Occupancy,
}

impl Update {
    /// Creates an update of a name that nobody holds.
    pub fn new(body: String) -> Update {
        Update { body, occupancy: Occupancy::Free }
    }
}

/// Who holds a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Occupancy {
    /// Nobody.
    Free,
    /// Other lock clients must stay out.
    Held {
        /// The first of the holders.
        holder: Holder,
        /// An upper bound on the time until the last lease ends.
        remaining: Duration,
    },
    /// The [`Rival`] still holds it, and its lease must be left as it is.
    Rival,
}
