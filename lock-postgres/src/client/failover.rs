//! [`CurrentPrimary`]: what the connections of a store know about the primary.

use std::sync::{Arc, Mutex};

use lock_core::kit::locked;
use sqlx::Row as _;
use sqlx::postgres::PgRow;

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
}

impl CurrentPrimary {
    pub(crate) fn host(&self) -> usize {
        locked(&self.0).host
    }

    /// Records a new connection's server, and returns the backends that it should terminate.
    pub(crate) fn reached(&self, host: usize, started: i64) -> Vec<String> {
        let mut known = locked(&self.0);
        (known.host, known.started) = (host, Some(started));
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
const DEFAULT_READ_ONLY: &str = "coalesce((
    select split_part(setting, '=', 2)::boolean from pg_db_role_setting s, unnest(s.setconfig) as setting
    where starts_with(setting, 'default_transaction_read_only=') and s.setdatabase::bigint in (0, {database})
        and s.setrole in (0, to_regrole(quote_ident(session_user))::oid)
    order by s.setrole = 0, s.setdatabase = 0 limit 1), false)";

impl ServerState {
    pub(crate) fn query(may_read_defaults: bool) -> String {
        let by_default = if may_read_defaults { DEFAULT_READ_ONLY } else { "false" };
        format!(
            "select {STARTED} as started, current_setting('transaction_read_only')::boolean or {} as read_only,
             current_setting('synchronous_standby_names') <> '' as synchronous",
            by_default.replace("{database}", DATABASE_OID)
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

/// Tells whether a connection still leads to the primary.
#[derive(Clone, Debug)]
pub(crate) struct PrimaryCheck {
    pub(crate) primary: Arc<CurrentPrimary>,
    /// The message that reads the [`ServerState`].
    pub(crate) sql: Arc<str>,
    pub(crate) state: ServerState,
}

impl PrimaryCheck {
    /// Returns false if any connection has found that this server is no longer the primary.
    pub(crate) fn is_current(&self) -> bool {
        locked(&self.primary.0).started == Some(self.state.started)
    }

    /// Applies the reply to [`sql`](PrimaryCheck::sql), and returns whether the server is still the primary.
    pub(crate) fn update(&mut self, row: &PgRow) -> Result<bool, sqlx::Error> {
        let state = ServerState::decode(row)?;
        match state.is_read_only || state.started != self.state.started {
            true => self.demote(),
            false => self.state = state,
        }
        Ok(self.is_current())
    }

    /// Makes all connections leave this server.
    pub(crate) fn demote(&self) {
        locked(&self.primary.0).started.take_if(|started| *started == self.state.started);
    }
}
