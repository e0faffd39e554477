//! The diagnosis of an [`EtcdStore`](crate::EtcdStore): its endpoints, its cluster and its data.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{AlarmAction, AlarmType, Client as Etcd, StatusResponse};
use futures_util::future::{join, join4};
use lock_core::kit::erased::join_all;
use lock_core::{Error, ErrorKind, Finding, Guarantees, Result};

use super::guarantees::{self, ClusterFacts, sync_finding, version_finding};
use crate::client::connect::CallKind;
use crate::client::identity::RealmMark;
use crate::client::lease::{grant, revoke};
use crate::client::metrics::LogSyncs;
use crate::error::Failure;
use crate::protocol::{Context, realm};

/// The finding codes that every diagnosis includes.
pub(crate) const FINDING_CODES: &[&str] = &[
    "endpoint",
    "version",
    "database-size",
    "sync",
    "quorum",
    "alarms",
    "shortest-ttl",
    "guarantees",
    "realm",
    "access",
];

/// The time limit for cluster-wide calls, in member timeouts. It allows a failover after the loss of a leader, but is
/// below the limit for one store call, so that per-endpoint findings survive an unresponsive cluster.
const CLUSTER_TIMEOUTS: u32 = 4;

/// The fraction of a member timeout allowed for reading metrics. It is small because they are read twice.
const METRICS_TIMEOUT_DIVISOR: u32 = 4;

/// The percentage of the quota from which a database counts as nearly full.
const NEARLY_FULL_PERCENT: i64 = 80;

/// The findings about every endpoint, and about the cluster.
///
/// # Errors
///
/// The error of the cluster, if no endpoint answers.
pub(crate) async fn findings(cx: &Context, promised: &Guarantees, durable: Option<bool>) -> Result<Vec<Finding>> {
    let before = log_syncs(cx).await;
    let status = |etcd: Arc<Etcd>| async move { etcd.maintenance_client().status().await };
    let status = |index| cx.client.call_member(index, "reading the status", status);
    let endpoints = join_all((0..cx.client.endpoints.len()).map(status));
    // Meanwhile a lease is granted and revoked, which makes every member write to its log.
    let (endpoints, (voters, [alarms, shortest_ttl, realm])) = join(endpoints, cluster_findings(cx)).await;
    let after = log_syncs(cx).await;
    let is_silent = |failed: &Failure| !failed.reached || failed.error.kind() == ErrorKind::TimedOut;
    if endpoints.iter().all(|endpoint| endpoint.as_ref().is_err_and(is_silent)) {
        return Err(endpoints.into_iter().find_map(Result::err).expect("BUG: there is an endpoint").error);
    }
    let mut findings = Vec::new();
    let mut syncs = Vec::new();
    for (index, endpoint) in endpoints.into_iter().enumerate() {
        let is_synced = LogSyncs::is_synced(before[index], after[index]);
        syncs.push(guarantees::sync(is_synced, durable));
        match endpoint {
            Ok(status) => {
                let version = version_finding(status.version(), matches!(voters, Ok(1)));
                let found = [role_finding(&status), version, size_finding(&status), sync_finding(is_synced, durable)];
                findings.extend(found.map(|finding| finding.about(&cx.client.endpoints[index])));
            }
            Err(failed) => {
                let silent = Finding::warning("endpoint", format!("cannot read the status: {}", failed.error));
                findings.push(silent.about(&cx.client.endpoints[index]));
            }
        }
    }
    let now = ClusterFacts::new(voters, syncs);
    let guarantees = Finding::guarantees(promised, &now.guarantees());
    findings.extend([now.quorum_finding(), alarms, shortest_ttl, guarantees, realm, access_finding(cx).await]);
    Ok(findings)
}

/// Reports a login that keeps locks from being renewed, or protects nothing.
async fn access_finding(cx: &Context) -> Finding {
    if let Err(error) = cx.client.check_leases_are_renewable() {
        return Finding::error("access", error.to_string());
    }
    if cx.client.has_unchecked_login().await {
        let text = "the store has a login, but authentication is off, so any client can change or delete locks; run \
                    etcdctl auth enable";
        return Finding::warning("access", text);
    }
    Finding::info("access", if cx.client.sends_login() { "the store logs in" } else { "the store sends no password" })
}

/// Reads each member's counters, where available.
async fn log_syncs(cx: &Context) -> Vec<Option<LogSyncs>> {
    // A proxy forwards the metrics of an arbitrary member, which may differ between calls.
    if cx.client.is_proxied() {
        return vec![None; cx.client.endpoints.len()];
    }
    let limit = cx.client.timeout / METRICS_TIMEOUT_DIVISOR;
    let ask = |index: usize| async move {
        tokio::time::timeout(limit, LogSyncs::read(&cx.client.endpoints[index])).await.ok().flatten()
    };
    join_all((0..cx.client.endpoints.len()).map(ask)).await
}

/// The number of voters, and the findings `alarms`, `shortest-ttl` and `realm`.
async fn cluster_findings(cx: &Context) -> (Result<usize>, [Finding; 3]) {
    let alarms = async {
        let get = |etcd: Arc<Etcd>| async move {
            etcd.maintenance_client().alarm(AlarmAction::Get, AlarmType::None, None).await
        };
        let reply = cx.client.call(CallKind::Request, "reading the alarms", get).await?.value;
        let raised = reply.alarms().iter().map(|alarm| format!("{:?} at {:x}", alarm.alarm(), alarm.member_id()));
        Ok(raised.collect::<Vec<_>>())
    };
    let voters = cx.client.count_voters();
    let shortest_ttl = async {
        let (lease_id, ttl) = grant(&cx.client, Duration::from_secs(1)).await?;
        revoke(&cx.client, lease_id).await;
        Ok(ttl)
    };
    let mark = realm::load(&cx.client, &cx.keys, "reading the realm");
    let (alarms, voters, shortest_ttl, mark) =
        join4(limited(cx, alarms), limited(cx, voters), limited(cx, shortest_ttl), limited(cx, mark)).await;
    let findings = [
        alarms_finding(&alarms),
        match shortest_ttl {
            Ok(ttl) => Finding::shortest_ttl(ttl, "--election-timeout"),
            Err(error) => {
                Finding::error("shortest-ttl", format!("cannot grant a lease, so locks cannot be acquired: {error}"))
            }
        },
        realm_finding(cx, mark),
    ];
    (voters, findings)
}

async fn limited<T>(cx: &Context, call: impl Future<Output = Result<T>>) -> Result<T> {
    let limit = cx.client.timeout * CLUSTER_TIMEOUTS;
    tokio::time::timeout(limit, call).await.unwrap_or_else(|_| {
        let text = format!("the cluster timed out after {limit:?}");
        Err(Error::refused(ErrorKind::TimedOut, text))
    })
}

fn realm_finding(cx: &Context, mark: Result<Option<RealmMark>>) -> Finding {
    let known = cx.realm();
    match mark {
        Ok(Some(mark)) if mark.realm == known => Finding::info("realm", known.to_string()),
        Ok(mark) => {
            let now = mark.map_or_else(|| "no realm".to_owned(), |mark| format!("realm {}", mark.realm));
            let text = format!("the store has {now}, but this process expects {known}; reconnect");
            Finding::error("realm", text)
        }
        Err(error) => Finding::error("realm", format!("cannot read the realm: {error}")),
    }
}

fn role_finding(status: &StatusResponse) -> Finding {
    let is_leader = status.header().is_some_and(|header| header.member_id() == status.leader());
    match status.errors() {
        [] if status.leader() == 0 => Finding::warning("endpoint", "reachable, but has no leader"),
        [] if is_leader => Finding::info("endpoint", "reachable, leader"),
        [] if status.is_learner() => Finding::info("endpoint", "reachable, non-voting learner"),
        [] => Finding::info("endpoint", "reachable, follower"),
        reported => Finding::warning("endpoint", format!("reachable, but reports: {}", reported.join("; "))),
    }
}

fn size_finding(status: &StatusResponse) -> Finding {
    let size = status.db_size();
    let quota = status.db_size_quota();
    // Servers before 3.6 do not report their quota.
    if quota <= 0 {
        return Finding::info("database-size", format!("{size} bytes"));
    }
    let text = format!("{size} of {quota} bytes");
    if size / (quota / 100).max(1) >= NEARLY_FULL_PERCENT {
        let text =
            format!("{text}: writes fail when the database is full; compact and defragment it, or raise the quota");
        Finding::warning("database-size", text)
    } else {
        Finding::info("database-size", text)
    }
}

fn alarms_finding(alarms: &Result<Vec<String>>) -> Finding {
    match alarms {
        Ok(alarms) if alarms.is_empty() => Finding::info("alarms", "no active alarms"),
        Ok(alarms) => {
            let text = format!("{}: writes fail until the cause is fixed and the alarm is disarmed", alarms.join(", "));
            Finding::error("alarms", text)
        }
        Err(error) => Finding::warning("alarms", format!("cannot read the alarms: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use lock_core::{Effect, Severity};

    use super::*;

    #[test]
    fn active_alarm_is_an_error_and_unreadable_one_a_warning() {
        let denied = Err(Error::new(ErrorKind::Denied, Effect::None, "permission denied"));
        let severities = [Ok(Vec::new()), Ok(vec!["Nospace at 1".to_owned()]), denied].map(|alarms| {
            let finding = alarms_finding(&alarms);
            (finding.code, finding.severity)
        });
        let expected = [Severity::Info, Severity::Error, Severity::Warning].map(|severity| ("alarms", severity));
        assert_eq!(severities, expected);
    }
}
