//! [`ServerStatus`]: the facts about a server, and the guarantees that follow from them.
//!
//! A refused probe only leaves its fact unknown. The remedy names a privilege only if the server denied one.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use lock_core::kit::{ClockOffset, FailOver};
use lock_core::{Fact, Fault, Faults, Finding, Guarantees, Result, WaitStyle};
use lock_sql::{AT_BEST, Refusal};

use crate::admin::replicas::Replicas;
use crate::client::Client;
use crate::client::failover::CLUSTER_VARIABLES;
use crate::client::reply::Reply;
use crate::client::variables::{Variables, named};
use crate::error;
use crate::layout::queue;
use crate::layout::record::{number, text};

/// The results of all probes. A refused probe leaves its field empty, and never prevents locking.
#[derive(Debug)]
pub(crate) struct ServerStatus {
    pub(crate) server: String,
    pub(crate) variables: Variables,
    /// Set if the server refused to show them.
    variables_refusal: Option<Refusal>,
    pub(crate) replicas: Replicas,
    pub(crate) failover: Option<FailOver>,
    pub(crate) durable: Option<bool>,
    /// True if a proxy sends reads to another server than writes.
    pub(crate) is_split: Option<bool>,
    pub(crate) clock: Option<ClockOffset>,
    pub(crate) has_queue: bool,
}

const DURABILITY: [&str; 5] =
    ["innodb_flush_log_at_trx_commit", "innodb_flush_method", "innodb_doublewrite", "log_bin", "sync_binlog"];

const CRASH_OR_POWER_LOSS: Faults = Faults::of(&[Fault::Crash, Fault::PowerLoss]);

/// The server that a statement reaches, and its clock.
const WHICH_SERVER: &str = "select concat_ws(' ', @@hostname, @@port, @@server_id) as which,
    timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) as clock";

/// Returns true if this user's waiters are queued. For a read-only user, it describes those of the others.
async fn has_queue(client: &Arc<Client>) -> bool {
    // An interruption must not disable the queue, nor a locked table prevent opening. A request checks again.
    if !is_refused(client, queue::PROBE).await {
        return true;
    }
    let is_read_only = is_refused(client, "explain update {t} set token = 0 where false").await;
    is_read_only && !is_refused(client, "select 1 from {q} where false").await
}

async fn is_refused(client: &Arc<Client>, sql: &str) -> bool {
    matches!(client.probe(sql).await, Ok(Err(_)))
}

impl ServerStatus {
    pub(crate) async fn read(client: &Arc<Client>) -> Result<ServerStatus> {
        let names = [&DURABILITY[..], &CLUSTER_VARIABLES, &["binlog_format", "gtid_slave_pos", "version"]].concat();
        let shown = client.probe(&format!("show global variables {}", named(&names))).await?;
        let variables = Variables::read(shown.iter().flat_map(Reply::rows));
        let reader = client.probe(WHICH_SERVER).await?.ok();
        let asked = SystemTime::now();
        let writer = client.probe(&format!("start transaction; {WHICH_SERVER}; commit")).await?.ok();
        let clock = writer.as_ref().and_then(|reply| number(reply.rows().next()?, "clock"));
        let clock = clock.map(|micros| ClockOffset::of(Duration::from_micros(micros), asked));
        let which = |reply: Option<Reply>| Some(text(reply?.rows().next()?, "which")??.to_owned());
        let has_queue = has_queue(client).await;
        Ok(ServerStatus {
            server: shown.as_ref().map_or_else(|_| "mysql".to_owned(), |reply| reply.server.to_string()),
            replicas: Replicas::read(client, &variables).await?,
            variables,
            variables_refusal: shown.err(),
            failover: client.config().failover,
            durable: client.config().durable,
            is_split: which(reader).zip(which(writer)).map(|(reader, writer)| reader != writer),
            clock,
            has_queue,
        })
    }

    /// The facts on which the guarantees depend.
    pub(crate) fn facts(&self) -> [Fact; 2] {
        let replica = self.replicas.fact(&self.variables, self.variables_refusal.as_ref(), self.failover);
        [self.durability().declared_durable(self.durable), replica]
    }

    /// The guarantees of a store on this server.
    pub(crate) fn guarantees(&self) -> Guarantees {
        AT_BEST.waiting(if self.has_queue { WaitStyle::Queued } else { WaitStyle::Polled }).given(&self.facts())
    }

    /// Returns true if all writers use one server, so that a row lock can fence a transaction.
    pub(crate) fn has_one_writer(&self) -> bool {
        let variables = &self.variables;
        matches!(self.failover, Some(FailOver::None | FailOver::Synchronous))
            || variables.is_known() && !variables.is_on("wsrep_on") && !variables.is_multi_primary_group()
    }

    fn durability(&self) -> Fact {
        const DECLARE: &str = "declare durable=true if the storage keeps every commit";
        if !self.variables.is_known() {
            let refusal = self.variables_refusal.clone().unwrap_or_else(Refusal::incomplete_reply);
            let fact =
                refusal.unknown_fact("durability", "the settings cannot be read", "permit SHOW VARIABLES", DECLARE);
            return fact.protects(CRASH_OR_POWER_LOSS);
        }
        let seen = DURABILITY.map(|name| format!("{name} {}", self.variables.get(name))).join(", ");
        let lost = self.lost_by();
        if lost.is_empty() {
            return Fact::confirmed("durability", seen).protects(CRASH_OR_POWER_LOSS);
        }
        let remedy = format!(
            "set innodb_flush_log_at_trx_commit to 1, innodb_flush_method to a method that syncs, innodb_doublewrite \
             on and, with a binary log, sync_binlog to 1, or {DECLARE}"
        );
        let fact = Fact::refuted("durability", format!("{seen}: locks and tokens do not survive: {lost}"), remedy);
        fact.protects(if self.durable == Some(false) { CRASH_OR_POWER_LOSS } else { lost })
    }

    /// Returns the faults that can lose acknowledged commits.
    fn lost_by(&self) -> Faults {
        let mut lost = Faults::NONE;
        let variables = &self.variables;
        match variables.get("innodb_flush_log_at_trx_commit") {
            "1" | "3" => {}
            "2" => lost = lost | Fault::PowerLoss.into(),
            _ => lost = lost | CRASH_OR_POWER_LOSS,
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

    /// The findings about the server. `outsiders` are the other hosts that have left their cluster.
    pub(crate) fn findings(&self, outsiders: &[String]) -> Vec<Finding> {
        let [durability, replica] = self.facts().map(|fact| fact.finding());
        let clock = self.clock.map_or_else(|| unknown("clock"), |clock| clock.finding());
        let findings =
            [self.version_finding(), durability, replica, self.quorum_finding(outsiders), self.proxy_finding(), clock];
        findings.map(|finding| finding.about(&*self.server)).into()
    }

    fn version_finding(&self) -> Finding {
        if !self.variables.is_known() {
            return unknown("version");
        }
        let version = self.variables.get("version");
        let mut numbers = version.split(['.', '-']).map(|part| part.parse::<u32>().unwrap_or(0));
        let release = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
        let (major, minor) = if self.variables.is_mariadb() { (10, 6) } else { (8, 0) };
        if release >= (major, minor) {
            Finding::info("version", version)
        } else {
            Finding::warning("version", format!("{version} is older than the required {major}.{minor}"))
        }
    }

    fn quorum_finding(&self, outsiders: &[String]) -> Finding {
        if !outsiders.is_empty() {
            let text = format!("{} is skipped: {}; make it rejoin", outsiders.join(", "), error::OUTSIDE_CLUSTER);
            return Finding::warning("quorum", text);
        }
        let galera_servers = self.replicas.counter("wsrep_cluster_size").and_then(|size| usize::try_from(size).ok());
        match galera_servers.filter(|size| *size > 0 && self.variables.is_on("wsrep_on")) {
            Some(servers) => Finding::quorum(servers),
            None if self.variables.is_group() => Finding::info("quorum", "online in a group that has a majority"),
            None => Finding::info("quorum", "a single server, not in a cluster or group"),
        }
    }

    fn proxy_finding(&self) -> Finding {
        match self.is_split {
            None => unknown("proxy"),
            Some(false) => Finding::info("proxy", "all statements go to one server"),
            Some(true) => {
                let text = "a proxy sends reads to another server, so lock status may be stale and waiters may wake late; \
                     route all statements to the primary";
                Finding::warning("proxy", text)
            }
        }
    }
}

fn unknown(code: &'static str) -> Finding {
    Finding::warning(code, "unknown: the probe failed")
}

#[cfg(test)]
mod tests {
    use lock_core::Severity;

    use super::*;
    use crate::admin::replicas::Threads;

    /// Returns a safely configured server, with these settings and counters overridden.
    fn server(settings: &[(&str, &str)]) -> ServerStatus {
        let right = [
            ("innodb_flush_log_at_trx_commit", "1"),
            ("innodb_doublewrite", "ON"),
            ("version", "10.11.6-MariaDB"),
            ("slaves_connected", "0"),
        ];
        let shown = || Variables::of(right.iter().chain(settings));
        let counters = Ok(shown());
        let threads = Ok(Threads::default());
        ServerStatus {
            variables: shown(),
            replicas: Replicas { counters, threads, was_seen: Ok(false), has_several_hosts: false },
            is_split: Some(false),
            has_queue: true,
            clock: Some(ClockOffset::default()),
            server: String::new(),
            variables_refusal: None,
            failover: None,
            durable: None,
        }
    }

    fn tokens(server: &ServerStatus) -> Faults {
        server.guarantees().tokens_survive.unwrap()
    }

    /// Returns the codes of the warnings and errors.
    fn warnings(server: &ServerStatus) -> Vec<&'static str> {
        let findings = server.findings(&[]).into_iter();
        findings.filter(|finding| finding.severity > Severity::Info).map(|finding| finding.code).collect()
    }

    #[test]
    fn standalone_server_has_all_guarantees() {
        assert_eq!(server(&[]).guarantees(), AT_BEST);
        assert!(AT_BEST.shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty());
        assert_eq!(warnings(&server(&[])), [] as [&str; 0]);
    }

    #[test]
    fn replica_removes_failover_guarantee_unless_declared() {
        let replicated = server(&[("slaves_connected", "1")]);
        assert!(!tokens(&replicated).contains(Fault::FailOver.into()));
        assert_eq!(warnings(&replicated), ["replica"]);
        let declared = ServerStatus { failover: Some(FailOver::Synchronous), ..replicated };
        assert!(tokens(&declared).contains(Fault::FailOver.into()));
        let denied = ServerStatus { failover: Some(FailOver::Asynchronous), ..server(&[]) };
        assert!(!tokens(&denied).contains(Fault::FailOver.into()));
    }

    #[test]
    fn each_sign_of_another_server_removes_the_failover_guarantee() {
        let settings = [
            ("slave_connections", "1"),
            ("slaves_running", "1"),
            ("gtid_slave_pos", "0-1-7"),
            ("wsrep_on", "ON"),
            ("group_replication_group_name", "group"),
        ];
        for setting in settings {
            assert!(!tokens(&server(&[setting])).contains(Fault::FailOver.into()), "{setting:?}");
        }
        for (feeds_replica, follows_source) in [(true, false), (false, true)] {
            let mut server = server(&[("version", "8.4.2")]);
            server.replicas.threads = Ok(Threads { feeds_replica, follows_source });
            assert!(!tokens(&server).contains(Fault::FailOver.into()), "{:?}", server.replicas.threads);
        }
    }

    #[test]
    fn multi_primary_cluster_has_no_fence_and_catches_up_before_reads() {
        let group = ("group_replication_group_name", "group");
        for (settings, is_multi_primary) in [
            (&[][..], false),
            (&[("wsrep_on", "ON")], true),
            (&[group, ("group_replication_single_primary_mode", "ON")], false),
            (&[group, ("group_replication_single_primary_mode", "OFF")], true),
        ] {
            let server = ServerStatus { failover: Some(FailOver::Asynchronous), ..server(settings) };
            assert_eq!(server.has_one_writer(), !is_multi_primary, "{settings:?}");
            assert_eq!(server.variables.catch_up_setting().is_some(), is_multi_primary, "{settings:?}");
        }
    }

    #[test]
    fn failed_probe_removes_the_guarantees_it_checks() {
        type Denial = fn(&mut ServerStatus);
        let fail_over = Faults::from(Fault::FailOver);
        let denials: [(&str, Denial, Faults); 4] = [
            ("8.4.2", |server| server.variables = Variables::default(), CRASH_OR_POWER_LOSS | fail_over),
            ("10.11.6-MariaDB", |server| server.replicas.counters = Err(Refusal::incomplete_reply()), fail_over),
            ("8.4.2", |server| server.replicas.threads = Err(Refusal::incomplete_reply()), fail_over),
            ("8.4.2", |server| server.replicas.was_seen = Err(Refusal::incomplete_reply()), fail_over),
        ];
        for (index, (version, deny, lost)) in denials.into_iter().enumerate() {
            let mut server = server(&[("version", version)]);
            assert_eq!(server.guarantees(), AT_BEST);
            deny(&mut server);
            assert_eq!(AT_BEST.tokens_survive.unwrap() - tokens(&server), lost, "{index}");
        }
    }

    #[test]
    fn process_privilege_is_advised_only_after_a_denial() {
        for is_denied in [false, true] {
            let mut server = server(&[("version", "8.4.2")]);
            server.replicas.threads = Err(Refusal { text: "refused".to_owned(), is_denied });
            let [_, replica] = server.facts();
            assert!(!replica.holds() && replica.remedy.contains("PROCESS") == is_denied, "{replica:?}");
        }
    }

    #[test]
    fn even_galera_cluster_size_is_a_warning() {
        for (servers, is_found) in [("0", false), ("2", true), ("3", false)] {
            let server = server(&[("wsrep_on", "ON"), ("wsrep_cluster_size", servers)]);
            assert_eq!(warnings(&server).contains(&"quorum"), is_found, "{servers:?}");
        }
    }

    #[test]
    fn unsynced_commits_weaken_guarantees() {
        let power = Faults::from(Fault::PowerLoss);
        let crash = Faults::of(&[Fault::Crash, Fault::PowerLoss]);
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
    fn old_server_is_a_warning() {
        for (version, is_supported) in
            [("10.6.1-MariaDB", true), ("10.5.9-MariaDB-log", false), ("8.0.36", true), ("5.7.44", false)]
        {
            assert_eq!(warnings(&server(&[("version", version)])).is_empty(), is_supported, "{version}");
        }
    }
}
