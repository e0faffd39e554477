//! Opening an [`AdvisoryStore`].

use std::sync::Arc;

use lock_core::kit::Sessions;
use lock_core::{Clock, Error, Result};

use super::connections::LockConnections;
use super::statements::AdvisoryStatements;
use super::store::AdvisoryStore;
use crate::config::{Mode, PostgresConfig};
use crate::connection::ConnectionKind;
use crate::database::Database;
use crate::server_status::ServerStatus;
use crate::tables;

impl AdvisoryStore {
    /// Connects and checks the server and tables. `clock` timestamps the sessions, and must be the clock
    /// that the locks use.
    ///
    /// # Errors
    ///
    /// As [`PostgresStore::connect`](crate::PostgresStore::connect);
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) behind a pooler that shares connections, which
    /// would pass held locks to other clients.
    ///
    /// # Cancel safety
    ///
    /// As for [`PostgresStore::connect`](crate::PostgresStore::connect).
    pub async fn connect(config: PostgresConfig, clock: &Clock) -> Result<AdvisoryStore> {
        config.check()?;
        let Mode::Advisory(form) = config.mode else {
            let text = "mode=rows requires PostgresStore; use it, or connect by URL";
            return Err(Error::invalid_config(text));
        };
        let database = Database::open(&config).await?;
        if database.kind() == ConnectionKind::Pooled {
            let text = format!(
                "{}: advisory locks are unsafe behind a pooler that shares connections between clients; connect \
                 directly to the server, or use mode=rows",
                config.location()
            );
            return Err(Error::invalid_config(text));
        }
        let table = tables::open(&database).await?;
        let server = ServerStatus::read(&database, Some(&table)).await?;
        server.warn();
        let database = Arc::new(database);
        let statements = Arc::new(AdvisoryStatements::new(&config.table));
        Ok(AdvisoryStore {
            guarantees: server.guarantees(config.mode),
            connections: Arc::new(LockConnections::new(database.clone(), statements.clone(), clock.clone())),
            sessions: Sessions::new(),
            realm: table.realm_cache(),
            facts: server.facts,
            database,
            form,
            statements,
        })
    }
}
