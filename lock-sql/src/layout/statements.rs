//! The statements that have the same parameters and results in every dialect.
//!
//! Parameters are listed in order, and a statement need not use all of them. Names are row names, and times are
//! microseconds. A write reports its outcome through [`Response::changed`](crate::Response::changed).

use std::time::Duration;

use crate::layout::rows::Home;

/// The retry interval of a writer that waits for readers. Each retry extends the writer's mark, which keeps new readers
/// out and lasts twice as long.
pub const MARK_INTERVAL: Duration = Duration::from_secs(1);

/// How a request treats the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Turn {
    /// It does not touch the queue table, which may be missing.
    Unqueued,
    /// If the name has a live entry, only a holder is granted. A dialect may also grant a reader if only readers wait.
    Newcomer,
    /// The claim is granted unless it was evicted. A grant deletes its entry, and the lapsed entries ahead of it.
    Admitted,
}

/// One value for each [`Turn`].
#[derive(Debug)]
pub struct ByTurn<T>([T; 3]);

impl<T> ByTurn<T> {
    /// Creates each value with `make`.
    pub fn new(make: impl Fn(Turn) -> T) -> ByTurn<T> {
        ByTurn([Turn::Unqueued, Turn::Newcomer, Turn::Admitted].map(make))
    }

    /// Returns the value for `turn`.
    pub fn get(&self, turn: Turn) -> &T {
        &self.0[turn as usize]
    }
}

/// The statements that this crate runs.
#[derive(Debug)]
pub struct CommonStatements<S> {
    /// For a lease in the name's row.
    pub name: LeaseStatements<S>,
    /// For a lease in the shares table.
    pub share: LeaseStatements<S>,
    /// `(name, holder, highest token, time, placeholder)`: releases a name, which stays blocked for that time.
    pub release_lingering: S,
    /// `(name)`: returns the holders.
    pub inspect: S,
    /// `(after, limit)`: returns the holders of the next locks, ordered by the column `name`.
    pub list_locks: S,
    /// The same for semaphores.
    pub list_permits: S,
    /// `(idle time, rows, after)`: one step of pruning. The last statement returns the number `removed`, and the `last`
    /// name that it visited, which is empty at the end of the table.
    pub prune: Vec<S>,
    /// `(job)`: each returns the run record as `value`. The next one runs only if a record was found, and
    /// [may be unconfirmed](crate::Response::may_be_unconfirmed).
    pub read_runs: Vec<S>,
    /// `(after, limit)`: returns the next names that have a run record, as `job`.
    pub list_runs: S,
    /// `(job, holder, old text, new text)`: creates a run record, if the holder is absent or holds the job's lock.
    pub insert_runs: S,
    /// Likewise replaces a record that has the old text.
    pub update_runs: S,
    /// Likewise deletes a record that has the old text.
    pub delete_runs: S,
}

/// The statements for a lease in one of the two tables.
#[derive(Debug)]
pub struct LeaseStatements<S> {
    /// `(name, holder, value)`: replaces the published value.
    pub publish: S,
    /// `(name, holder, token)`: raises the token.
    pub raise: S,
    /// `(name, holder, placeholder)`: ends the lease, and blocks the name until it would have expired. Returns the old
    /// row, with the token that it used up as `used` unless that is the next one.
    pub revoke: S,
    /// Like `revoke`, but frees the name.
    pub free: S,
}

impl<S> CommonStatements<S> {
    pub(crate) fn of(&self, home: Home) -> &LeaseStatements<S> {
        match home {
            Home::Name => &self.name,
            Home::Share => &self.share,
        }
    }
}

/// How many entries ahead of a claim are read. A claim with that many ahead waits until there are fewer.
pub const MAX_AHEAD: u64 = 128;

/// The statements for the queue table. Entries are ordered by place, and then by holder.
#[derive(Debug)]
pub struct QueueStatements<S> {
    /// `(name, holder, limit)`: returns a claim's queue position. Each group of columns may be in a separate row.
    ///
    /// - If the name is held, the lease that ends first, with the number of `holders`, their smallest limit
    ///   `least_held`, whether the claim is one of them (`own`), and whether they are in the shares table (`is_share`).
    /// - The number of live entries `ahead`, up to [`MAX_AHEAD`], their smallest limit `least_ahead`, and the time
    ///   until one of them lapses (`lapses_in`). With notifications, also the `predecessor` whose departure matters.
    /// - The first live entry, as in `waiters`, and whether the claim was `evicted`.
    pub look: S,
    /// Like `look`, but it may return only the entries ahead, and whether the name `is_taken` or `may_be_shared`.
    pub look_ahead: S,
    /// `(name, holder, limit, description, time)`: creates or extends an entry unless it was evicted, and returns what
    /// `look` does.
    pub enter: S,
    /// `(name, holder, time, predecessor, lease holder)`: extends an entry without scanning the queue. With
    /// notifications, it changes nothing unless the last two are still there.
    pub extend: S,
    /// `(name, holder)`: deletes an entry, or the marker of its eviction.
    pub leave: S,
    /// `(name, holder)`: replaces a live entry by a marker, which is an entry of the name prefixed with 0x04.
    pub evict: S,
    /// `(name)`: returns the live entries in order, as `waiter` in hexadecimal, `waiter_info` and `waited`.
    pub waiters: S,
    /// `(time)`: deletes entries that lapsed that long ago.
    pub prune: S,
}
