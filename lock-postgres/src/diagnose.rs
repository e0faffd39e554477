//! The diagnosis of both stores: the server, its standbys and the tables, read anew.

use lock_core::kit::sql::connections_finding;
use lock_core::{Fact, Finding, Guarantees, Realm, Result, Severity};
use sqlx::Row as _;

use crate::connection::ConnectionKind;
use crate::database::Database;
use crate::server_status::{ServerStatus, probe};
use crate::tables::{self, SharesTable};

/// The codes of the findings of both stores. Every answer has each of them.
pub(crate) const FINDING_CODES: &[&str] = &[
    "version",
    "fsync",
    "synchronous-commit",
    "table",
    "access",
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
    let server = ServerStatus::read(database, table.as_ref().ok()).await?;
    let mut findings = server.findings();
    findings.push(commit_finding(database).await.about(&*server.server));
    findings.push(access_finding(database).await.about(&*server.server));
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

/// The roles that may change the tables although nobody granted it on purpose: `PUBLIC`, and those of the
/// owner's default privileges, unless the current user depends on them.
const READ_ACCESS: &str = "select
        string_agg(distinct case a.grantee when 0 then 'PUBLIC' else a.grantee::regrole::text end, ', ') as roles
    from pg_class c, aclexplode(c.relacl) a
    where c.oid in (to_regclass('{t}'), to_regclass('{m}'), to_regclass('{s}')) and not c.relrowsecurity
        and a.privilege_type in ('INSERT', 'UPDATE', 'DELETE') and a.grantee <> c.relowner
        and (a.grantee = 0 or (pg_has_role(c.relowner, 'usage') or not pg_has_role(a.grantee, 'usage')) and exists (
            select from pg_default_acl d, aclexplode(d.defaclacl) g
            where d.defaclrole = c.relowner and d.defaclobjtype = 'r' and d.defaclnamespace in (0, c.relnamespace)
                and g.grantee = a.grantee))";

async fn access_finding(database: &Database) -> Finding {
    const CODE: &str = "access";
    let sql = database.config().table.with_names(READ_ACCESS);
    match probe::<Option<String>>(database, &sql, |row| row.try_get("roles")).await {
        Ok(None) => Finding::info(CODE, "default privileges open the tables to no other role"),
        Ok(Some(roles)) => {
            let text = format!(
                "{roles} can take or delete any lock, through public or default privileges; unless that is intended, \
                 revoke them, or use a separate schema with table=SCHEMA.leasehold"
            );
            Finding::warning(CODE, text)
        }
        Err(cause) => Finding::info(CODE, format!("unknown: {cause}")),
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
        let mut findings = vec![self.version_finding().about(&*self.server)];
        findings.extend(self.facts.iter().map(Fact::finding));
        let table = findings.iter_mut().find(|finding| finding.code == "table" && finding.severity == Severity::Info);
        if let Some((table, shares)) = table.zip(self.shares_finding()) {
            *table = shares.about(&*self.server);
        }
        findings.extend([self.pooler_finding(), self.clock_finding()].map(|finding| finding.about(&*self.server)));
        findings
    }

    fn version_finding(&self) -> Finding {
        let version = format!("{}.{}", self.version / 10_000, self.version % 10_000);
        match self.version < OLDEST_VERSION {
            true => Finding::warning("version", format!("{version} is older than 13 and has not been tested")),
            false => Finding::info("version", version),
        }
    }

    fn shares_finding(&self) -> Option<Finding> {
        let text = match self.shares {
            SharesTable::Ready => return None,
            SharesTable::Missing => {
                "the table is from an earlier version, without read locks, semaphores and run records; run \
                 `leasehold init URL` to add them"
            }
            SharesTable::Denied => {
                "read locks, semaphores and run records are unavailable; grant this user the privileges on the \
                 shares table listed in docs/stores/postgres.md"
            }
        };
        Some(Finding::warning("table", text))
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
                let text = "a pooler is in use, so in any pool mode waiters poll instead of being notified of \
                     releases; connect directly to the server";
                Finding::warning("pooler", text)
            }
        }
    }
}
