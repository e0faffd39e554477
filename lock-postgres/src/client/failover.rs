//! [`CurrentPrimary`]: what the connections of a store know about the primary.
//!
//! The primary is checked again by each connection in use, at most once a second. A single release and a queued
//! waiter's grant carry that check in their own message, where it makes the transaction read-only on a former primary.
//! A handover thus takes one round trip on each side, after a hold of any length. A grant is not sent again after a
//! crash, so it checks first if its connection was silent for four seconds. A role that is read-only on every host gets
//! the one with the latest timeline, unless the store could write before: then the setting marks a switchover.
//!
//! If a role has `default_transaction_read_only`, and the server refuses `pg_current_wal_lsn()`, as Aurora is reported
//! to by default, the server is reported as a standby.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::kit::locked;
use sqlx::Row as _;
use sqlx::postgres::PgRow;
use tokio::time::Instant;

use crate::layout::realm::DATABASE_OID;

/// The server that the newest connection reached. Connections to any other server are not used again.
#[derive(Debug, Default)]
pub(crate) struct CurrentPrimary(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    /// Its start time, which identifies it also behind a proxy or a DNS name.
    started: Option<i64>,
    /// Its position among the hosts of the URL.
    host: usize,
    /// Conditions on `pg_stat_activity` for the backends whose statement the store gave up on.
    abandoned: Vec<String>,
    /// Set once a connection could write. From then on, a read-only role means a switchover.
    was_writable: bool,
    was_reached: bool,
}

impl CurrentPrimary {
    pub(crate) fn host(&self) -> usize {
        locked(&self.0).host
    }

    /// Returns true if the store has logged in before.
    pub(crate) fn was_reached(&self) -> bool {
        locked(&self.0).was_reached
    }

    pub(crate) fn was_writable(&self) -> bool {
        locked(&self.0).was_writable
    }

    /// Records a new connection's server, and returns the backends that it should terminate.
    pub(crate) fn reached(&self, host: usize, state: ServerState) -> Vec<String> {
        let mut known = locked(&self.0);
        known.host = host;
        known.started = Some(state.started);
        known.was_reached = true;
        known.was_writable |= !state.is_read_only;
        std::mem::take(&mut known.abandoned)
    }

    pub(crate) fn abandon(&self, backend: String) {
        locked(&self.0).abandoned.push(backend);
    }
}

/// The result of [`ServerState::query`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServerState {
    pub(crate) started: i64,
    pub(crate) is_read_only: bool,
    pub(crate) has_synchronous_standby: bool,
}

/// The server's start time in microseconds.
pub(crate) const STARTED: &str = "(date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint";

/// `alter database` and `alter role` reach only new sessions, so an older one looks their setting up.
fn default_read_only(role: &str) -> String {
    format!(
        "coalesce((
         select split_part(entry, '=', 2)::boolean from pg_db_role_setting s, unnest(s.setconfig) as entry
         where starts_with(entry, 'default_transaction_read_only=') and s.setdatabase::bigint in (0, {DATABASE_OID})
            and s.setrole in (0, {role})
         order by s.setrole = 0, s.setdatabase = 0 limit 1), false)"
    )
}

impl ServerState {
    pub(crate) fn query(may_read_defaults: bool) -> String {
        let role = "to_regrole(quote_ident(session_user))::oid";
        let by_default = if may_read_defaults { default_read_only(role) } else { "false".to_owned() };
        format!(
            "select {STARTED} as started, current_setting('transaction_read_only')::boolean or {by_default} as read_only,
             current_setting('synchronous_standby_names') <> '' as synchronous"
        )
    }

    /// Like [`query`](ServerState::query), but also makes the rest of its transaction read-only if the server is no
    /// longer this writable one. A write in the same message then fails as it would on a standby.
    pub(crate) fn guard(self, may_read_defaults: bool) -> String {
        format!(
            "select state.*, case when state.read_only or state.started <> {}
                then set_config('transaction_read_only', 'on', true) end from ({}) as state",
            self.started,
            ServerState::query(may_read_defaults)
        )
    }

    pub(crate) fn decode(row: &PgRow) -> Result<ServerState, sqlx::Error> {
        Ok(ServerState {
            started: row.try_get("started")?,
            is_read_only: row.try_get("read_only")?,
            has_synchronous_standby: row.try_get("synchronous")?,
        })
    }
}

/// A session that is read-only because of its role or options, on a server that is not a standby.
///
/// That setting hides the server's own, so the session cannot tell when its server stops being the primary. It
/// therefore ends soon, and the next one searches the hosts again.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadOnlySession {
    /// A promoted standby has a later timeline than its former primary.
    pub(crate) timeline: i64,
    opened: Instant,
}

impl ReadOnlySession {
    const LIFETIME: Duration = Duration::from_secs(5);

    /// The query for a read-only session. It returns no row if the whole server or database is read-only.
    pub(crate) fn query(may_read_defaults: bool) -> String {
        let for_all_roles = if may_read_defaults { default_read_only("0") } else { "false".to_owned() };
        format!(
            "select ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint as timeline
             from pg_settings where name = 'default_transaction_read_only' and setting = 'on'
                and source in ('user', 'database user', 'client', 'session')
                and not pg_is_in_recovery() and not {for_all_roles}"
        )
    }

    pub(crate) fn decode(row: &PgRow) -> Result<ReadOnlySession, sqlx::Error> {
        Ok(ReadOnlySession { timeline: row.try_get("timeline")?, opened: Instant::now() })
    }
}

/// Tells whether a connection still leads to the primary.
#[derive(Clone, Debug)]
pub(crate) struct PrimaryCheck {
    pub(crate) primary: Arc<CurrentPrimary>,
    /// The message that reads the [`ServerState`].
    pub(crate) sql: Arc<str>,
    /// The [statement](ServerState::guard) that does so in front of a write.
    pub(crate) guard: Arc<str>,
    pub(crate) state: ServerState,
    pub(crate) read_only: Option<ReadOnlySession>,
}

impl PrimaryCheck {
    /// Returns false if any connection has found that this server is no longer the primary.
    pub(crate) fn is_current(&self) -> bool {
        locked(&self.primary.0).started == Some(self.state.started)
    }

    /// Applies the reply to [`sql`](PrimaryCheck::sql), and returns whether the server is still the primary.
    pub(crate) fn update(&mut self, row: &PgRow) -> Result<bool, sqlx::Error> {
        let state = ServerState::decode(row)?;
        let is_tolerated = self.read_only.is_some_and(|session| session.opened.elapsed() < ReadOnlySession::LIFETIME);
        if (state.is_read_only && !is_tolerated) || state.started != self.state.started {
            self.demote();
        } else {
            self.state = state;
        }
        Ok(self.is_current())
    }

    /// Makes all connections leave this server.
    pub(crate) fn demote(&self) {
        locked(&self.primary.0).started.take_if(|started| *started == self.state.started);
    }
}
