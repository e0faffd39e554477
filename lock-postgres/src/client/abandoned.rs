//! Terminating the backends whose statement the store gave up on.
//!
//! A new connection does this, because a commit that waits for a standby notices neither a timeout nor a closed
//! connection.
//!
//! Pgpool-II can take the end of a backend for a failure of the server, and then detach the primary for all its
//! clients. It expects that end only after a simple message with a single `select`, which passes a constant to
//! `pg_terminate_backend`. So the process IDs are read first, and each gets its own message.
//!
//! That message repeats the conditions that identify the backend, so it cannot end another client's.

use sqlx::Row as _;

use crate::client::failover::CurrentPrimary;
use crate::client::socket::Socket;

/// Terminates the backends that match one of these conditions on `pg_stat_activity`, and still run a statement.
///
/// That takes several round trips. If the connection fails or this future is dropped before the last, the conditions
/// return to `primary` for the next connection. Otherwise the remaining backends would keep their row locks.
pub(super) async fn terminate(
    client: &mut Socket,
    primary: &CurrentPrimary,
    conditions: Vec<String>,
) -> sqlx::Result<()> {
    if conditions.is_empty() {
        return Ok(());
    }
    let mut unfinished = Unfinished { primary, conditions };
    let result = send_terminations(client, &unfinished.conditions).await;
    // A refusal, such as that of a missing privilege, would be the same on the next connection.
    if let Ok(()) | Err(sqlx::Error::Database(_)) = &result {
        unfinished.conditions.clear();
    }
    result
}

/// Returns its conditions to the primary when it is dropped.
struct Unfinished<'a> {
    primary: &'a CurrentPrimary,
    conditions: Vec<String>,
}

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        for condition in self.conditions.drain(..) {
            self.primary.abandon(condition);
        }
    }
}

/// A single statement cannot set the search path, and a pooled connection has the user's. So all names here are
/// qualified, and those in a pooled connection's condition must be too.
async fn send_terminations(client: &mut Socket, conditions: &[String]) -> sqlx::Result<()> {
    let abandoned = format!(
        "from pg_catalog.pg_stat_activity where state operator(pg_catalog.=) 'active' and ({})",
        conditions.join(" or ")
    );
    // Pgpool-II sends a message with several statements to the primary, whatever its settings are.
    let search = format!("set transaction read only; select pid {abandoned}");
    for row in client.send(search.into(), None).await? {
        let pid: i32 = row.try_get("pid")?;
        // The conditions are checked again, because a pooler may have given the backend to another client by now.
        let sql =
            format!("select pg_catalog.pg_terminate_backend({pid}) {abandoned} and pid operator(pg_catalog.=) {pid}");
        client.send(sql.into(), None).await?;
    }
    Ok(())
}
