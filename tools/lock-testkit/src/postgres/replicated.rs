//! [`ReplicatedPostgres`]: a primary and an asynchronous standby.

use super::server::PostgresServer;
use crate::{Server, until};

/// A primary and an asynchronous standby. A failover loses whatever the standby has not received.
#[derive(Debug)]
pub struct ReplicatedPostgres {
    primary: PostgresServer,
    standby: PostgresServer,
}

impl ReplicatedPostgres {
    /// Starts both, and waits until the standby is streaming.
    ///
    /// # Panics
    ///
    /// If they do not start.
    #[track_caller]
    pub fn start() -> ReplicatedPostgres {
        let primary = PostgresServer::start(&[]);
        let standby = PostgresServer::standby_of(&primary, &[]);
        ReplicatedPostgres { primary, standby }
    }

    /// The URL of the `postgres` database, with both hosts.
    pub fn url(&self) -> String {
        format!("postgres://postgres@127.0.0.1:{},127.0.0.1:{}/postgres", self.primary.port(), self.standby.port())
    }
}

impl Server for ReplicatedPostgres {
    fn ports(&self) -> Vec<u16> {
        vec![self.primary.port(), self.standby.port()]
    }

    fn pause(&self) {
        self.primary.pause();
        self.standby.pause();
    }

    fn resume(&self) {
        self.primary.resume();
        self.standby.resume();
    }

    fn crash(&mut self) {
        self.primary.kill();
        self.standby.kill();
    }

    fn recover(&mut self) {
        self.primary.recover();
        self.standby.recover();
    }

    fn hold_replication(&mut self) {
        let replay = |server: &PostgresServer| server.psql("select pg_last_wal_replay_lsn()");
        let sent = self.primary.psql("select pg_current_wal_lsn()");
        until("the standby to catch up", || {
            let is_behind = format!("select '{}'::pg_lsn < '{sent}'::pg_lsn", replay(&self.standby));
            (self.standby.psql(&is_behind) == "f").then_some(())
        });
        self.standby.psql("alter system set primary_conninfo = ''");
        self.standby.psql("select pg_reload_conf()");
        until("the end of the replication", || {
            (self.primary.psql("select count(*) from pg_stat_replication") == "0").then_some(())
        });
    }

    fn fail_over(&mut self) {
        self.primary.kill();
        self.standby.promote();
    }
}
