//! [`Replicas`]: the evidence about servers that could take over.
//!
//! Replicas are inferred from log readers, status counters, cluster settings, or the note in `leasehold_meta` of a
//! process that saw one.

use std::sync::Arc;

use lock_core::kit::FailOver;
use lock_core::{Fact, Fault, Result};
use lock_sql::{Probed, Refusal};

use crate::client::Client;
use crate::client::variables::{Variables, named};
use crate::layout::record::{number, text};

/// The results of the probes for other servers.
#[derive(Debug)]
pub(crate) struct Replicas {
    /// MariaDB's replication counters, which need no privilege and ignore backups of the binary log.
    pub(crate) counters: Probed<Variables>,
    /// MySQL has no such counters. On MariaDB, no threads are read.
    pub(crate) threads: Probed<Threads>,
    /// True if any process has recorded a replica in the meta table.
    pub(crate) was_seen: Probed<bool>,
    pub(crate) has_several_hosts: bool,
}

/// The replication threads of a MySQL server.
#[derive(Debug, Default)]
pub(crate) struct Threads {
    pub(crate) feeds_replica: bool,
    pub(crate) follows_source: bool,
}

const COUNTERS: [&str; 4] = ["slave_connections", "slaves_connected", "slaves_running", "wsrep_cluster_size"];

/// Without `PROCESS` the list silently omits other users, so the first statement fails in that case. The list
/// in `information_schema` is avoided: on MySQL 9 it fails if any running statement is not valid utf8mb3.
const THREADS: &str = "select count(*) from information_schema.innodb_cmp; show processlist";

const BACKUPS: &str = "select processlist_id as id from performance_schema.session_connect_attrs
    where attr_name = 'program_name' and attr_value = 'mysqlbinlog'";

const WAS_SEEN: &str = "select replica_seen is not null as was_seen from {m} where id = 1";

/// Records that a replica was seen, for processes that connect while it is disconnected.
const RECORD_REPLICA: &str = "update {m} set replica_seen = utc_timestamp(6)
    where id = 1 and (replica_seen is null or replica_seen < utc_timestamp(6) - interval 1 day)";

const DECLARE: &str = "declare failover=none if no server ever takes over, or failover=synchronous if only one server \
                       is writable and a successor has every commit";

impl Replicas {
    /// Runs the probes, and records a connected replica in the meta table.
    pub(crate) async fn read(client: &Arc<Client>, variables: &Variables) -> Result<Replicas> {
        let counters = client.probe(&format!("show global status {}", named(&COUNTERS))).await?;
        let noted = client.probe(WAS_SEEN).await?;
        let was_seen = noted.and_then(|reply| {
            let flag = reply.rows().next().and_then(|row| number::<u8>(row, "was_seen"));
            flag.map(|flag| flag > 0).ok_or_else(Refusal::incomplete_reply)
        });
        let replicas = Replicas {
            counters: counters.map(|reply| Variables::read(reply.rows())),
            threads: if variables.is_mariadb() { Ok(Threads::default()) } else { Threads::read(client).await? },
            was_seen,
            has_several_hosts: client.config().hosts.len() > 1,
        };
        if replicas.is_connected() {
            // This store has seen the replica, whether or not the record is written.
            drop(client.probe(RECORD_REPLICA).await);
        }
        Ok(replicas)
    }

    pub(crate) fn counter(&self, name: &str) -> Option<u64> {
        self.counters.as_ref().ok()?.number(name)
    }

    fn is_connected(&self) -> bool {
        self.counter("slaves_connected") > Some(0) || self.threads.as_ref().is_ok_and(|seen| seen.feeds_replica)
    }

    /// The fact that no lagging server can take over. `unread` is set if the server refused to show its variables.
    pub(crate) fn fact(&self, variables: &Variables, unread: Option<&Refusal>, declared: Option<FailOver>) -> Fact {
        let signs = self.signs(variables).join(", ");
        let fact = match self.blind_spot(variables, unread) {
            _ if !signs.is_empty() => {
                let reason = format!(
                    "a lagging server may be able to take over ({signs}), which could cause two holders and \
                     duplicate tokens"
                );
                Fact::refuted("replica", reason, DECLARE)
            }
            Some(unknown) => unknown,
            None => Fact::confirmed("replica", "none that could take over"),
        };
        let fact = fact.protects(Fault::FailOver);
        FailOver::declare(declared, fact)
    }

    fn signs(&self, variables: &Variables) -> Vec<&'static str> {
        let follows_source = self.threads.as_ref().is_ok_and(|seen| seen.follows_source) && !variables.is_group();
        let signs = [
            (self.is_connected(), "a replica is reading the binary log"),
            (matches!(self.was_seen, Ok(true)), "a replica was seen before"),
            (self.counter("slave_connections") > Some(0), "a replica has connected since the server started"),
            (follows_source || self.counter("slaves_running") > Some(0), "the server replicates from another"),
            (!variables.get("gtid_slave_pos").is_empty(), "the server used to replicate from another"),
            (variables.is_on("wsrep_on"), "the server is in a multi-primary Galera cluster, which has no fence"),
            (variables.is_group(), "the server is in a replication group"),
            (self.has_several_hosts, "the URL has several hosts"),
        ];
        signs.into_iter().filter(|(is_there, _)| *is_there).map(|(_, sign)| sign).collect()
    }

    /// The unknown fact, if a sign could have been missed.
    fn blind_spot(&self, variables: &Variables, unread: Option<&Refusal>) -> Option<Fact> {
        const NO_STATUS: &str = "the server's replication status cannot be read";
        let unknown = |refusal: &Refusal, reason, grant| Some(refusal.unknown_fact("replica", reason, grant, DECLARE));
        if !variables.is_known() {
            return unknown(unread.unwrap_or(&Refusal::incomplete_reply()), NO_STATUS, "permit SHOW VARIABLES");
        }
        if variables.is_mariadb() && self.counter("slaves_connected").is_none() {
            let refusal = self.counters.as_ref().err();
            return unknown(refusal.unwrap_or(&Refusal::incomplete_reply()), NO_STATUS, "permit SHOW STATUS");
        }
        if let Err(refusal) = &self.threads {
            return unknown(refusal, "this user cannot see whether the server has replicas", "grant it PROCESS");
        }
        if let Err(refusal) = &self.was_seen {
            return unknown(refusal, "the record of earlier replicas cannot be read", "grant SELECT on the meta table");
        }
        None
    }
}

impl Threads {
    async fn read(client: &Arc<Client>) -> Result<Probed<Threads>> {
        let reply = match client.probe(THREADS).await? {
            Ok(reply) => reply,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let Some(processes) = reply.results.last() else { return Ok(Err(Refusal::incomplete_reply())) };
        let rows = &processes.rows;
        let has = |row, column, start| text(row, column).flatten().is_some_and(|text| text.starts_with(start));
        let readers = rows.iter().filter(|row| has(row, "Command", "Binlog Dump"));
        let mut readers: Vec<Option<u64>> = readers.map(|row| number(row, "Id")).collect();
        // A reader counts as a replica unless it is known to be a backup.
        if !readers.is_empty()
            && let Ok(backups) = client.probe(BACKUPS).await?
        {
            readers.retain(|id| backups.rows().all(|row| number(row, "id") != *id));
        }
        let follows_source = rows.iter().any(|row| has(row, "User", "system user"));
        Ok(Ok(Threads { feeds_replica: !readers.is_empty(), follows_source }))
    }
}
