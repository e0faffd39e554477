//! [`ServerStatus`]: the settings and replicas of a server, and the guarantees that follow from them.

use std::time::{Duration, SystemTime};

use lock_core::kit::ClockOffset;
use lock_core::kit::sql::FailOver;
use lock_core::{ClockKind, Expiry, Fault, Faults, Guarantees, Offers, Result, WaitStyle};

use crate::database::Database;
use crate::reply::{Reply, number, text};
use crate::statement::Statement;
use crate::variables::{Variables, named};

/// The settings and replicas of a server. What is unknown counts as the worst.
#[derive(Debug, Default)]
pub(crate) struct ServerStatus {
    pub(crate) server: String,
    pub(crate) variables: Variables,
    /// Signs of a server that could take over, now or in the past.
    pub(crate) replica_signs: Vec<&'static str>,
    pub(crate) declared: Option<FailOver>,
    /// Something on the way sends what only reads to another server than the rest.
    pub(crate) is_split: bool,
    /// Number of servers in its Galera cluster, of which a majority must reach each other.
    pub(crate) galera_servers: Option<usize>,
    pub(crate) clock: ClockOffset,
}

/// The guarantees of lease rows on a server that syncs every commit, where no server that lacks a
/// commit can take over.
///
/// A lease ends by the server's wall clock, so that a step of that clock ends or prolongs it, and a
/// pause of the machine may be followed by one; a token does not notice.
pub(crate) const AT_BEST: Guarantees = Guarantees::NONE
    .records_survive(Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver]))
    .tokens_survive(Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver, Fault::ClockStep, Fault::Pause]))
    .expiry(Expiry::Ttl(ClockKind::Wall))
    .waiting(WaitStyle::Polled)
    .offers(Offers::ALL);

const VARIABLES: [&str; 10] = [
    "group_replication_group_name",
    "gtid_slave_pos",
    "innodb_doublewrite",
    "innodb_flush_log_at_trx_commit",
    "innodb_flush_method",
    "log_bin",
    "sync_binlog",
    "version",
    "version_comment",
    "wsrep_on",
];

const COUNTERS: [&str; 5] =
    ["com_register_slave", "com_register_replica", "slaves_connected", "slaves_running", "wsrep_cluster_size"];

/// The sign of a replica that is there now.
const IS_FED: &str = "a replica is reading the binary log";

/// The server that a statement reaches, and its clock.
const WHICH_SERVER: &str = "select concat_ws(' ', @@hostname, @@port, @@server_id) as which,
    timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) as clock";

/// The replicas that fetch the log, and the users that may do so and not write, as far as this user
/// may see either.
const REPLICAS: &str = "select
    (select count(*) from information_schema.processlist where command like 'Binlog Dump%') as dumps,
    (select count(distinct grantee) from information_schema.user_privileges r
     where privilege_type = 'REPLICATION SLAVE' and not exists (
         select 1 from information_schema.user_privileges w
         where w.grantee = r.grantee and w.privilege_type = 'INSERT')) as users";

/// The note of a replica by any program that saw one.
const WAS_SEEN: &str = "select replica_seen is not null as was_seen from {m} where id = 1";

/// Records that a replica was seen, for processes that connect while it is away.
const RECORD_REPLICA: &str = "update {m} set replica_seen = utc_timestamp(6)
    where id = 1 and (replica_seen is null or replica_seen < utc_timestamp(6) - interval 1 day)";

impl ServerStatus {
    pub(crate) async fn read(database: &Database) -> Result<ServerStatus> {
        let shown = format!("show global variables {}; show global status {}", named(&VARIABLES), named(&COUNTERS));
        let reply = run(database, &shown).await?;
        let variables = Variables::read(reply.rows());
        let which = |reply: &Reply| reply.rows().next().and_then(|row| text(row, "which").flatten().map(str::to_owned));
        let reads = which(&run(database, WHICH_SERVER).await?);
        let asked = SystemTime::now();
        let writer = run(database, &format!("start transaction; {WHICH_SERVER}; commit")).await?;
        let clock = ClockOffset::of(Duration::from_micros(count(&writer, "clock")), asked);
        let replicas = run(database, REPLICAS).await?;
        let was_seen = match run(database, WAS_SEEN).await {
            Err(error) if error.is_retryable() => return Err(error),
            // Where the table is gone, that is a finding of its own.
            noted => noted.is_ok_and(|noted| count(&noted, "was_seen") > 0),
        };
        let cluster_size = variables.number("wsrep_cluster_size").and_then(|size| usize::try_from(size).ok());
        let galera_servers = cluster_size.filter(|size| *size > 0 && variables.is_on("wsrep_on"));
        let replica_signs = replica_signs(database, &variables, &replicas, was_seen);
        if replica_signs.contains(&IS_FED) {
            record_replica(database).await;
        }
        Ok(ServerStatus {
            server: reply.server.to_string(),
            variables,
            replica_signs,
            declared: database.config().failover,
            is_split: reads != which(&writer),
            galera_servers,
            clock,
        })
    }

    /// The kind of fail-over, declared or detected.
    pub(crate) fn failover(&self) -> FailOver {
        let detected = if self.replica_signs.is_empty() { FailOver::None } else { FailOver::Asynchronous };
        self.declared.unwrap_or(detected)
    }

    /// The faults through which it can lose commits that were answered.
    pub(crate) fn lost_by(&self) -> Faults {
        let (mut lost, variables) = (Faults::NONE, &self.variables);
        match variables.get("innodb_flush_log_at_trx_commit") {
            "1" | "3" => {}
            "2" => lost = lost | Fault::PowerLoss.into(),
            _ => lost = lost | Faults::of(&[Fault::Crash, Fault::PowerLoss]),
        }
        let is_log_lazy = variables.is_on("log_bin") && variables.number("sync_binlog") != Some(1);
        let writes_once = ["off", "0", "detect_only"];
        let is_unsynced = ["littlesync", "nosync"].contains(&variables.get("innodb_flush_method"));
        let is_torn = writes_once.contains(&variables.get("innodb_doublewrite").to_lowercase().as_str());
        if is_log_lazy || is_unsynced || is_torn {
            lost = lost | Fault::PowerLoss.into();
        }
        lost
    }

    /// The guarantees of a store on this server.
    pub(crate) fn guarantees(&self) -> Guarantees {
        let mut lost = self.lost_by();
        if self.failover() == FailOver::Asynchronous {
            lost = lost | Fault::FailOver.into();
        }
        let tokens = AT_BEST.tokens_survive.unwrap_or_default() - lost;
        AT_BEST.records_survive(AT_BEST.records_survive - lost).tokens_survive(tokens)
    }
}

async fn run(database: &Database, sql: &str) -> Result<Reply> {
    let statement = Statement::new("inspecting the server", database.config().table.with_names(sql));
    database.run(statement.with(&[])).await
}

/// The signs of a server that could take over.
fn replica_signs(database: &Database, variables: &Variables, replicas: &Reply, was_seen: bool) -> Vec<&'static str> {
    let counts = |name: &str| variables.number(name) > Some(0);
    let signs = [
        (count(replicas, "dumps") > 0 || counts("slaves_connected"), IS_FED),
        (was_seen, "a replica was seen before"),
        (count(replicas, "users") > 0, "a replication user exists"),
        (
            counts("com_register_slave") || counts("com_register_replica"),
            "a replica has connected since the server started",
        ),
        (counts("slaves_running"), "the server replicates from another"),
        (!variables.get("gtid_slave_pos").is_empty(), "the server used to replicate from another"),
        (variables.is_on("wsrep_on"), "the server is in a multi-primary Galera cluster"),
        (!variables.get("group_replication_group_name").is_empty(), "the server is in a replication group"),
        (database.config().hosts.len() > 1, "the URL has several hosts"),
    ];
    signs.into_iter().filter(|(is_there, _)| *is_there).map(|(_, sign)| sign).collect()
}

fn count(reply: &Reply, column: &str) -> u64 {
    reply.rows().next().and_then(|row| number(row, column)).unwrap_or(0)
}

async fn record_replica(database: &Database) {
    let statement = Statement::new("recording a replica", database.config().table.with_names(RECORD_REPLICA));
    if let Err(error) = database.run(statement.with(&[])).await {
        tracing::debug!(target: "leasehold", store = "mysql", %error, "could not record that a replica exists");
    }
}

#[cfg(test)]
mod tests {
    use lock_core::Severity;

    use super::*;

    /// A server with these settings in place of the right ones.
    fn server(settings: &[(&str, &str)]) -> ServerStatus {
        let right =
            [("innodb_flush_log_at_trx_commit", "1"), ("innodb_doublewrite", "ON"), ("version", "10.11.6-MariaDB")];
        ServerStatus { variables: Variables::of(right.iter().chain(settings)), ..ServerStatus::default() }
    }

    fn tokens(server: &ServerStatus) -> Faults {
        server.guarantees().tokens_survive.unwrap()
    }

    /// The codes of the findings that are worse than a plain fact.
    fn warnings(server: &ServerStatus) -> Vec<&'static str> {
        let findings = server.findings().into_iter();
        findings.filter(|finding| finding.severity > Severity::Info).map(|finding| finding.code).collect()
    }

    #[test]
    fn a_server_alone_promises_all_and_is_enough_for_correctness() {
        assert_eq!(server(&[]).guarantees(), AT_BEST);
        assert!(AT_BEST.shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty());
        assert_eq!(warnings(&server(&[])), [] as [&str; 0]);
    }

    #[test]
    fn a_server_that_could_take_over_takes_the_fail_over_away_unless_the_operator_knows_better() {
        let replicated = ServerStatus { replica_signs: vec![IS_FED], ..server(&[]) };
        assert!(!tokens(&replicated).contains(Fault::FailOver.into()));
        assert_eq!(warnings(&replicated), ["replica"]);
        let declared = ServerStatus { declared: Some(FailOver::Synchronous), ..replicated };
        assert!(tokens(&declared).contains(Fault::FailOver.into()));
        let denied = ServerStatus { declared: Some(FailOver::Asynchronous), ..server(&[]) };
        assert!(!tokens(&denied).contains(Fault::FailOver.into()));
    }

    #[test]
    fn an_even_number_of_galera_servers_is_found() {
        for (servers, is_found) in [(None, false), (Some(2), true), (Some(3), false)] {
            let server = ServerStatus { galera_servers: servers, ..server(&[]) };
            assert_eq!(warnings(&server) == ["quorum"], is_found, "{servers:?}");
        }
    }

    #[test]
    fn what_is_not_synced_is_not_promised() {
        let (power, crash) = (Faults::from(Fault::PowerLoss), Faults::of(&[Fault::Crash, Fault::PowerLoss]));
        for (settings, lost) in [
            (&[("innodb_flush_log_at_trx_commit", "2")][..], power),
            (&[("innodb_flush_log_at_trx_commit", "0")], crash),
            (&[("innodb_doublewrite", "OFF")], power),
            (&[("innodb_flush_method", "nosync")], power),
            (&[("log_bin", "ON"), ("sync_binlog", "0")], power),
            (&[("log_bin", "ON"), ("sync_binlog", "1")], Faults::NONE),
            (&[("log_bin", "OFF"), ("sync_binlog", "0")], Faults::NONE),
        ] {
            let server = server(settings);
            assert_eq!(AT_BEST.tokens_survive.unwrap() - tokens(&server), lost, "{settings:?}");
            assert_eq!(warnings(&server).len(), usize::from(!lost.is_empty()), "{settings:?}");
        }
    }

    #[test]
    fn an_old_server_and_one_of_another_make_are_found() {
        for (version, is_tried) in [("10.6.1-MariaDB", true), ("10.5.9-MariaDB-log", false), ("8.0.36", false)] {
            assert_eq!(warnings(&server(&[("version", version)])).is_empty(), is_tried, "{version}");
        }
    }
}
