//! The diagnosis of a [`ConsulStore`](crate::ConsulStore): its agents, its servers and its data.

use std::time::Duration;

use futures_util::future::{join, join_all, join4};
use hyper::Method;
use hyper::body::Bytes;
use lock_core::{ErrorKind, Finding, Result};
use serde::Deserialize;
use tokio::time::Instant;

use crate::admin::agent::AgentFacts;
use crate::admin::guarantees::{Facts, Probes};
use crate::client::{Call, CallKind};
use crate::error::Failure;
use crate::protocol::Backend;
use crate::protocol::realm::RealmMark;

/// The codes of the findings. Every answer has each of them.
pub(crate) const FINDING_CODES: &[&str] = &[
    "endpoint",
    "version",
    "leaving",
    "persistence",
    "quorum",
    "leader",
    "shortest-ttl",
    "guarantees",
    "realm",
    "namespace",
];

/// Time limit for each question: Consul keeps a call for up to seven seconds while it elects a
/// leader.
const QUESTION_TIMEOUT: Duration = Duration::from_secs(4);

/// Where an ACL token belongs. Only Consul Enterprise has these fields.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TokenScope {
    namespace: Option<String>,
    partition: Option<String>,
}

impl Backend {
    /// The findings about every agent, and about the datacenter.
    ///
    /// # Errors
    ///
    /// The error of an agent, if none answers.
    pub(crate) async fn findings(&self) -> Result<Vec<Finding>> {
        let agents: Vec<_> = self.client.addresses().collect();
        let facts = join_all((0..agents.len()).map(|index| self.ask_agent(index)));
        let (facts, datacenter) = join(facts, self.datacenter_findings()).await;
        let is_silent = |failure: &Failure| failure.error.kind() != ErrorKind::Denied;
        if facts.iter().all(|facts| facts.as_ref().is_err_and(is_silent)) {
            return Err(facts.into_iter().find_map(Result::err).expect("BUG: there is an agent").error);
        }
        let mut findings = Vec::new();
        for (agent, facts) in agents.iter().zip(facts) {
            let found = match facts {
                Ok(facts) => agent_findings(&facts),
                Err(failure) => unknown_agent_findings(&failure),
            };
            findings.extend(found.into_iter().map(|finding| finding.about(*agent)));
        }
        findings.extend(datacenter);
        Ok(findings)
    }

    async fn ask_agent(&self, index: usize) -> Result<AgentFacts, Failure> {
        let (path, body) = (AgentFacts::PATH.to_owned(), Bytes::new());
        let (kind, action) = (CallKind::Request, "reading the agent's configuration");
        let call = Call { kind, action, method: Method::GET, path, body, is_repeatable: true };
        let reply = self.client.call_agent(index, &call, QUESTION_TIMEOUT).await?;
        AgentFacts::parse(reply.body()).map_err(Failure::permanent)
    }

    async fn datacenter_findings(&self) -> Vec<Finding> {
        let probes = Probes { client: &self.client, deadline: Some(Instant::now() + QUESTION_TIMEOUT) };
        let realm_key = self.layout.realm_key();
        let ((facts, ttl_range), leader, mark, scope) = join4(
            Facts::probe(probes, self.durable),
            probes.get::<String>("looking up the leader", "/v1/status/leader"),
            probes.limited(RealmMark::load(&self.client, &realm_key)),
            probes.get("reading the ACL token", "/v1/acl/token/self"),
        )
        .await;
        let others = [
            match leader {
                Ok(leader) if !leader.is_empty() => Finding::info("leader", leader),
                Ok(_) => Finding::error("leader", "no leader, so locks cannot be acquired or renewed"),
                Err(error) => Finding::error("leader", format!("unknown: {error}")),
            },
            match ttl_range {
                Ok(range) => Finding::shortest_ttl(range.shortest, "session_ttl_min"),
                Err(error) => Finding::error(
                    "shortest-ttl",
                    format!("cannot open a session, so locks cannot be acquired: {error}"),
                ),
            },
            Finding::guarantees(&self.facts.guarantees(), &facts.guarantees()),
            self.realm_finding(mark),
            namespace_finding(scope.ok()),
        ];
        facts.findings().into_iter().chain(others).collect()
    }

    fn realm_finding(&self, mark: Result<Option<RealmMark>>) -> Finding {
        let known = self.realm();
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
        match is_too_old(&facts.config.version) {
            false => Finding::info("version", facts.config.version.clone()),
            true => {
                let text = format!("{:?} lacks features that locks need; use 1.14 or later", facts.config.version);
                Finding::error("version", text)
            }
        },
    ]
}

fn unknown_agent_findings(failure: &Failure) -> [Finding; 2] {
    let endpoint = match failure.error.kind() {
        ErrorKind::Denied => Finding::info("endpoint", "reachable"),
        _ => Finding::warning("endpoint", format!("unreachable: {}", failure.error)),
    };
    [endpoint, Finding::warning("version", "unknown: requires an ACL token with agent:read")]
}

/// True for servers before 1.14, and for texts that are no version.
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
    fn old_agents_are_named() {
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
