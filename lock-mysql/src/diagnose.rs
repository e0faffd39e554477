//! The diagnosis: the server, its replicas and the tables, read anew.

use lock_core::kit::sql::connections_finding;
use lock_core::{Finding, Guarantees, Realm, Result, Severity};

use crate::database::Database;
use crate::server_status::ServerStatus;
use crate::{error, fence_rows, primary, tables};

/// The codes of the findings. Every answer has each of them.
pub(crate) const FINDING_CODES: &[&str] =
    &["version", "durability", "table", "replica", "quorum", "proxy", "connections", "clock", "guarantees", "realm"];

/// The findings about the server and the tables, for a store that promised this when it was opened,
/// and that knows the data as this realm.
pub(crate) async fn findings(database: &Database, promised: &Guarantees, known: &Realm) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    match tables::read(database).await {
        Ok(realm) => {
            findings.push(table_finding(database).await);
            findings.push(realm_finding(&realm, known));
        }
        Err(error) if error.is_retryable() => return Err(error),
        Err(error) => {
            findings.push(Finding::error("table", error.to_string()));
            findings.push(Finding::error("realm", format!("unknown; this process expects {known}")));
        }
    }
    let (server, config) = (ServerStatus::read(database).await, database.config());
    let outsiders = if config.hosts.len() > 1 { primary::outsiders(config).await } else { Vec::new() };
    findings.extend(server.findings(&outsiders));
    findings.push(connections_finding(config.connections, database.pools().is_borrowed()));
    findings.push(Finding::guarantees(promised, &server.guarantees()));
    findings.sort_by_key(|finding| FINDING_CODES.iter().position(|code| *code == finding.code));
    Ok(findings)
}

async fn table_finding(database: &Database) -> Finding {
    match fence_rows::are_consistent(database).await {
        Ok(true) => Finding::info("table", "the tables exist and are transactional"),
        Ok(false) => Finding::error(
            "table",
            "the fence tables do not match the leases, as after an inconsistent dump, so they can admit a stale \
             holder; run `leasehold init URL` to repair them",
        ),
        Err(error) => Finding::warning("table", format!("the fence tables could not be checked: {error}")),
    }
}

fn realm_finding(now: &Realm, known: &Realm) -> Finding {
    if now == known {
        return Finding::info("realm", now.to_string());
    }
    let text = format!(
        "the store has realm {now}, but this process expects {known}: the data was replaced, or a new realm was \
         started; new tokens are not comparable with earlier ones"
    );
    Finding::error("realm", text)
}

impl ServerStatus {
    /// Logs the findings that are worse than a plain fact.
    pub(crate) fn warn(&self) {
        for finding in self.findings(&[]).iter().filter(|finding| finding.severity > Severity::Info) {
            tracing::warn!(target: "leasehold", store = "mysql", "{finding}");
        }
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
        match release >= (major, minor) {
            true => Finding::info("version", version),
            false => Finding::warning("version", format!("{version} is older than the required {major}.{minor}")),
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
