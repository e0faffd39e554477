//! What a database implements: [`Dialect`] runs statements, [`Leases`] grants and ends leases, and [`Waits`] waits.
//!
//! An operation that is one statement everywhere is an entry of [`CommonStatements`]. An operation has its own method
//! only if the servers need different exchanges: PostgreSQL binds arrays, returns changed rows and notifies, while
//! MySQL does none of these.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use crate::layout::rows::Home;
use lock_core::{
    Claim, Contention, Error, HeldBy, Holder, Lease, LockName, Realm, Renewal, RenewalOutcome, Result, Share,
};

use crate::client::Response;
use crate::client::usage::Usage;
use crate::layout::statements::{CommonStatements, Turn};
use crate::protocol::queue_access::Queue;

/// A connected database with lease tables.
pub trait Dialect: Send + Sync + 'static {
    /// The store's name in messages.
    const NAME: &str;
    /// The number of rows that one step of pruning visits. A step should take milliseconds, because new names wait.
    const PRUNE_ROWS: u64;

    /// SQL with numbered parameters.
    type Statement: Sync;
    /// The value of a parameter. The default stands for an absent one.
    type Value: From<String> + From<Holder> + From<u64> + Default + Send + Sync;
    /// The reply to a statement.
    type Reply: Response;
    /// What the database keeps with each claim, in its [`attachment`](crate::attachment).
    type Attachment: Default + Send + Sync;

    /// Returns the SQL.
    fn statements(&self) -> &CommonStatements<Self::Statement>;

    /// Runs one statement on the primary.
    fn run(
        &self,
        statement: &Self::Statement,
        values: &[Self::Value],
    ) -> impl Future<Output = Result<Self::Reply>> + Send;

    /// Decodes a lease row, including its token.
    fn held_by(&self, reply: &Self::Reply, row: &<Self::Reply as Response>::Row) -> Option<HeldBy>;

    /// Encodes the value for [`LeaseStatements::publish`](crate::LeaseStatements::publish).
    fn published(claim: &Claim, value: &[u8]) -> Self::Value;

    /// Returns the realm that was read last.
    fn realm(&self) -> Realm;

    /// Returns the reason if the shares table, which also has the run records, cannot be used.
    fn shares_error(&self) -> Option<&Error> {
        None
    }

    /// Returns false if this user could not write run records when that was last checked.
    fn may_write_runs(&self) -> bool {
        true
    }

    /// Checks again that this user may write run records.
    fn check_run_access(&self) -> impl Future<Output = Result<()>> + Send {
        async { Ok(()) }
    }

    /// Returns the access to the queue table.
    fn queue(&self) -> &Queue<Self::Statement>;

    /// Returns the handle that keeps the store's connection open.
    fn usage(&self) -> &Usage;

    /// Implements [`LockStore::close`](lock_core::LockStore::close).
    fn close(&self) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }
}

/// The operations that grant and end leases.
pub trait Leases: Dialect {
    /// Returns the maximum number of consecutive calls of [`request`](Leases::request).
    fn max_requests(claim: &Claim) -> u64;

    /// Requests a lease once.
    fn request(&self, request: Request<'_>) -> impl Future<Output = Result<Answer>> + Send;

    /// Renews leases in one table, and reports each outcome to `round`. A locked row must not delay the others.
    fn renew<'a>(&self, round: &mut Round<'a>, entries: &[Entry<'a>]) -> impl Future<Output = Result<()>> + Send;

    /// Releases a lease in the name's row, and returns whether it was held.
    fn release_name(&self, claim: &Claim) -> impl Future<Output = Result<bool>> + Send;

    /// Releases a lease in the shares table, and returns whether it was held.
    fn release_share(&self, claim: &Claim, linger: Duration) -> impl Future<Output = Result<bool>> + Send;

    /// Removes the mark with which a waiting writer keeps new readers out.
    fn remove_mark(&self, claim: &Claim) -> impl Future<Output = Result<()>> + Send;

    /// Converts a lease between reading and writing.
    fn convert(&self, claim: &Claim, token: u64, to: Share) -> impl Future<Output = Result<Option<Lease>>> + Send;
}

/// The operations that wait for a change.
pub trait Waits: Dialect {
    /// Returns true once the server reports releases and departures, or false if waiters must poll.
    fn listen(&self) -> impl Future<Output = bool> + Send {
        std::future::ready(false)
    }

    /// Starts to collect the departures from the claim's queue, if the server notifies.
    fn watch_departures(&self, _claim: &Claim) {}

    /// Waits until `holder` may have left the queue since [`watch_departures`](Waits::watch_departures).
    /// Returns true if it has had an exclusive lease since, which has ended. `ahead` counts the entries before the claim.
    fn departure(&self, _claim: &Claim, _holder: &str, _ahead: u64) -> impl Future<Output = Result<bool>> + Send {
        std::future::pending()
    }

    /// Lowers the number of claims like this one that write their queue entries for one name at a time.
    fn max_entering(_claim: &Claim) -> usize {
        usize::MAX
    }

    /// Completes if the store learns that the queue admits this polling claim, which then need not wait for its poll.
    fn until_admitted(&self, _claim: &Claim) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// Waits until the `obstacle` may be gone.
    fn wait(&self, claim: &Claim, held: &Contention, obstacle: Obstacle) -> impl Future<Output = Result<()>> + Send;

    /// Reads the limits that the store's connections count against. There are none if they are borrowed or pooled.
    fn connection_limits(&self) -> impl Future<Output = Result<Vec<ConnectionLimit>>> + Send;

    /// Closes the store's idle connections.
    fn disconnect(&self);

    /// Implements [`Publisher::changed`](lock_core::Publisher::changed).
    fn changed(&self, name: &LockName, seen: &[HeldBy]) -> impl Future<Output = Result<()>> + Send;
}

/// A limit on the connections of a server, database or user.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionLimit {
    /// The limit, without the connections that are reserved for administrators.
    pub most: i64,
    /// The open connections.
    pub used: i64,
}

/// One attempt to get a lease.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// The claim.
    pub claim: &'a Claim,
    /// How the attempt treats the queue.
    pub turn: Turn,
    /// No attempt follows, so a row that is still locked counts as held.
    pub is_last: bool,
    /// An exclusive claim leaves a mark if shares block it.
    pub leaves_mark: bool,
    /// The claim may have left a mark. Set it before sending one, because the reply may be lost.
    pub has_mark: &'a AtomicBool,
}

/// The outcome of a [`Request`].
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "it becomes an `Attempt` at once")]
pub enum Answer {
    /// The claim has the lease.
    Granted(Lease),
    /// The claim is blocked.
    Held(Obstacle, Contention),
    /// The queue may block the claim, and has to be read.
    Reserved,
    /// Another transaction is changing the name, so the request is repeated.
    Busy,
}

/// What blocks a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// A lease in the name's row.
    Lease,
    /// Leases in the shares table.
    Shares,
    /// A locked row or a writer's mark, whose end sends no notification.
    Unannounced,
}

/// A renewal and its claim.
pub type Entry<'a> = (&'a Renewal, &'a Claim);

/// Collects the outcomes of renewals in one table.
#[derive(Debug)]
pub struct Round<'a> {
    /// The table.
    pub home: Home,
    /// The position of this table in each claim's [`Home::of`].
    pub(crate) position: usize,
    /// The leases that a conversion may have moved to the other table.
    pub(crate) elsewhere: Vec<Entry<'a>>,
}

impl<'a> Round<'a> {
    /// Reports whether the table had the lease, and so renewed it.
    pub fn report(&mut self, (renewal, claim): Entry<'a>, is_renewed: bool) {
        if is_renewed {
            renewal.answer(RenewalOutcome::HeldFor(claim.ttl()));
        } else if Home::of(claim).len() > self.position + 1 {
            self.elsewhere.push((renewal, claim));
        } else {
            renewal.answer(RenewalOutcome::NotHeld);
        }
    }
}
