//! [`PooledPostgres`]: a server behind a pooler.

use super::pgbouncer::PgBouncer;
use super::server::PostgresServer;
use crate::Server;

/// A server behind a pooler that shares its connections between transactions.
#[derive(Debug)]
pub struct PooledPostgres {
    pooler: PgBouncer,
    server: PostgresServer,
}

impl PooledPostgres {
    /// Starts both.
    ///
    /// # Panics
    ///
    /// If they do not start.
    #[track_caller]
    pub fn start() -> PooledPostgres {
        let server = PostgresServer::start(&[]);
        PooledPostgres { pooler: PgBouncer::start(&server), server }
    }

    /// The URL of its `postgres` database.
    pub fn url(&self) -> String {
        self.pooler.url()
    }
}

impl Server for PooledPostgres {
    fn ports(&self) -> Vec<u16> {
        vec![self.pooler.port()]
    }

    fn pause(&self) {
        self.server.pause();
    }

    fn resume(&self) {
        self.server.resume();
    }

    fn crash(&mut self) {
        self.server.kill();
    }

    fn recover(&mut self) {
        self.server.recover();
    }
}
