//! [`confirm_commit`]: checks that the synchronous standbys have a commit.
//!
//! A commit whose wait for them is cancelled succeeds with only a warning, which sqlx does not expose.
//!
//! The check covers writes, "held" answers and run records, which are read again for that. It needs
//! `pg_read_all_stats`. A role without it commits a second time instead, which can be cancelled too, so it is refused
//! for correctness, even with `failover=synchronous`.

use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::Backoff;
use lock_core::{Effect, Error, ErrorKind, Result};
use lock_sql::BoxFuture;
use sqlx::Row as _;
use tokio::time::{Instant, sleep, timeout_at};

use crate::client::connection::{Connection, ConnectionKind};
use crate::error;
use crate::layout::statement::{Statement, Value};

/// Counts the standbys that have flushed the WAL up to `$1`, or up to its current end if `$1` is empty.
const READ_PROGRESS: &str = "with t as materialized (
        select coalesce(nullif($1, '')::pg_lsn, pg_current_wal_flush_lsn()) as lsn)
    select current_setting('synchronous_standby_names') as setting, (select lsn::text from t) as target,
        count(*) filter (where sync_state in ('sync', 'quorum') and flush_lsn >= (select lsn from t)) as flushed,
        count(*) filter (where sync_state is null) as hidden
    from pg_stat_replication";

const MAX_PAUSE: Duration = Duration::from_millis(50);

/// Waits until the standbys have what `statement` wrote or saw. It does nothing for a read, or on a server
/// without a synchronous standby.
///
/// A refused request is confirmed too, because the blocking lease may come from a commit that hangs.
pub(crate) async fn confirm_commit(
    connection: &mut Connection,
    kind: ConnectionKind,
    statement: &Statement,
    deadline: Instant,
) -> Result<()> {
    let Some(barrier) = &statement.barrier else { return Ok(()) };
    let confirmed = wait_for_commits(connection, kind, barrier, deadline).await;
    confirmed.map_err(|cause| cause.error(&connection.server, statement.action))
}

/// Like [`confirm_commit`], for all statements that the connection has run so far.
pub(super) async fn wait_for_commits(
    connection: &mut Connection,
    kind: ConnectionKind,
    barrier: &Arc<str>,
    deadline: Instant,
) -> Result<(), Unconfirmed> {
    if !connection.backend.check.state.has_synchronous_standby {
        return Ok(());
    }
    match timeout_at(deadline, wait_for_standbys(connection, kind, barrier)).await {
        Ok(confirmed) => confirmed.map_err(Unconfirmed::Failed),
        Err(_) => Err(Unconfirmed::TimedOut),
    }
}

/// Why the standbys may lack a commit.
pub(super) enum Unconfirmed {
    Failed(sqlx::Error),
    TimedOut,
}

impl Unconfirmed {
    pub(super) fn error(&self, server: &str, action: &str) -> Error {
        let text =
            format!("{server}: {action}: the synchronous standby did not confirm the commit; the outcome is unknown");
        match self {
            Unconfirmed::Failed(failed) => {
                Error::new(ErrorKind::Unavailable, Effect::Unknown, text).with_source(failed.to_string())
            }
            Unconfirmed::TimedOut => Error::new(ErrorKind::TimedOut, Effect::Unknown, text),
        }
    }
}

fn wait_for_standbys<'a>(
    connection: &'a mut Connection,
    kind: ConnectionKind,
    barrier: &'a Arc<str>,
) -> BoxFuture<'a, sqlx::Result<()>> {
    Box::pin(async move {
        const ACTION: &str = "confirming a commit";
        let progress = Statement::new(ACTION, READ_PROGRESS);
        let mut target = String::new();
        let mut backoff: Option<Backoff> = None;
        loop {
            let rows = match connection.run(kind, &progress, &[Value::Text(target)]).await {
                Err(failed) if error::sqlstate(&failed).as_deref() == Some("42501") => break,
                rows => rows?,
            };
            let row = rows.first().ok_or(sqlx::Error::RowNotFound)?;
            let required = SynchronousSetting::parse(row.try_get("setting")?).required;
            if row.try_get::<i64, _>("flushed")? >= required {
                return Ok(());
            }
            if row.try_get::<i64, _>("hidden")? >= required {
                break;
            }
            target = row.try_get("target")?;
            match &mut backoff {
                Some(backoff) => sleep(backoff.next_delay()).await,
                None => backoff = Some(Backoff::new(Duration::from_millis(1), MAX_PAUSE)),
            }
        }
        // This role cannot see the standbys' progress. A later commit waits for everything before it.
        connection.run(kind, &Statement::new(ACTION, barrier.clone()), &[]).await.map(drop)
    })
}

/// The numbers in `synchronous_standby_names`, which is `[FIRST | ANY] n (names)`, `names` or empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SynchronousSetting {
    /// How many standbys a commit waits for.
    pub(crate) required: i64,
    /// How many standbys it names, without `*`.
    pub(crate) named: i64,
}

impl SynchronousSetting {
    /// Parses a value that the server has accepted.
    pub(crate) fn parse(setting: &str) -> SynchronousSetting {
        // Quoted names can contain commas and parentheses.
        let plain: Vec<_> = setting.split('"').step_by(2).collect();
        let plain = plain.join("name");
        let (required, names) = match plain.split_once('(') {
            Some((head, names)) => {
                (head.trim_matches(|c: char| !c.is_ascii_digit()).parse().unwrap_or(i64::MAX), names)
            }
            None => (i64::from(!plain.trim().is_empty()), plain.as_str()),
        };
        let names = names.split([',', ')']).map(str::trim).filter(|name| !["", "*"].contains(name));
        SynchronousSetting { required, named: names.map(|_| 1).sum() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_is_parsed() {
        for (setting, required, named) in [
            ("", 0, 0),
            ("*", 1, 0),
            ("2, 3", 1, 2),
            ("2(a,*)", 2, 1),
            ("first 12 (a, b)", 12, 2),
            ("ANY 1 (\"a,b\", \"c\"\")\")", 1, 2),
            ("\"3 (a\"", 1, 1),
        ] {
            assert_eq!(SynchronousSetting::parse(setting), SynchronousSetting { required, named }, "{setting}");
        }
    }
}
