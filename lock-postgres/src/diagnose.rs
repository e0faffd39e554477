//! The diagnosis of both stores: the server, its standbys and the tables, read anew.

use lock_core::kit::sql::{FailOver, connections_finding};
use lock_core::{Finding, Guarantees, Realm, Result, Severity};

use crate::connection::ConnectionKind;
use crate::database::Database;
use crate::server_status::ServerStatus;
use crate::tables::{self, SharesTable};

/// The codes of the findings of both stores. Every answer has each of them.
pub(crate) const FINDING_CODES: &[&str] = &[
    "version",
    "fsync",
    "synchronous-commit",
    "table",
    "standby",
    "pooler",
    "connections",
    "clock",
    "guarantees",
    "realm",
];

/// The oldest version on which the stores were tried, as `server_version_num`.
const OLDEST_VERSION: i32 = 130_000;

/// The findings about the server and the tables, for a store that promised this when it was opened,
/// and that knows the data as this realm.
pub(crate) async fn findings(database: &Database, promised: &Guarantees, known: &Realm) -> Result<Vec<Finding>> {
    let table = match tables::read(database).await {
        Err(error) if error.is_retryable() => return Err(error),
        table => table,
    };
    let (is_logged, shares) = match &table {
        Ok(table) => (table.is_logged, table.shares),
        Err(_) => (false, SharesTable::Missing),
    };
    let server = ServerStatus::read(database, is_logged, shares).await?;
    let mut findings = server.findings();
    findings.push(commit_finding(database).await.about(&*server.server));
    findings.push(connections_finding(database.config().connections, database.is_borrowed()));
    match table {
        Ok(table) => findings.push(realm_finding(&table.realm, known)),
        Err(error) => {
            findings.retain(|finding| finding.code != "table");
            findings.push(Finding::error("table", error.to_string()));
            findings.push(Finding::error("realm", format!("unknown; this process expects {known}")));
        }
    }
    findings.push(Finding::guarantees(promised, &server.guarantees(database.config().mode)));
    findings.sort_by_key(|finding| FINDING_CODES.iter().position(|code| *code == finding.code));
    Ok(findings)
}

/// The finding `synchronous-commit`: what transactions get that do not set it, as those of the program
/// that locks. The store's own set it.
async fn commit_finding(database: &Database) -> Finding {
    const CODE: &str = "synchronous-commit";
    match database.default_setting("synchronous_commit").await {
        Ok(value) if value == "off" => {
            let text = "off by default: a crash can lose writes that your application committed under a lock; turn it on \
                 for your user or database (locks and tokens are not affected, because their transactions turn it \
                 on)";
            Finding::warning(CODE, text)
        }
        Ok(value) => Finding::info(CODE, value),
        Err(error) => Finding::info(CODE, format!("unknown: {error}")),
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
        for finding in self.findings().iter().filter(|finding| finding.severity > Severity::Info) {
            tracing::warn!(target: "leasehold", store = "postgres", "{finding}");
        }
    }

    /// The findings about the server and its table.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let findings = [
            self.version_finding(),
            self.fsync_finding(),
            self.table_finding(),
            self.standby_finding(),
            self.pooler_finding(),
            self.clock_finding(),
        ];
        findings.map(|finding| finding.about(&*self.server)).into()
    }

    fn version_finding(&self) -> Finding {
        let version = format!("{}.{}", self.version / 10_000, self.version % 10_000);
        match self.version < OLDEST_VERSION {
            true => Finding::warning("version", format!("{version} is older than 13 and has not been tested")),
            false => Finding::info("version", version),
        }
    }

    fn fsync_finding(&self) -> Finding {
        let on = |is_on| if is_on { "on" } else { "off" };
        let seen = format!("fsync {}, full_page_writes {}", on(self.has_fsync), on(self.has_full_page_writes));
        match self.has_fsync && self.has_full_page_writes {
            true => Finding::info("fsync", seen),
            false => {
                let text = "a power loss can lose locks and tokens; turn both on";
                Finding::warning("fsync", format!("{seen}: {text}"))
            }
        }
    }

    fn table_finding(&self) -> Finding {
        let text = match (self.is_logged, self.shares) {
            (true, SharesTable::Ready) => return Finding::info("table", "the table is WAL-logged"),
            (false, _) => {
                "the table is unlogged, so a crash empties it and tokens restart; run alter table … set logged"
            }
            (true, SharesTable::Missing) => {
                "the table is from an earlier version, without read locks and semaphores; run `leasehold init URL` \
                 to add them"
            }
            (true, SharesTable::Denied) => {
                "read locks and semaphores are unavailable; grant this user the privileges on the shares table \
                 listed in docs/stores/postgres.md"
            }
        };
        Finding::warning("table", text)
    }

    fn standby_finding(&self) -> Finding {
        let declared = if self.declared.is_some() { ", as declared by failover=" } else { "" };
        match self.failover() {
            FailOver::None => Finding::info("standby", format!("none that could take over{declared}")),
            FailOver::Synchronous => {
                let text = format!("{} connected, each with every commit{declared}", self.standbys);
                Finding::info("standby", text)
            }
            FailOver::Asynchronous => {
                let signs = match self.standby_signs.is_empty() {
                    true => String::new(),
                    false => format!(" (none is connected now, but {})", self.standby_signs.join(", ")),
                };
                let text = format!(
                    "a lagging standby may be able to take over{signs}, which could cause two holders and duplicate \
                     tokens; set synchronous_standby_names, or declare your setup with failover="
                );
                Finding::warning("standby", text)
            }
        }
    }

    fn clock_finding(&self) -> Finding {
        match self.clock {
            Some(clock) => clock.finding(),
            None => Finding::info("clock", "not relevant: advisory locks end with their connection"),
        }
    }

    fn pooler_finding(&self) -> Finding {
        match self.connection {
            ConnectionKind::Direct => Finding::info("pooler", "no pooler that shares connections was detected"),
            ConnectionKind::Pooled => {
                let text = "a pooler shares connections, so waiters poll instead of being notified of releases; connect \
                     directly to the server, or use session pooling";
                Finding::warning("pooler", text)
            }
        }
    }
}
