//! [`Replicas`]: the evidence about servers that could take over.

use std::sync::Arc;

use lock_core::kit::sql::FailOver;
use lock_core::{Fact, Fault, Result};

use crate::client::Client;
use crate::client::variables::{Variables, named};
use crate::layout::record::{number, text};

/// The results of the probes for other servers. `None` means that a probe was refused.
#[derive(Debug, Default)]
pub(crate) struct Replicas {
    /// MariaDB's replication counters, which need no privilege and ignore backups of the binary log.
    pub(crate) counters: Option<Variables>,
    /// MySQL has no such counters.
    pub(crate) threads: Option<Threads>,
    /// True if any process has recorded a replica in the meta table.
    pub(crate) was_seen: Option<bool>,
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

impl Replicas {
    /// Runs the probes, and records a connected replica in the meta table.
    pub(crate) async fn read(client: &Arc<Client>, variables: &Variables) -> Result<Replicas> {
        let counters = client.probe(&format!("show global status {}", named(&COUNTERS))).await?;
        let noted = client.probe(WAS_SEEN).await?;
        let replicas = Replicas {
            counters: counters.map(|reply| Variables::read(reply.rows())),
            threads: if variables.is_mariadb() { None } else { Threads::read(client).await? },
            was_seen: noted.and_then(|reply| Some(number::<u8>(reply.rows().next()?, "was_seen")? > 0)),
            has_several_hosts: client.config().hosts.len() > 1,
        };
        if replicas.is_connected() {
            // This store has seen the replica, whether or not the record is written.
            drop(client.probe(RECORD_REPLICA).await);
        }
        Ok(replicas)
    }

    pub(crate) fn counter(&self, name: &str) -> Option<u64> {
        self.counters.as_ref()?.number(name)
    }

    fn is_connected(&self) -> bool {
        self.counter("slaves_connected") > Some(0) || self.threads.as_ref().is_some_and(|seen| seen.feeds_replica)
    }

    /// The fact that no lagging server can take over.
    pub(crate) fn fact(&self, variables: &Variables, declared: Option<FailOver>) -> Fact {
        const DECLARE: &str = "declare failover=none if no server ever takes over, or failover=synchronous if only \
             one server is writable and a successor has every commit";
        let signs = self.signs(variables).join(", ");
        let fact = match self.blind_spot(variables) {
            _ if !signs.is_empty() => {
                let reason = format!(
                    "a lagging server may be able to take over ({signs}), which could cause two holders and \
                     duplicate tokens"
                );
                Fact::refuted("replica", reason, DECLARE)
            }
            Some((reason, remedy)) => Fact::unknown("replica", reason, format!("{remedy}, or {DECLARE}")),
            None => Fact::confirmed("replica", "none that could take over"),
        };
        let fact = fact.protects(Fault::FailOver);
        FailOver::declare(declared, fact)
    }

    fn signs(&self, variables: &Variables) -> Vec<&'static str> {
        let follows_source = self.threads.as_ref().is_some_and(|seen| seen.follows_source) && !variables.is_group();
        let signs = [
            (self.is_connected(), "a replica is reading the binary log"),
            (self.was_seen == Some(true), "a replica was seen before"),
            (self.counter("slave_connections") > Some(0), "a replica has connected since the server started"),
            (follows_source || self.counter("slaves_running") > Some(0), "the server replicates from another"),
            (!variables.get("gtid_slave_pos").is_empty(), "the server used to replicate from another"),
            (variables.is_on("wsrep_on"), "the server is in a multi-primary Galera cluster, which has no fence"),
            (variables.is_group(), "the server is in a replication group"),
            (self.has_several_hosts, "the URL has several hosts"),
        ];
        signs.into_iter().filter(|(is_there, _)| *is_there).map(|(_, sign)| sign).collect()
    }

    /// The reason why a sign could have been missed, and its remedy.
    fn blind_spot(&self, variables: &Variables) -> Option<(&'static str, &'static str)> {
        if !variables.is_known() || variables.is_mariadb() && self.counter("slaves_connected").is_none() {
            Some(("the server's replication status cannot be read", "permit SHOW VARIABLES and SHOW STATUS"))
        } else if !variables.is_mariadb() && self.threads.is_none() {
            Some(("this user cannot see whether the server has replicas", "grant it PROCESS"))
        } else if self.was_seen.is_none() {
            Some(("the record of earlier replicas cannot be read", "grant SELECT on the meta table"))
        } else {
            None
        }
    }
}

impl Threads {
    async fn read(client: &Arc<Client>) -> Result<Option<Threads>> {
        let Some(reply) = client.probe(THREADS).await? else { return Ok(None) };
        let Some(processes) = reply.results.last() else { return Ok(None) };
        let rows = &processes.rows;
        let has = |row, column, start| text(row, column).flatten().is_some_and(|text| text.starts_with(start));
        let readers = rows.iter().filter(|row| has(row, "Command", "Binlog Dump"));
        let mut readers: Vec<Option<u64>> = readers.map(|row| number(row, "Id")).collect();
        // A reader counts as a replica unless it is known to be a backup.
        if !readers.is_empty()
            && let Some(backups) = client.probe(BACKUPS).await?
        {
            readers.retain(|id| backups.rows().all(|row| number(row, "id") != *id));
        }
        let follows_source = rows.iter().any(|row| has(row, "User", "system user"));
        Ok(Some(Threads { feeds_replica: !readers.is_empty(), follows_source }))
    }
}
