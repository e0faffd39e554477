//! [`Facts`]: what is known about a datacenter, and the guarantees that follow.

use std::collections::HashMap;
use std::time::Duration;

use futures_util::future::join;
use lock_core::kit::host_and_port;
use lock_core::{Error, ErrorKind, Fact, Fault, Faults, Finding, Guarantees, Offer, Offers, Result, WaitStyle};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::admin::agent::AgentFacts;
use crate::client::session::{self, NODE};
use crate::client::{CallKind, Client};
use crate::layout::ttl::{HOLD_LIMITS, TtlRange};

/// The fewest voters that survive the loss of one.
pub(crate) const REDUNDANT_VOTERS: usize = 3;

/// The pause before a probe is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The guarantees of this many voters if every fact holds.
pub(crate) fn at_best(voters: usize) -> Guarantees {
    let offers = Offers::of(&[Offer::Permits, Offer::Publish, Offer::Linger]);
    Guarantees::of_consensus(voters).waiting(WaitStyle::Notified).offers(offers).run_records(true).limits(HOLD_LIMITS)
}

/// The results of the probes.
pub(crate) struct Facts {
    /// Sessions outlive the agent that opened them.
    pub(crate) leaving: Fact,
    /// The servers write their data to disk.
    pub(crate) persistence: Fact,
    /// The number of voters is known.
    quorum: Fact,
    voters: Option<usize>,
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

impl Facts {
    /// Runs the probes. The second result is an error if no session can be opened.
    pub(crate) async fn probe(probes: Probes<'_>, durable: Option<bool>) -> (Facts, Result<TtlRange>) {
        // Each concurrent probe takes a connection, and many processes of a host may start together.
        let servers = async { (probes.persistence().await.declared_durable(durable), probes.voters().await) };
        let ((leaving, ttl_range), (persistence, voters)) = join(probes.sessions(), servers).await;
        let quorum = match &voters {
            Ok(voters) => Fact::confirmed("quorum", format!("voting servers: {voters}")),
            Err(error) => Fact::unknown("quorum", error.to_string(), "grant operator:read"),
        };
        (Facts { leaving, persistence, quorum: quorum.protects(Fault::MinorityLoss), voters: voters.ok() }, ttl_range)
    }

    pub(crate) fn all(&self) -> [&Fact; 3] {
        [&self.leaving, &self.persistence, &self.quorum]
    }

    pub(crate) fn guarantees(&self) -> Guarantees {
        at_best(self.voters.unwrap_or(REDUNDANT_VOTERS)).given(self.all())
    }

    pub(crate) fn findings(&self) -> [Finding; 3] {
        let quorum = self.voters.map_or_else(|| self.quorum.finding(), Finding::quorum);
        [self.leaving.finding(), self.persistence.finding(), quorum]
    }
}

/// Questions to a datacenter, which all end at a deadline if there is one.
#[derive(Clone, Copy)]
pub(crate) struct Probes<'a> {
    pub(crate) client: &'a Client,
    pub(crate) deadline: Option<Instant>,
}

impl Probes<'_> {
    pub(crate) async fn limited<T>(self, question: impl Future<Output = Result<T>>) -> Result<T> {
        let Some(deadline) = self.deadline else { return question.await };
        let answer = tokio::time::timeout_at(deadline, question).await;
        answer.unwrap_or_else(|_| Err(Error::refused(ErrorKind::TimedOut, "Consul did not answer in time")))
    }

    /// Repeats a probe once after a passing failure, since its result lasts as long as the handle. A follower
    /// may not know a token that was just issued.
    async fn retried<T, F: Future<Output = Result<T>>>(self, probe: impl Fn() -> F) -> Result<T> {
        self.limited(async {
            match probe().await {
                Err(error) if error.is_retryable() || error.to_string().contains("ACL not found") => {}
                answer => return answer,
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            probe().await
        })
        .await
    }

    pub(crate) async fn get<T: DeserializeOwned>(self, action: &'static str, path: &str) -> Result<T> {
        let found = self.retried(|| self.client.get(CallKind::Request, action, path.to_owned())).await?;
        found.ok_or_else(|| Error::unexpected_reply(format!("{action} failed: {path} was not found")))
    }

    async fn sessions(self) -> (Fact, Result<TtlRange>) {
        let (usable, range) = match self.limited(TtlRange::read(self.client, Some(NODE))).await {
            Ok(range) => (self.retried(|| session::ensure(self.client)).await, Ok(range)),
            // The token may be limited to the sessions of its agent.
            Err(error) if error.kind() == ErrorKind::Denied => {
                (Err(error), self.limited(TtlRange::read(self.client, None)).await)
            }
            Err(error) => (Err(error.clone()), Err(error)),
        };
        (session::fact(usable), range)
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
        let agent = self.get::<AgentFacts>("reading the agent's configuration", AgentFacts::PATH).await;
        let datacenter = self.client.datacenter();
        let is_remote = agent.as_ref().is_ok_and(|agent| datacenter.is_some_and(|name| !agent.is_in(name)));
        let fact = match agent.as_ref().ok().filter(|_| !is_remote).and_then(AgentFacts::is_in_memory) {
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
                "connect to a server with agent:read, grant node:read on the servers, or declare durable=true",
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
