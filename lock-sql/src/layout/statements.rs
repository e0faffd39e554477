//! The statements that have the same parameters and results in every dialect.
//!
//! Parameters are listed in order, and a statement need not use all of them. Names are row names, and times are
//! microseconds. A write reports its outcome through [`Response::changed`](crate::Response::changed).

use lock_core::kit::sql::Home;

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
    /// `(job)`: each returns the run record as `value`. They run in order while there is one, and the last counts.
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
