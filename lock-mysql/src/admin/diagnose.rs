//! Diagnosis of the server, its replicas and the tables.

use std::sync::Arc;

use lock_core::kit::is_interruption;
use lock_core::{Finding, Guarantees, Realm, Result};
use lock_sql::connections_finding;

use crate::admin::guarantees::ServerStatus;
use crate::admin::{fence_rows, init};
use crate::client::Client;

/// The finding codes that every diagnosis includes.
pub(crate) const FINDING_CODES: &[&str] = &[
    "version",
    "durability",
    "table",
    "queue",
    "replica",
    "quorum",
    "proxy",
    "connections",
    "clock",
    "guarantees",
    "realm",
];

/// Probes the server and the tables again, and compares them with the store's `promised` guarantees and `known` realm.
pub(crate) async fn findings(client: &Arc<Client>, promised: &Guarantees, known: &Realm) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    let config = client.config();
    let read_realm = async { init::read(client).await.map(|meta| meta.realm) };
    let realm = lock_sql::begin_diagnosis(config.connect_timeout, config.response_timeout, read_realm).await?;
    match &realm {
        Ok(_) => findings.push(table_finding(client).await),
        Err(error) if is_interruption(error) => return Err(error.clone()),
        Err(_) => {}
    }
    let server = ServerStatus::read(client).await?;
    let outsiders = if config.hosts.len() > 1 { client.dialer().outsiders().await } else { Vec::new() };
    findings.extend(server.findings(&outsiders));
    findings.push(lock_sql::queue_finding(server.has_queue));
    findings.push(connections_finding(config.connections, client.is_borrowed()));
    findings.push(Finding::guarantees(promised, &server.guarantees()));
    Ok(lock_sql::complete_diagnosis(findings, FINDING_CODES, realm, known))
}

async fn table_finding(client: &Arc<Client>) -> Finding {
    match fence_rows::are_consistent(client).await {
        Ok(true) => Finding::info("table", "the tables exist and are transactional"),
        Ok(false) => Finding::error(
            "table",
            "the fence tables do not match the leases, as after an inconsistent dump, so they can admit a stale \
             holder; run `leasehold init URL` to repair them",
        ),
        Err(error) => Finding::warning("table", format!("the fence tables could not be checked: {error}")),
    }
}
