//! [`Dialect`], and the lock operations that are built on it.

pub(crate) mod acquire;
pub(crate) mod claim;
pub(crate) mod convert;
pub(crate) mod entry;
pub(crate) mod prune;
pub(crate) mod publish;
pub(crate) mod queue;
pub(crate) mod raise;
pub(crate) mod realm;
pub(crate) mod release;
pub(crate) mod renew;
pub(crate) mod runs;
pub(crate) mod standing;
pub(crate) mod wait;

use std::time::Duration;

use lock_core::kit::sql::Home;
use lock_core::{
    Attempt, Claim, Contention, Error, HeldBy, Holder, Lease, LockName, Realm, Renewal, RenewalOutcome, Result, Share,
};

use crate::client::Response;
use crate::layout::statements::CommonStatements;
use crate::protocol::queue::Queue;

/// A connected database with lease tables.
///
/// An operation that is one statement everywhere is an entry of [`CommonStatements`], and goes through
/// [`run`](Dialect::run). An operation has its own method only if the servers need different exchanges: PostgreSQL
/// binds arrays, returns changed rows and notifies, while MySQL does none of these.
pub trait Dialect: Send + Sync {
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

    /// Returns the queue, if its table was usable when the store connected.
    fn queue(&self) -> Option<&Queue<Self::Statement>>;

    /// Starts to collect the departures from the claim's queue, if the server notifies.
    fn watch_departures(&self, _claim: &Claim) {}

    /// Waits until `holder` may have left the queue since [`watch_departures`](Dialect::watch_departures).
    /// Returns true if it has had an exclusive lease since, which has ended.
    fn departure(&self, _claim: &Claim, _holder: &str) -> impl Future<Output = Result<bool>> + Send {
        std::future::pending()
    }

    /// Returns how often [`request`](Dialect::request) is tried in a row.
    fn max_requests(claim: &Claim) -> u64;

    /// Requests a lease once, in the claim's [`turn`](crate::turn). `None` means that another transaction is
    /// changing the name.
    fn request(&self, claim: &Claim, is_last: bool) -> impl Future<Output = Result<Option<Attempt>>> + Send;

    /// Waits until the leases in the way may have ended.
    fn wait(&self, claim: &Claim, held: &Contention) -> impl Future<Output = Result<()>> + Send;

    /// Renews leases in one table, and reports each outcome to `round`. A locked row must not delay the others.
    fn renew<'a>(&self, round: &mut Round<'a>, entries: &[Entry<'a>]) -> impl Future<Output = Result<()>> + Send;

    /// Releases a lease in the name's row, and returns whether it was held.
    fn release_name(&self, claim: &Claim) -> impl Future<Output = Result<bool>> + Send;

    /// Releases a lease in the shares table, and returns whether it was held.
    fn release_share(&self, claim: &Claim, linger: Duration) -> impl Future<Output = Result<bool>> + Send;

    /// Removes the mark with which a waiting writer keeps new readers out.
    fn remove_mark(&self, claim: &Claim) -> impl Future<Output = Result<()>> + Send;

    /// Implements [`HandOver::pass`](lock_core::HandOver::pass).
    fn hand_over(&self, from: &Claim, to: &Claim) -> impl Future<Output = Result<Option<Lease>>> + Send;

    /// Converts a lease between reading and writing.
    fn convert(&self, claim: &Claim, token: u64, to: Share) -> impl Future<Output = Result<Option<Lease>>> + Send;

    /// Implements [`Publisher::changed`](lock_core::Publisher::changed).
    fn changed(&self, name: &LockName, seen: &[HeldBy]) -> impl Future<Output = Result<()>> + Send;
}

/// A renewal and its claim.
pub type Entry<'a> = (&'a Renewal, &'a Claim);

/// Collects the outcomes of renewals in one table.
#[derive(Debug)]
pub struct Round<'a> {
    /// The table.
    pub home: Home,
    /// The position of this table in each claim's [`Home::of`].
    position: usize,
    /// The leases that a conversion may have moved to the other table.
    elsewhere: Vec<Entry<'a>>,
}

impl<'a> Round<'a> {
    /// Reports whether the table had the lease, and so renewed it.
    pub fn report(&mut self, (renewal, claim): Entry<'a>, is_renewed: bool) {
        match is_renewed {
            true => renewal.answer(RenewalOutcome::HeldFor(claim.ttl())),
            false if Home::of(claim).len() > self.position + 1 => self.elsewhere.push((renewal, claim)),
            false => renewal.answer(RenewalOutcome::NotHeld),
        }
    }
}
