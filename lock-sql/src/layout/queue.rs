//! The statements for the queue table.

/// How many entries ahead of a claim are read. A claim with that many ahead waits until there are fewer.
pub const MAX_AHEAD: u64 = 128;

/// The statements for the queue table. Entries are ordered by place, and then by holder.
#[derive(Debug)]
pub struct QueueStatements<S> {
    /// `(name, holder, limit)`: returns where a claim stands. Each group of columns may be in a row of its own.
    ///
    /// - If the name is held, the lease that ends first, with the number of `holders`, their smallest limit
    ///   `least_held`, whether the claim is one of them (`own`), and whether they are in the shares table (`is_share`).
    /// - The number of live entries `ahead`, up to [`MAX_AHEAD`], their smallest limit `least_ahead`, and the time
    ///   until one of them lapses (`lapses_in`). With notifications, also the `predecessor` whose departure matters.
    /// - The first live entry, as in `waiters`.
    pub look: S,
    /// Like `look`, but it may leave out everything except the entries ahead.
    pub look_ahead: S,
    /// `(name, holder, limit, description, time)`: creates or extends an entry, and returns what `look` does.
    pub enter: S,
    /// `(name, holder)`: deletes an entry.
    pub leave: S,
    /// `(name)`: returns the live entries in order, as `waiter` in hexadecimal, `waiter_info` and `waited`.
    pub waiters: S,
    /// `(time)`: deletes entries that lapsed that long ago.
    pub prune: S,
}
