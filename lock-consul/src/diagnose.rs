//! The diagnosis of a [`ConsulStore`](crate::ConsulStore): its agents, its servers and its data.

use std::time::Duration;

use futures_util::future::{join, join_all, join4};
use hyper::Method;
use hyper::body::Bytes;
use lock_core::{Error, ErrorKind, Finding, Result};

use crate::agent_facts::AgentFacts;
use crate::backend::Backend;
use crate::client::{Call, CallKind};
use crate::connect::count_voters;
use crate::error::Failure;
use crate::promises;
use crate::realm_mark::RealmMark;
use crate::ttl_range::TtlRange;

/// The codes of the findings. Every answer has each of them.
pub(crate) const FINDING_CODES: &[&str] =
    &["endpoint", "version", "leaving", "persistence", "quorum", "leader", "shortest-ttl", "guarantees", "realm"];

/// Time limit for each question: Consul keeps a call for up to seven seconds while it elects a
/// leader.
const QUESTION_TIMEOUT: Duration = Duration::from_secs(4);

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

    async fn datacenter_findings(&self) -> [Finding; 5] {
        let leader = async {
            let path = "/v1/status/leader".to_owned();
            let leader = self.client.get::<String>(CallKind::Request, "looking up the leader", path).await?;
            Ok(leader.filter(|leader| !leader.is_empty()))
        };
        let realm_key = self.layout.realm_key();
        let (voters, leader, ttl_range, mark) = join4(
            limited(count_voters(&self.client)),
            limited(leader),
            limited(TtlRange::read(&self.client)),
            limited(RealmMark::load(&self.client, &realm_key)),
        )
        .await;
        let promised = promises::of_servers(self.voters, self.is_persistent);
        let now = promises::of_servers(*voters.as_ref().unwrap_or(&self.voters), self.is_persistent);
        [
            match voters {
                Ok(voters) => Finding::quorum(voters),
                Err(error) => Finding::error("quorum", format!("cannot count the servers: {error}")),
            },
            match leader {
                Ok(Some(leader)) => Finding::info("leader", leader),
                Ok(None) => Finding::error("leader", "no leader, so locks cannot be acquired or renewed"),
                Err(error) => Finding::error("leader", format!("unknown: {error}")),
            },
            match ttl_range {
                Ok(range) => Finding::shortest_ttl(range.shortest, "session_ttl_min"),
                Err(error) => Finding::error(
                    "shortest-ttl",
                    format!("cannot open a session, so locks cannot be acquired: {error}"),
                ),
            },
            Finding::guarantees(&promised, &now),
            self.realm_finding(mark),
        ]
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

async fn limited<T>(question: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(QUESTION_TIMEOUT, question).await.unwrap_or_else(|_| {
        let text = format!("Consul timed out after {QUESTION_TIMEOUT:?}");
        Err(Error::refused(ErrorKind::TimedOut, text))
    })
}

fn agent_findings(facts: &AgentFacts) -> [Finding; 4] {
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
        match facts.leaves_when_stopped() {
            false => Finding::info("leaving", "the agent stays in the cluster when stopped"),
            true => {
                let text = "the agent leaves the cluster when stopped, which loses all locks acquired through it; connect \
                     to the servers instead, or set leave_on_terminate to false";
                Finding::warning("leaving", text)
            }
        },
        match facts.is_in_memory() {
            false => Finding::info("persistence", "not in development mode"),
            true => {
                let text = "development mode loses all locks and tokens when the agent stops; start it with a data_dir and \
                     without -dev";
                Finding::warning("persistence", text)
            }
        },
    ]
}

fn unknown_agent_findings(failure: &Failure) -> [Finding; 4] {
    let endpoint = match failure.error.kind() {
        ErrorKind::Denied => Finding::info("endpoint", "reachable"),
        _ => Finding::warning("endpoint", format!("unreachable: {}", failure.error)),
    };
    let unknown = |code| Finding::warning(code, "unknown: requires an ACL token with agent:read");
    [endpoint, unknown("version"), unknown("leaving"), unknown("persistence")]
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

    fn facts(version: &str, leaves: bool, is_in_memory: bool) -> AgentFacts {
        let json = format!(
            r#"{{"Config":{{"Version":"{version}","Server":true}},"DebugConfig":{{"DevMode":{is_in_memory},"LeaveOnTerm":{leaves}}}}}"#
        );
        AgentFacts::parse(json.as_bytes()).unwrap()
    }

    #[test]
    fn old_agents_and_those_that_leave_or_forget_are_named() {
        for (version, leaves, is_in_memory, code) in [
            ("1.14.11", false, false, None),
            ("1.13.9", false, false, Some("version")),
            ("1.21.0+ent", true, false, Some("leaving")),
            ("1.21.0", false, true, Some("persistence")),
        ] {
            let found = agent_findings(&facts(version, leaves, is_in_memory));
            let weak: Vec<_> = found.iter().filter(|finding| finding.severity > Severity::Info).collect();
            assert_eq!(weak.iter().map(|finding| finding.code).next(), code, "{weak:?}");
            assert!(weak.len() < 2, "{weak:?}");
        }
    }
}
