//! [`Fault`]: an injected fault.

use std::fmt;
use std::time::Duration;

use serde::Serialize;

/// An injected fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Fault {
    /// What happened.
    pub kind: FaultKind,
    /// The affected worker, server or connection.
    pub target: Target,
    /// The start time, measured from boot.
    pub from: Duration,
    /// The end time, measured from boot.
    pub until: Duration,
}

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum FaultKind {
    /// The process was paused and later resumed.
    Paused,
    /// The process was killed, and then replaced or restarted with its data.
    Killed,
    /// The wall clock was stepped forward or back, and later corrected.
    ClockSet,
    /// A replica took over from the server, losing the writes that it had not received.
    FailOver,
    /// Connections were closed, and new ones refused.
    Cut,
    /// Traffic was held in both directions, and delivered later.
    Held,
    /// Traffic was delayed.
    Delayed,
    /// Requests were delivered, but replies were dropped.
    RepliesLost,
    /// Existing connections stayed open, but all their traffic was dropped.
    Silenced,
}

/// The target of a fault. Indexes start at 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Target {
    /// A process that takes locks.
    Worker(usize),
    /// A server of the store.
    Server(usize),
    /// The connections of half of the workers to a server.
    Link(usize),
}

impl FaultKind {
    /// All kinds, in the order in which they are shown.
    pub const ALL: [FaultKind; 9] = [
        FaultKind::Paused,
        FaultKind::Killed,
        FaultKind::ClockSet,
        FaultKind::FailOver,
        FaultKind::Cut,
        FaultKind::Held,
        FaultKind::Delayed,
        FaultKind::RepliesLost,
        FaultKind::Silenced,
    ];
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            FaultKind::Paused => "paused",
            FaultKind::Killed => "killed",
            FaultKind::ClockSet => "clock changed",
            FaultKind::FailOver => "failed over",
            FaultKind::Cut => "cut",
            FaultKind::Held => "stalled",
            FaultKind::Delayed => "delayed",
            FaultKind::RepliesLost => "replies lost",
            FaultKind::Silenced => "silenced",
        })
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Worker(number) => write!(f, "worker {}", number + 1),
            Target::Server(number) => write!(f, "server {}", number + 1),
            Target::Link(number) => write!(f, "connections to server {}", number + 1),
        }
    }
}
