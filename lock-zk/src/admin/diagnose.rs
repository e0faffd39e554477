//! The findings about the servers, the ensemble and its data.

use std::time::Duration;

use futures_util::future::{BoxFuture, join, join4};
use lock_core::kit::ask_plainly;
use lock_core::kit::erased::join_all;
use lock_core::{Effect, Error, ErrorExt as _, Evidence, Fact, Finding, Realm, Result, Severity};
use zookeeper_client::Acls;

use super::guarantees::{Ensemble, read_voters};
use crate::client::nodes::{PrefixAccess, prefix_access};
use crate::client::{RETRY_INTERVAL, retry_unavailable};
use crate::config::ZkConfig;
use crate::protocol::Context;

/// The number of checks of a server that reports no log syncs. It may be about to make its first write since it
/// started.
const SYNC_PROBES: usize = 5;

/// The outcome of sending one server the four-letter command `srvr`.
enum ServerStatus {
    /// The command is not sent over TLS.
    NotAsked,
    /// The server did not respond, for this reason.
    Unreachable(String),
    /// The server's response.
    Reported(String),
}

impl ServerStatus {
    async fn ask(config: &ZkConfig, server: &str) -> ServerStatus {
        if config.tls.is_some() {
            return ServerStatus::NotAsked;
        }
        let limit = probe_timeout(config);
        match tokio::time::timeout(limit, ask_plainly(server, "srvr")).await {
            Ok(Ok(response)) => ServerStatus::Reported(response),
            Ok(Err(error)) => ServerStatus::Unreachable(error.to_string()),
            Err(_) => ServerStatus::Unreachable(format!("timed out after {limit:?}")),
        }
    }

    fn findings(&self) -> Vec<Finding> {
        match self {
            ServerStatus::NotAsked => {
                let text = "not checked: the four-letter command srvr is sent only without TLS";
                vec![Finding::info("server", text), Finding::info("version", text)]
            }
            ServerStatus::Unreachable(why) => vec![Finding::warning("server", format!("unreachable: {why}"))],
            ServerStatus::Reported(response) => status_findings(response).into(),
        }
    }
}

/// Returns the findings about each server, and about the ensemble.
///
/// # Errors
///
/// The error of the ensemble, if every server is unreachable too.
pub(crate) async fn diagnose(cx: &Context, known: &Ensemble) -> Result<Vec<Finding>> {
    let config = cx.client.config();
    let statuses = join_all(config.servers.iter().map(|server| ServerStatus::ask(config, server)));
    let (statuses, ensemble) = join(statuses, ensemble_findings(cx, known)).await;
    let is_every_server_unreachable = statuses.iter().all(|status| matches!(status, ServerStatus::Unreachable(_)));

    let mut findings = Vec::new();
    for (server, status) in config.servers.iter().zip(&statuses) {
        for finding in status.findings() {
            findings.push(finding.about(server));
        }
    }
    match ensemble {
        Ok(found) => findings.extend(found),
        // Nothing has responded, so there is nothing to diagnose.
        Err(error) if is_every_server_unreachable => return Err(error),
        // Failing would discard the findings that show which servers are down.
        Err(error) => {
            let text = format!("locks cannot be acquired or renewed: {error}");
            findings.push(Finding::error("quorum", text));
        }
    }
    findings.extend([
        Finding::info("tick", format!("{:?}", cx.tick)),
        Finding::shortest_ttl(cx.min_ttl(), "minSessionTimeout and tickTime"),
    ]);
    // This comes last, because opening a session above made every server write to its log.
    findings.extend(join_all(config.servers.iter().map(|server| sync_finding(config, server))).await);
    Ok(findings)
}

/// The finding `sync` about one server.
async fn sync_finding(config: &ZkConfig, server: &str) -> Finding {
    let fact = sync_fact(config, server).await.about(server);
    let mut finding = fact.clone().declared_durable(config.durable).finding();
    if config.durable.is_none() {
        // The guarantees then assume that the log is synced, so only evidence against that needs attention.
        finding.severity = if fact.evidence == Evidence::Refuted { Severity::Error } else { Severity::Info };
    }
    finding
}

async fn sync_fact(config: &ZkConfig, server: &str) -> Fact {
    const CODE: &str = "sync";
    let unknown = |why: &str| Fact::unknown(CODE, why, "add durable=false if the servers have forceSync=no");
    if config.tls.is_some() {
        return unknown("the four-letter command mntr is sent only without TLS");
    }
    for _ in 0..SYNC_PROBES {
        let answer = tokio::time::timeout(probe_timeout(config), ask_plainly(server, "mntr")).await;
        let syncs = match answer {
            Ok(Ok(response)) => count_syncs(&response),
            Ok(Err(_)) | Err(_) => None,
        };
        match syncs {
            None => return unknown("no response to the four-letter command mntr"),
            Some(0) => tokio::time::sleep(RETRY_INTERVAL).await,
            Some(_) => return Fact::confirmed(CODE, "the log is synced to disk"),
        }
    }
    let reason = "the log is not synced to disk, so a power loss can lose locks and tokens";
    Fact::refuted(CODE, reason, "remove forceSync=no, or add durable=false")
}

/// Returns the findings that need a session.
///
/// # Errors
///
/// If the ensemble does not serve reads.
async fn ensemble_findings(cx: &Context, known: &Ensemble) -> Result<[Finding; 5]> {
    let config = cx.client.config();
    let node = cx.realm.clone();
    let read_realm = |client| async move { node.read(&client).await };
    let (access, voters, stored_realm, longest_session) = join4(
        limited(config, || access_finding(cx)),
        limited(config, || cx.client.read(read_voters)),
        limited(config, || cx.client.read(read_realm.clone())),
        limited(config, || cx.client.longest_session()),
    )
    .await;

    // These two reads succeed even if their node is missing or forbidden. So a failure concerns the whole ensemble.
    let voters = voters?;
    let access = access?;

    // These two can fail while the ensemble works, so each failure is a finding: the realm's node may be unreadable,
    // and a server at its connection limit opens no further session.
    let realm = realm_finding(&cx.realm.realm(), stored_realm);
    let longest_ttl = longest_ttl_finding(longest_session);

    let current = Ensemble { voters, ..known.clone() };
    let guarantees = Finding::guarantees(&known.guarantees(), &current.guarantees());
    Ok([current.quorum().finding(), longest_ttl, access, guarantees, realm])
}

fn longest_ttl_finding(longest_session: Result<Duration>) -> Finding {
    match longest_session {
        Ok(ttl) => Finding::longest_ttl(ttl, "maxSessionTimeout"),
        Err(error) => {
            Finding::error("longest-ttl", format!("cannot open a session, so locks cannot be acquired: {error}"))
        }
    }
}

fn access_finding(cx: &Context) -> BoxFuture<'_, Result<Finding>> {
    Box::pin(async move {
        let base = cx.layout.base().to_owned();
        let mut access = cx.client.read(|client| prefix_access(client, base)).await?;
        if cx.acls == Acls::anyone_all() {
            // Without a login, this process creates nodes that anyone may change, whatever the prefix allows.
            access = PrefixAccess::Open;
        }
        let fact = match access {
            PrefixAccess::Open => {
                let remedy = "log in, and restrict the ACLs of their parent nodes";
                Fact::refuted("access", "any client can delete the locks", remedy)
            }
            PrefixAccess::Missing => Fact::unknown("access", "the prefix has been deleted", "reconnect"),
            PrefixAccess::Unreadable => {
                Fact::unknown("access", "cannot read the ACL of the prefix", "grant this user READ on it")
            }
            PrefixAccess::Restricted => {
                Fact::confirmed("access", "only the users in the prefix's ACL may delete the locks")
            }
        };
        Ok(fact.finding())
    })
}

/// The time limit for one probe. It is below the limit for opening a session, so that one unresponsive server does not
/// discard the findings about the others.
fn probe_timeout(config: &ZkConfig) -> Duration {
    config.connect_timeout * 4 / 5
}

/// Runs a read-only probe with a time limit. It is retried while the connection is lost, because one dead server says
/// nothing about the ensemble.
fn limited<'a, T: Send + 'static>(
    config: &ZkConfig,
    probe: impl Fn() -> BoxFuture<'a, Result<T>> + Send + 'a,
) -> BoxFuture<'a, Result<T>> {
    let limit = probe_timeout(config);
    let retrying = retry_unavailable(limit, probe);
    Box::pin(async move {
        let answer = tokio::time::timeout(limit, retrying).await;
        answer.unwrap_or_else(|_| Err(Error::no_answer("the ensemble", limit, Effect::None)))
    })
}

fn realm_finding(known: &Realm, now: Result<Option<Realm>>) -> Finding {
    match now {
        Ok(Some(now)) if now == *known => Finding::info("realm", known.to_string()),
        Ok(now) => {
            let now = now.map_or_else(|| "no realm".to_owned(), |now| format!("realm {now}"));
            Finding::error("realm", format!("the store has {now}, but this process expects {known}; reconnect"))
        }
        Err(error) => Finding::error("realm", format!("cannot read the realm: {error}")),
    }
}

/// Parses a response to `srvr`.
fn status_findings(answer: &str) -> [Finding; 2] {
    let field = |key: &str| answer.lines().find_map(|line| line.strip_prefix(key)).map(str::trim);
    let Some(version) = field("Zookeeper version:") else {
        let first_line = answer.lines().next().unwrap_or("an empty response");
        let unknown = Finding::info("version", "unknown: no response to the four-letter command srvr");
        // A server that has lost its quorum.
        let server = if first_line.contains("not currently serving") {
            Finding::warning("server", format!("not serving clients: {first_line}"))
        } else {
            Finding::info("server", format!("reachable, but does not report its state: {first_line}"))
        };
        return [server, unknown];
    };
    let version = version.split([',', '-']).next().unwrap_or(version);
    let mode = field("Mode:").unwrap_or("unknown");
    let connections = field("Connections:").unwrap_or("an unknown number of");
    let server = format!("reachable, mode {mode}, with {connections} connections");
    [Finding::info("server", server), Finding::info("version", version)]
}

/// Parses the number of log syncs since startup from a response to `mntr`.
fn count_syncs(answer: &str) -> Option<u64> {
    answer.lines().find_map(|line| line.strip_prefix("zk_cnt_fsynctime"))?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use lock_core::Severity;

    use super::*;

    #[test]
    fn server_state_is_parsed_from_srvr() {
        let answer = "Zookeeper version: 3.8.0-5a02, built on 2022\nConnections: 3\nMode: follower\n";
        let [server, version] = status_findings(answer);
        assert_eq!((&*version.text, server.severity), ("3.8.0", Severity::Info));
        assert_eq!(server.text, "reachable, mode follower, with 3 connections");
    }

    #[test]
    fn sync_count_is_parsed_from_mntr() {
        assert_eq!(count_syncs("zk_version\t3.8.0\nzk_cnt_fsynctime\t17\nzk_sum_fsynctime\t40\n"), Some(17));
        assert_eq!(count_syncs("mntr is not executed because it is not in the whitelist.\n"), None);
    }

    #[test]
    fn disabled_srvr_is_info_and_not_serving_is_a_warning() {
        for (answer, severity) in [
            ("srvr is not executed because it is not in the whitelist.\n", Severity::Info),
            ("This ZooKeeper instance is not currently serving requests\n", Severity::Warning),
        ] {
            let [server, version] = status_findings(answer);
            assert_eq!((server.severity, version.severity), (severity, Severity::Info), "{answer}");
        }
    }
}
