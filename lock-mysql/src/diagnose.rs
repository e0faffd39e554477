//! The diagnosis: the server, its replicas and the tables, read anew.

use lock_core::kit::sql::{FailOver, connections_finding};
use lock_core::{Finding, Guarantees, Realm, Result, Severity};

use crate::database::Database;
use crate::server_status::ServerStatus;
use crate::tables;

/// The codes of the findings. Every answer has each of them.
pub(crate) const FINDING_CODES: &[&str] =
    &["version", "durability", "table", "replica", "quorum", "proxy", "connections", "clock", "guarantees", "realm"];

/// The findings about the server and the tables, for a store that promised this when it was opened,
/// and that knows the data as this realm.
pub(crate) async fn findings(database: &Database, promised: &Guarantees, known: &Realm) -> Result<Vec<Finding>> {
    let server = ServerStatus::read(database).await?;
    let mut findings = server.findings();
    match tables::read(database).await {
        Ok(realm) => {
            findings.push(Finding::info("table", "the tables exist and are transactional"));
            findings.push(realm_finding(&realm, known));
        }
        Err(error) if error.is_retryable() => return Err(error),
        Err(error) => {
            findings.push(Finding::error("table", error.to_string()));
            findings.push(Finding::error("realm", format!("unknown; this process expects {known}")));
        }
    }
    findings.push(connections_finding(database.config().connections, database.is_borrowed()));
    findings.push(Finding::guarantees(promised, &server.guarantees()));
    findings.sort_by_key(|finding| FINDING_CODES.iter().position(|code| *code == finding.code));
    Ok(findings)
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
        for finding in self.findings().iter().filter(|finding| finding.severity > Severity::Info) {
            tracing::warn!(target: "leasehold", store = "mysql", "{finding}");
        }
    }

    /// The findings about the server.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let findings = [
            self.version_finding(),
            self.durability_finding(),
            self.replica_finding(),
            self.quorum_finding(),
            self.proxy_finding(),
            self.clock.finding(),
        ];
        findings.map(|finding| finding.about(&*self.server)).into()
    }

    fn version_finding(&self) -> Finding {
        let version = self.variables.get("version");
        let mut numbers = version.split(['.', '-']).map(|part| part.parse::<u32>().unwrap_or(0));
        let release = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
        match version.contains("MariaDB") {
            true if release >= (10, 6) => Finding::info("version", version),
            true => Finding::warning("version", format!("{version} is older than the required 10.6")),
            false => Finding::warning(
                "version",
                format!(
                    "{version}: the store is tested on MariaDB, and uses only features that MySQL 8 also documents"
                ),
            ),
        }
    }

    fn durability_finding(&self) -> Finding {
        let settings =
            ["innodb_flush_log_at_trx_commit", "innodb_flush_method", "innodb_doublewrite", "log_bin", "sync_binlog"];
        let seen = settings.map(|name| format!("{name} {}", self.variables.get(name))).join(", ");
        match self.lost_by() {
            lost if lost.is_empty() => Finding::info("durability", seen),
            lost => {
                let text = format!(
                    "{seen}: locks and tokens do not survive: {lost}; set innodb_flush_log_at_trx_commit to 1, \
                     innodb_flush_method to a method that syncs, innodb_doublewrite on and, with a binary log, \
                     sync_binlog to 1"
                );
                Finding::warning("durability", text)
            }
        }
    }

    fn replica_finding(&self) -> Finding {
        let declared = if self.declared.is_some() { ", as declared by failover=" } else { "" };
        match self.failover() {
            FailOver::None => Finding::info("replica", format!("none that could take over{declared}")),
            FailOver::Synchronous => {
                Finding::info("replica", format!("any server that takes over has every commit{declared}"))
            }
            FailOver::Asynchronous => {
                let signs = match self.replica_signs.is_empty() {
                    true => String::new(),
                    false => format!(" ({})", self.replica_signs.join(", ")),
                };
                let text = format!(
                    "a lagging server may be able to take over{signs}, which could cause two holders and duplicate \
                     tokens; declare your setup with failover="
                );
                Finding::warning("replica", text)
            }
        }
    }

    fn quorum_finding(&self) -> Finding {
        match self.galera_servers {
            Some(servers) => Finding::quorum(servers),
            None => Finding::info("quorum", "a single server, not in a Galera cluster"),
        }
    }

    fn proxy_finding(&self) -> Finding {
        match self.is_split {
            false => Finding::info("proxy", "all statements go to one server"),
            true => {
                let text = "a proxy sends reads to another server, so lock status may be stale and waiters may wake late; \
                     route all statements to the primary";
                Finding::warning("proxy", text)
            }
        }
    }
}
