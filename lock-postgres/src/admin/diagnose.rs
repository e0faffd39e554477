//! Diagnosis of the server, its standbys and the tables, in both modes.

use lock_core::kit::{is_interruption, opening_error};
use lock_core::{Finding, Guarantees, Realm, Result};
use lock_sql::{BoxFuture, connections_finding};
use sqlx::Row as _;

use crate::admin::guarantees::{Probes, ServerStatus, probe};
use crate::admin::init::{self, TableInfo};
use crate::client::Client;
use crate::config::Mode;

/// The finding codes that every diagnosis includes, in both modes.
pub(crate) const FINDING_CODES: &[&str] = &[
    "version",
    "fsync",
    "synchronous-commit",
    "table",
    "queue",
    "access",
    "standby",
    "pooler",
    "connections",
    "clock",
    "guarantees",
    "realm",
];

/// Checks the tables and the server for a new store, and logs warnings.
pub(crate) fn check(client: &Client) -> BoxFuture<'_, Result<(TableInfo, ServerStatus)>> {
    Box::pin(async move {
        let (table, server) = inspect(client).await.map_err(opening_error)?;
        lock_sql::log_warnings("postgres", &server.findings());
        Ok((table, server))
    })
}

async fn inspect(client: &Client) -> Result<(TableInfo, ServerStatus)> {
    let (table, probes) = match Probes::run_with(client, &init::query(client.config())).await? {
        Some((reply, probes)) => (init::decode(client, reply).await?, probes),
        // Separate statements show what was refused, and whether that matters.
        None => (init::read(client).await?, Probes::run(client).await?),
    };
    let table = init::adopt(client, table).await?;
    let server = ServerStatus::assess(client, probes, Some(&table)).await?;
    Ok((table, server))
}

/// Probes the server and the tables again, and compares them with the store's `promised` guarantees and `known` realm.
pub(crate) fn findings<'a>(
    client: &'a Client,
    promised: &'a Guarantees,
    known: &'a Realm,
) -> BoxFuture<'a, Result<Vec<Finding>>> {
    Box::pin(async move {
        let config = client.config();
        let read =
            lock_sql::begin_diagnosis(config.connect_timeout, config.response_timeout, init::read(client)).await?;
        let table = match read {
            Err(error) if is_interruption(&error) => return Err(error),
            table => table,
        };
        let server = ServerStatus::assess(client, Probes::run(client).await?, table.as_ref().ok()).await?;
        let mut findings = server.findings();
        findings.push(match client.config().mode {
            Mode::Rows => lock_sql::queue_finding(server.has_queue),
            Mode::Advisory(_) => Finding::info("queue", "waiters for advisory locks poll, and are served in no order"),
        });
        findings.push(commit_finding(client).await.about(&*server.server));
        findings.push(access_finding(client).await?.about(&*server.server));
        findings.push(connections_finding(client.config().connections, client.is_borrowed()));
        findings.push(Finding::guarantees(promised, &server.guarantees(client.config().mode)));
        Ok(lock_sql::complete_diagnosis(findings, FINDING_CODES, table.map(|table| table.realm), known))
    })
}

/// Reports the default `synchronous_commit`, which applies to the application's transactions. The store's transactions
/// override it.
async fn commit_finding(client: &Client) -> Finding {
    const CODE: &str = "synchronous-commit";
    match client.default_setting("synchronous_commit").await {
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

/// Lists the roles that may have write access by accident: `PUBLIC`, and those in the owner's default privileges,
/// unless the current user depends on them.
const READ_ACCESS: &str = "select
        string_agg(distinct case a.grantee when 0 then 'PUBLIC' else a.grantee::regrole::text end, ', ') as roles
    from pg_class c, aclexplode(c.relacl) a
    where c.oid in (to_regclass('{t}'), to_regclass('{m}'), to_regclass('{s}')) and not c.relrowsecurity
        and a.privilege_type in ('INSERT', 'UPDATE', 'DELETE') and a.grantee <> c.relowner
        and (a.grantee = 0 or (pg_has_role(c.relowner, 'usage') or not pg_has_role(a.grantee, 'usage')) and exists (
            select from pg_default_acl d, aclexplode(d.defaclacl) g
            where d.defaclrole = c.relowner and d.defaclobjtype = 'r' and d.defaclnamespace in (0, c.relnamespace)
                and g.grantee = a.grantee))";

async fn access_finding(client: &Client) -> Result<Finding> {
    const CODE: &str = "access";
    let sql = client.config().table.with_names(READ_ACCESS);
    Ok(match probe::<Option<String>>(client, &sql, |row| row.try_get("roles")).await? {
        Ok(None) => Finding::info(CODE, "default privileges open the tables to no other role"),
        Ok(Some(roles)) => {
            let text = format!(
                "{roles} can take or delete any lock, through public or default privileges; unless that is intended, \
                 revoke them, or use a separate schema with table=SCHEMA.leasehold"
            );
            Finding::warning(CODE, text)
        }
        Err(refusal) => Finding::info(CODE, format!("unknown: {}", refusal.text)),
    })
}
