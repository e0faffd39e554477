//! [`Gate`]: stops a store's transaction in the server, so that other calls run in the middle of it.

use std::cell::Cell;

use lock_testkit::{MariaDb, equal, eventually};
use sqlx::MySqlConnection;

use crate::fixture::{Table, session};

/// A trigger that makes the first session to reach it wait for a named lock. Other sessions pass.
pub(crate) struct Gate<'t> {
    table: &'t Table,
    /// The session that has the named lock.
    keeper: Cell<Option<MySqlConnection>>,
    finished_calls: Cell<usize>,
}

impl<'t> Gate<'t> {
    /// Closes a gate before an `event` such as `update on {t}`, for the rows that meet the SQL `condition`.
    pub(crate) async fn before(table: &'t Table, event: &str, condition: &str) -> Gate<'t> {
        let sql = format!(
            "create trigger {{t}}_gate before {event} for each row
                 do if({condition}, if(get_lock('{{t}} reached', 0), get_lock('{{t}} gate', 600), 0), 0);
             do get_lock('{{t}} gate', 0)"
        );
        let keeper = session(&table.server, &sql.replace("{t}", &table.name)).await;
        Gate { table, keeper: Cell::new(Some(keeper)), finished_calls: Cell::new(0) }
    }

    /// Runs `first` up to the gate, then `second` as far as it gets, and then both to their end.
    pub(crate) async fn interleave<A, B>(
        &self,
        first: impl Future<Output = A>,
        second: impl Future<Output = B>,
    ) -> (A, B) {
        let (first, second, ()) = tokio::join!(first, self.run_after(0, second), self.open_after(1));
        (first, second)
    }

    /// Runs `call` once a session is at the gate, and `earlier` other calls have finished or are waiting for a row.
    pub(crate) async fn run_after<T>(&self, earlier: usize, call: impl Future<Output = T>) -> T {
        let Table { server, name } = self.table;
        let is_reached = format!("select is_used_lock('{name} reached') is not null");
        eventually("a session at the gate", async || equal(server.sql(&is_reached), "1")).await;
        eventually("the earlier calls", async || self.finished_calls.get() + count_row_waits(server, name) >= earlier)
            .await;
        let outcome = call.await;
        self.finished_calls.set(self.finished_calls.get() + 1);
        outcome
    }

    pub(crate) async fn open_after(&self, calls: usize) {
        self.run_after(calls, async { drop(self.keeper.take()) }).await;
    }
}

/// Counts the transactions that wait for a row in the database or the lock tables of this name.
pub(crate) fn count_row_waits(server: &MariaDb, name: &str) -> usize {
    // `innodb_trx` would not do, because it is not refreshed while it is polled.
    let status = server.sql("show engine innodb status");
    let awaited_locks = status.split("TRX HAS BEEN WAITING").skip(1).filter_map(|rest| rest.lines().nth(1));
    awaited_locks.filter(|lock| lock.contains(&format!("`{name}`")) || lock.contains(&format!("`{name}_"))).count()
}
