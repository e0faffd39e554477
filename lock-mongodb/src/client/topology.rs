//! [`Topology`]: what the driver knows about the servers. Its own errors have that only as a long debug dump.

use std::fmt;
use std::time::Duration;

use lock_core::kit::{TimeoutHint, certificate_refusal};
use lock_core::{Error, ErrorKind};
use mongodb::event::EventHandler;
use mongodb::event::sdam::{SdamEvent, TopologyDescription};
use mongodb::options::ClientOptions;
use mongodb::{ServerInfo, ServerType};
use tokio::sync::watch;
use tokio::time::timeout;

use super::errors::one_line;
use super::heartbeat::Heartbeat;

pub(super) struct Topology {
    view: watch::Receiver<View>,
    is_direct: bool,
    pub(super) accepts_standalone: bool,
    pub(super) timeout_hint: TimeoutHint,
}

struct View {
    members: Vec<Member>,
    /// Why the driver cannot talk to a server of this version.
    incompatibility: Option<String>,
    /// The latest answer of any server.
    heartbeat: Option<Heartbeat>,
}

#[derive(Clone)]
pub(crate) struct Member {
    pub(crate) address: String,
    pub(crate) state: MemberState,
}

#[derive(Clone, PartialEq)]
pub(crate) enum MemberState {
    /// Its first check has not ended.
    Unchecked,
    Failed(String),
    /// A primary, a standalone server or a router.
    Writable,
    Secondary,
    Arbiter,
    /// It is starting, recovering, or not yet part of a replica set.
    NotReady,
}

pub(super) fn takes_writes(server: ServerType) -> bool {
    matches!(server, ServerType::RsPrimary | ServerType::Standalone | ServerType::Mongos | ServerType::LoadBalancer)
}

impl Topology {
    /// Follows the client that is built from these options, and keeps the hint up to date.
    pub(super) fn follow(options: &mut ClientOptions, timeout_hint: TimeoutHint) -> Topology {
        let mut members = Vec::new();
        for host in &options.hosts {
            members.push(Member { address: host.to_string(), state: MemberState::Unchecked });
        }
        let (sender, view) = watch::channel(View { members, incompatibility: None, heartbeat: None });
        let hint = timeout_hint.clone();
        options.sdam_event_handler = Some(EventHandler::callback(move |event| {
            match event {
                SdamEvent::TopologyDescriptionChanged(change) => {
                    sender.send_modify(|view| view.update(&change.new_description));
                }
                SdamEvent::ServerHeartbeatSucceeded(check) => {
                    sender.send_modify(|view| view.heartbeat = Some(Heartbeat::of(&check.reply)));
                }
                _ => return,
            }
            if let Some(text) = sender.borrow().timeout_hint() {
                hint.set(text);
            }
        }));
        // Among several hosts, the driver ignores a standalone server.
        let accepts_standalone = options.repl_set_name.is_none() && options.hosts.len() == 1;
        Topology { view, is_direct: options.direct_connection == Some(true), accepts_standalone, timeout_hint }
    }

    pub(super) fn have_all_failed(&self) -> bool {
        self.view.borrow().members.iter().all(|member| matches!(member.state, MemberState::Failed(_)))
    }

    pub(super) async fn checked_members(&self, limit: Duration) -> Vec<Member> {
        let is_checked = |view: &View| view.members.iter().all(|member| member.state != MemberState::Unchecked);
        // After a timeout, the silent members stay unchecked.
        let _ = timeout(limit, self.view.clone().wait_for(is_checked)).await;
        self.view.borrow().members.clone()
    }

    pub(super) fn explain_missing_primary(&self, hosts: &str) -> Error {
        let View { members, incompatibility, heartbeat } = &*self.view.borrow();
        if let Some(reason) = incompatibility {
            return Error::invalid_config(format!("cannot use MongoDB at {hosts}: {reason}; use 5.0 or later"));
        }
        // The driver forgets a server that does not belong.
        if members.is_empty() {
            return Error::invalid_config(format!(
                "MongoDB at {hosts} is not the replica set that the URL describes; correct replicaSet and the hosts"
            ));
        }
        // A secondary without a primary may be elected next, as a single member is at each start.
        if self.is_direct
            && members[0].state.has_answered()
            && let Some(Heartbeat { other_primary: Some(primary), .. }) = heartbeat
        {
            return Error::invalid_config(format!(
                "MongoDB at {hosts} is a secondary, whose locks may be outdated; remove directConnection, or name the \
                 primary, {primary}"
            ));
        }
        let states: Vec<_> = members.iter().map(|member| format!("{} {}", member.address, member.state)).collect();
        let states = states.join(", ");
        if members.iter().any(|member| member.state.has_answered()) {
            let remedy = "if this outlasts a start or an election, check the replica set's members";
            let text = format!("MongoDB has no primary: {states}; {remedy}");
            return Error::refused(ErrorKind::Unavailable, text);
        }
        for Member { address, state } in members {
            if let MemberState::Failed(failure) = state
                && let Some(reason) = certificate_refusal(failure)
            {
                let text = format!("cannot connect to MongoDB at {address}: {reason}; check ca and certificate");
                return Error::refused(ErrorKind::Denied, text);
            }
        }
        let has_ever_answered = self.timeout_hint.get().is_some();
        let remedy = if has_ever_answered {
            "check that the server is running and ready, and that this machine can reach it"
        } else {
            "check the address, that the server is running, and whether it needs tls=true or a certificate"
        };
        Error::refused(ErrorKind::Unavailable, format!("cannot connect to MongoDB: {states}; {remedy}"))
    }
}

impl View {
    fn update(&mut self, description: &TopologyDescription) {
        let mut members = Vec::new();
        for (address, server) in description.servers() {
            members.push(Member { address: address.to_string(), state: MemberState::of(&server) });
        }
        members.sort_by(|a, b| a.address.cmp(&b.address));
        self.members = members;
        self.incompatibility = description.compatibility_error().cloned();
    }

    /// Returns `None` while this view would add nothing to an earlier hint.
    fn timeout_hint(&self) -> Option<String> {
        let heartbeat = self.heartbeat.as_ref()?;
        // A client that is closing forgets its servers.
        if self.members.is_empty() {
            return None;
        }
        if heartbeat.is_standalone {
            return Some("check the network, and MongoDB's load and disk".to_owned());
        }
        let mut failed = Vec::new();
        for Member { address, state } in &self.members {
            if matches!(state, MemberState::Failed(_)) {
                failed.push(address.as_str());
            }
        }
        let remedy = "check the members of MongoDB's replica set";
        if failed.is_empty() {
            return Some(remedy.to_owned());
        }
        Some(format!("{remedy}, especially {}", failed.join(" and ")))
    }
}

impl MemberState {
    fn of(server: &ServerInfo<'_>) -> MemberState {
        if let Some(error) = server.error() {
            return MemberState::Failed(one_line(&error.kind.to_string()));
        }
        match server.server_type() {
            ServerType::Unknown => MemberState::Unchecked,
            ServerType::RsSecondary => MemberState::Secondary,
            ServerType::RsArbiter => MemberState::Arbiter,
            other if takes_writes(other) => MemberState::Writable,
            _ => MemberState::NotReady,
        }
    }

    fn has_answered(&self) -> bool {
        !matches!(self, MemberState::Unchecked | MemberState::Failed(_))
    }
}

/// The rest of a sentence that begins with the member.
impl fmt::Display for MemberState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MemberState::Unchecked => f.write_str("does not answer"),
            MemberState::Failed(reason) => write!(f, "failed with {reason}"),
            MemberState::Writable => f.write_str("takes writes"),
            MemberState::Secondary => f.write_str("is a secondary"),
            MemberState::Arbiter => f.write_str("is an arbiter"),
            MemberState::NotReady => f.write_str("is starting, recovering or waiting for rs.initiate()"),
        }
    }
}
