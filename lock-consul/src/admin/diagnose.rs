//! The diagnosis of a [`ConsulStore`](crate::ConsulStore): its agents, its servers and its data.

use std::sync::OnceLock;
use std::time::Duration;

use futures_util::future::{join, join4};
use lock_core::kit::erased::join_all;
use lock_core::{ErrorKind, Finding, Realm, Result};
use serde::Deserialize;
use tokio::time::Instant;

use super::guarantees::{AgentFacts, Facts, Probes, REDUNDANT_VOTERS};
use crate::client::{Call, CallKind};
use crate::error::Failure;
use crate::protocol::Context;
use crate::protocol::realm::RealmMark;

/// The finding codes that every diagnosis includes.
pub(crate) const FINDING_CODES: &[&str] = &[
    "endpoint",
    "version",
    "leaving",
    "persistence",
    "quorum",
    "leader",
    "failover",
    "shortest-ttl",
    "guarantees",
    "realm",
    "namespace",
];

/// The timeout of each probe. Consul holds a call for up to seven seconds during a leader election.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

/// The scope of an ACL token. Only Consul Enterprise has these fields.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TokenScope {
    namespace: Option<String>,
    partition: Option<String>,
}

/// Reports on every agent and on the datacenter. Fails if no agent answers.
pub(crate) async fn diagnose(cx: &Context, at_connect: &Facts) -> Result<Vec<Finding>> {
    let call = &Call::get(CallKind::Request, AgentFacts::ACTION, AgentFacts::PATH);
    let ask = |index| async move {
        let reply = cx.client.call_agent(index, call, PROBE_TIMEOUT).await?;
        AgentFacts::parse(reply.body()).map_err(Failure::permanent)
    };
    let agents = &cx.client.agents;
    let (facts, datacenter) = join(join_all((0..agents.len()).map(ask)), datacenter_findings(cx, at_connect)).await;
    let is_unreachable = |failure: &Failure| failure.error.kind() != ErrorKind::Denied;
    if facts.iter().all(|facts| facts.as_ref().is_err_and(is_unreachable)) {
        return Err(facts.into_iter().find_map(Result::err).expect("BUG: there is an agent").error);
    }
    let of_agents = agents.iter().zip(facts).flat_map(|(agent, facts)| {
        let findings = facts.as_ref().map_or_else(unknown_agent_findings, agent_findings);
        findings.map(|finding| finding.about(agent.address.as_str()))
    });
    Ok(of_agents.chain(datacenter).collect())
}

async fn datacenter_findings(cx: &Context, at_connect: &Facts) -> [Finding; 9] {
    let probes =
        Probes { client: &cx.client, deadline: Some(Instant::now() + PROBE_TIMEOUT), interruption: &OnceLock::new() };
    let ((facts, ttl_range), leader, mark, scope) = join4(
        probes.run(),
        probes.get::<String>("looking up the leader", "/v1/status/leader"),
        probes.limited(RealmMark::load(&cx.client, &cx.keys.realm_key())),
        probes.get("reading the ACL token", "/v1/acl/token/self"),
    )
    .await;
    [
        facts.leaving.finding(),
        facts.persistence.finding(),
        facts.voters.map_or_else(|| facts.quorum.finding(), Finding::quorum),
        match leader {
            Ok(leader) if !leader.is_empty() => Finding::info("leader", leader),
            Ok(_) => Finding::error("leader", "no leader, so locks cannot be acquired or renewed"),
            Err(error) => Finding::error("leader", format!("unknown: {error}")),
        },
        failover_finding(facts.voters),
        match ttl_range {
            Ok(range) => Finding::shortest_ttl(range.shortest, "session_ttl_min"),
            Err(error) if error.kind() == ErrorKind::Denied && !cx.shares_sessions => {
                Finding::info("shortest-ttl", "unknown: this token may only read")
            }
            Err(error) => {
                Finding::error("shortest-ttl", format!("cannot open a session, so locks cannot be acquired: {error}"))
            }
        },
        Finding::guarantees(&at_connect.guarantees(), &facts.guarantees()),
        realm_finding(&cx.realm(), mark),
        namespace_finding(scope.ok()),
    ]
}

/// This only advises, because a warning would fail the health checks of working deployments.
fn failover_finding(voters: Option<usize>) -> Finding {
    if voters.is_some_and(|voters| voters < REDUNDANT_VOTERS) {
        return Finding::info("failover", "none, so locks are unavailable while a server is down");
    }
    let text = "with Consul's default timers, replacing a lost leader can take about 20s; to survive that, use a TTL \
                of 60s, or set performance.raft_multiplier to 1 on the servers";
    Finding::info("failover", text)
}

fn realm_finding(known: &Realm, mark: Result<Option<RealmMark>>) -> Finding {
    match mark {
        Ok(Some(mark)) if mark.realm == *known => Finding::info("realm", known.to_string()),
        Ok(mark) => {
            let now = mark.map_or_else(|| "no realm".to_owned(), |mark| format!("realm {}", mark.realm));
            Finding::error("realm", format!("the store has {now}, but this process expects {known}; reconnect"))
        }
        Err(error) => Finding::error("realm", format!("cannot read the realm: {error}")),
    }
}

fn namespace_finding(scope: Option<TokenScope>) -> Finding {
    let names = scope.map(|scope| [("partition", scope.partition), ("namespace", scope.namespace)]);
    let names = names.into_iter().flatten().filter_map(|(what, name)| Some((what, name?)));
    let names = names.filter(|(_, name)| !matches!(name.as_str(), "" | "default"));
    let names: Vec<_> = names.map(|(what, name)| format!("{what} {name:?}")).collect();
    if names.is_empty() {
        return Finding::info("namespace", "no ACL token with a namespace or partition was reported");
    }
    let text = format!(
        "the ACL token puts the locks in {}, where they do not exclude clients elsewhere; check that `leasehold realm` \
         is the same for all clients",
        names.join(", ")
    );
    Finding::warning("namespace", text)
}

fn agent_findings(facts: &AgentFacts) -> [Finding; 2] {
    let role = if facts.config.server { "a server" } else { "a client agent" };
    [
        Finding::info("endpoint", format!("reachable, running as {role}")),
        if is_too_old(&facts.config.version) {
            let text = format!("{:?} lacks features that locks need; use 1.14 or later", facts.config.version);
            Finding::error("version", text)
        } else {
            Finding::info("version", facts.config.version.clone())
        },
    ]
}

fn unknown_agent_findings(failure: &Failure) -> [Finding; 2] {
    if failure.error.kind() == ErrorKind::Denied {
        let version = Finding::warning("version", "unknown: requires an ACL token with agent:read");
        return [Finding::info("endpoint", "reachable"), version];
    }
    [
        Finding::warning("endpoint", format!("unreachable: {}", failure.error)),
        Finding::warning("version", "unknown: the agent did not report it"),
    ]
}

/// True for versions before 1.14, and for unparsable ones.
fn is_too_old(version: &str) -> bool {
    let mut numbers = version.split(['.', '-', '+']).map(|part| part.parse::<u32>().ok());
    match (numbers.next().flatten(), numbers.next().flatten()) {
        (Some(major), Some(minor)) => (major, minor) < (1, 14),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use lock_core::Severity;

    use super::*;

    #[test]
    fn old_agent_version_is_an_error() {
        for (version, severity) in
            [("1.14.11", Severity::Info), ("1.13.9", Severity::Error), ("1.21.0+ent", Severity::Info)]
        {
            let json = format!(r#"{{"Config":{{"Version":"{version}","Server":true}}}}"#);
            let facts = AgentFacts::parse(json.as_bytes()).unwrap();
            assert_eq!(agent_findings(&facts).map(|finding| finding.severity), [Severity::Info, severity]);
            assert_eq!(facts.is_in_memory(), None, "a missing field is no evidence");
        }
    }
}
