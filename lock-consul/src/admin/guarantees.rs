//! The probes of a datacenter, and the guarantees that follow from them.

use std::collections::HashMap;
use std::sync::OnceLock;
use std::time::Duration;

use futures_util::future::{BoxFuture, join};
use lock_core::kit::{Cause, host_and_port, is_interruption};
use lock_core::{
    Error, ErrorExt as _, ErrorKind, Fact, Fault, Faults, Guarantees, LeaseLimits, Offer, Offers, Result, WaitStyle,
};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::client::{Call, CallKind, Client, NODE, NewSession, REMEDY};
use crate::layout::ttl::{LONGEST, TtlRange};

/// The fewest voters that survive the loss of one.
pub(crate) const REDUNDANT_VOTERS: usize = 3;
/// A new leader restarts the timers of minimum holds.
const HOLD_LIMITS: LeaseLimits = LeaseLimits::NONE.longest_hold(LONGEST).stretches_hold();
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// For a probe that failed without being denied, so that no privilege would help.
const UNANSWERED_REMEDY: &str = "check the servers, and that any proxy in front of them passes this request";

/// The guarantees of this many voters if every fact holds.
pub(crate) fn at_best(voters: usize) -> Guarantees {
    let offers = Offers::of(&[Offer::Permits, Offer::Publish, Offer::Linger]);
    Guarantees::of_consensus(voters).waiting(WaitStyle::Queued).offers(offers).run_records(true).limits(HOLD_LIMITS)
}

/// The results of the probes.
pub(crate) struct Facts {
    /// Sessions outlive the agent that opened them.
    pub(crate) leaving: Fact,
    /// The servers write their data to disk.
    pub(crate) persistence: Fact,
    /// The number of voters is known.
    pub(crate) quorum: Fact,
    pub(crate) voters: Option<usize>,
}

/// An agent's description of itself, which needs `agent:read`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct AgentFacts {
    pub(super) config: AgentConfig,
    /// Consul does not promise to keep these fields.
    #[serde(default)]
    debug_config: serde_json::Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct AgentConfig {
    pub(super) version: String,
    pub(super) server: bool,
    #[serde(default)]
    datacenter: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RaftConfiguration {
    servers: Vec<RaftServer>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RaftServer {
    voter: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Member {
    addr: String,
    tags: HashMap<String, String>,
}

impl AgentFacts {
    pub(super) const ACTION: &str = "reading the agent's configuration";
    pub(super) const PATH: &str = "/v1/agent/self";

    pub(super) fn parse(body: &[u8]) -> Result<AgentFacts> {
        serde_json::from_slice(body).map_err(|error| {
            Error::unexpected_reply("cannot parse the Consul agent's configuration").with_source(error)
        })
    }

    /// True for a server in development mode. `None` if the agent is not a server, or does not say.
    pub(super) fn is_in_memory(&self) -> Option<bool> {
        if !self.config.server {
            return None;
        }
        self.debug_config["DevMode"].as_bool()
    }
}

impl Facts {
    pub(crate) fn all(&self) -> [&Fact; 3] {
        [&self.leaving, &self.persistence, &self.quorum]
    }

    pub(super) fn guarantees(&self) -> Guarantees {
        at_best(self.voters.unwrap_or(REDUNDANT_VOTERS)).given(self.all())
    }

    pub(crate) fn guarantees_with(&self, range: TtlRange) -> Guarantees {
        self.guarantees().limits(HOLD_LIMITS.shortest_ttl(range.fit(Duration::ZERO)).longest_ttl(range.longest))
    }
}

/// Queries to a datacenter, with an optional common deadline.
#[derive(Clone, Copy)]
pub(crate) struct Probes<'a> {
    pub(crate) client: &'a Client,
    pub(crate) deadline: Option<Instant>,
    /// Receives the error of the first probe that was interrupted rather than refused.
    pub(crate) interruption: &'a OnceLock<Error>,
}

impl<'a> Probes<'a> {
    /// Runs all probes. The second result is an error if no session can be opened.
    pub(crate) fn run(self) -> BoxFuture<'a, (Facts, Result<TtlRange>)> {
        Box::pin(async move {
            let durable = self.client.config.durable;
            // Each concurrent probe takes a connection, and many processes of a host may start together.
            let servers = async { (self.persistence().await.declared_durable(durable), self.voters().await) };
            let ((leaving, ttl_range), (persistence, voters)) = join(self.sessions(), servers).await;
            let quorum = match &voters {
                Ok(voters) => Fact::confirmed("quorum", format!("voting servers: {voters}")),
                Err(error) if error.kind() == ErrorKind::Denied => {
                    Fact::unknown("quorum", error.to_string(), "grant operator:read")
                }
                Err(error) => Fact::unknown("quorum", error.to_string(), UNANSWERED_REMEDY),
            };
            (
                Facts { leaving, persistence, quorum: quorum.protects(Fault::MinorityLoss), voters: voters.ok() },
                ttl_range,
            )
        })
    }

    pub(crate) async fn limited<T>(self, query: impl Future<Output = Result<T>>) -> Result<T> {
        let Some(deadline) = self.deadline else { return query.await };
        let answer = tokio::time::timeout_at(deadline, query).await;
        answer.unwrap_or_else(|_| Err(Error::refused(ErrorKind::TimedOut, "Consul did not answer in time")))
    }

    /// Retries a probe once after a transient failure, since its result lasts as long as the handle. A follower may not
    /// know a token that was just issued.
    async fn retried<T, F: Future<Output = Result<T>>>(self, probe: impl Fn() -> F) -> Result<T> {
        self.limited(async {
            match probe().await {
                Err(error) if error.is_retryable() || error.has_cause(Cause::UnknownToken) => {}
                answer => return answer,
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            let answer = probe().await;
            if let Err(error) = &answer
                && is_interruption(error)
            {
                self.interruption.get_or_init(|| error.clone());
            }
            answer
        })
        .await
    }

    pub(crate) async fn get<T: DeserializeOwned>(self, action: &'static str, path: &str) -> Result<T> {
        let found = self.retried(|| self.client.get(Call::get(CallKind::Request, action, path))).await?;
        found.ok_or_else(|| Error::unexpected_reply(format!("{action} failed: {path} was not found")))
    }

    /// Asks for a session that is too short for any server. The refusal names the range, and nothing is written.
    /// A token that may not open sessions on this node is denied.
    async fn ttl_range(self, node: Option<&'static str>) -> Result<TtlRange> {
        let mut probe = NewSession::new("leasehold".to_owned(), node, Duration::ZERO, Duration::ZERO);
        probe.ttl = "1ns".to_owned();
        let shortest = match self.client.create_session(CallKind::Request, &probe).await {
            Ok(session) => {
                self.client.destroy_session(&session).await;
                Some(Duration::from_millis(1))
            }
            Err(error) => match error.causes().iter().find(|cause| matches!(cause, Cause::InvalidTtl { .. })) {
                Some(Cause::InvalidTtl { shortest }) => *shortest,
                _ => return Err(error),
            },
        };
        Ok(shortest.map_or(TtlRange::DEFAULT, |shortest| TtlRange { shortest, longest: LONGEST }))
    }

    /// Finds out whether sessions can belong to the dedicated node, and which TTLs they can have.
    async fn sessions(self) -> (Fact, Result<TtlRange>) {
        let error_on_node = match self.limited(self.ttl_range(Some(NODE))).await {
            Ok(range) => return (self.probe_node().await, Ok(range)),
            Err(error) => error,
        };
        if error_on_node.kind() != ErrorKind::Denied {
            return (leaving_fact(Err(error_on_node.clone())), Err(error_on_node));
        }

        let range_on_agent = self.limited(self.ttl_range(None)).await;
        let is_read_only = range_on_agent.as_ref().is_err_and(|error| error.kind() == ErrorKind::Denied);
        let fact = if is_read_only {
            // This token opens no sessions, so the fact describes those of the other clients.
            self.probe_node().await
        } else {
            // The token is limited to the sessions of its agent.
            leaving_fact(Err(error_on_node))
        };
        (fact, range_on_agent)
    }

    async fn probe_node(self) -> Fact {
        leaving_fact(self.retried(|| self.client.ensure_node()).await)
    }

    async fn voters(self) -> Result<usize> {
        match self.get::<RaftConfiguration>("counting the voters", "/v1/operator/raft/configuration").await {
            Ok(raft) => Ok(raft.servers.iter().filter(|server| server.voter).count()),
            // Peers include servers without a vote, so they can only show that there are too few.
            Err(error) => match self.peers().await.len() {
                count @ 1..REDUNDANT_VOTERS => Ok(count),
                _ => Err(error),
            },
        }
    }

    /// The addresses of the servers; empty if they are unknown.
    async fn peers(self) -> Vec<String> {
        self.get("listing the servers", "/v1/status/peers").await.unwrap_or_default()
    }

    async fn persistence(self) -> Fact {
        const CODE: &str = "persistence";
        let agent = self.get::<AgentFacts>(AgentFacts::ACTION, AgentFacts::PATH).await;
        let remedy = match &agent {
            Err(error) if error.kind() != ErrorKind::Denied => "connect directly to a server, or declare durable=true",
            // Consul does not refuse to list the members, but leaves out those that the token may not read.
            Ok(_) => "connect to a server, check that this token sees the servers' nodes, or declare durable=true",
            Err(_) => "connect to a server with agent:read, grant node:read on the servers, or declare durable=true",
        };
        let agent = agent.ok();
        let datacenters = agent.as_ref().zip(self.client.config.datacenter.as_ref());
        let is_remote = datacenters.is_some_and(|(agent, name)| !agent.config.datacenter.eq_ignore_ascii_case(name));
        // An agent says nothing about the servers of another datacenter.
        let is_in_memory = if is_remote { None } else { agent.and_then(|agent| agent.is_in_memory()) };
        let fact = match is_in_memory {
            Some(true) => Fact::refuted(
                CODE,
                "development mode loses all locks and tokens when the servers stop",
                "start them with a data_dir and without -dev",
            ),
            Some(false) => Fact::confirmed(CODE, "not in development mode"),
            None if self.all_expect_bootstrap(is_remote).await => {
                Fact::confirmed(CODE, "every server has bootstrap_expect, which rules out development mode")
            }
            None => Fact::unknown(
                CODE,
                "this agent and token do not show whether the servers are in development mode",
                remedy,
            ),
        };
        fact.protects(Faults::of(&[Fault::Crash, Fault::PowerLoss]))
    }

    /// True if every peer gossips a `bootstrap_expect`, which Consul refuses in development mode.
    async fn all_expect_bootstrap(self, is_remote: bool) -> bool {
        let path = if is_remote { "/v1/agent/members?wan=1" } else { "/v1/agent/members" };
        let members: Vec<Member> = self.get("listing the members", path).await.unwrap_or_default();
        let address = |member: &Member| Some(host_and_port(&member.addr, member.tags.get("port")?.parse().ok()?));
        let expecting = members.iter().filter(|member| member.tags.contains_key("expect"));
        let expecting: Vec<_> = expecting.filter_map(address).collect();
        let peers = self.peers().await;
        !peers.is_empty() && peers.iter().all(|peer| expecting.contains(peer))
    }
}

/// Whether sessions outlive their agent, which they do if the dedicated node is `usable`.
fn leaving_fact(usable: Result<()>) -> Fact {
    const CODE: &str = "leaving";
    let fact = match usable {
        Ok(()) => Fact::confirmed(CODE, format!("sessions belong to the node {NODE}, and outlive every agent")),
        Err(error) => {
            let reason = format!(
                "sessions end when their agent leaves or is removed, so TTLs and minimum hold times are limited \
                 to the 60s that a lock-delay can cover ({error})"
            );
            match error.kind() {
                ErrorKind::Denied => Fact::refuted(CODE, reason, REMEDY),
                _ => Fact::unknown(CODE, reason, UNANSWERED_REMEDY),
            }
        }
    };
    let faults = Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver, Fault::MinorityLoss]);
    fact.protects_records(faults)
}
