//! [`Fault`]: one fault of a run.

use std::fmt;
use std::time::Duration;

use serde::Serialize;

/// One fault of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Fault {
    /// What happened.
    pub kind: FaultKind,
    /// To whom it happened.
    pub target: Target,
    /// When it began, since the machine's start.
    pub from: Duration,
    /// When it ended.
    pub until: Duration,
}

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum FaultKind {
    /// It stood still, and went on.
    Paused,
    /// It was killed, and another took its place, or it was started again on its data.
    Killed,
    /// Its wall clock was set ahead or back, and then right again.
    ClockSet,
    /// The replica of a server took its place, without what it had not received yet.
    FailOver,
    /// Its connections were closed, and new ones refused.
    Cut,
    /// Nothing arrived, both ways, and then all of it.
    Held,
    /// Its traffic was late.
    Delayed,
    /// Requests arrived, and no replies.
    RepliesLost,
    /// Its open connections stayed open, and carried nothing any more.
    Silenced,
}

/// To whom a fault happens. Numbers count from 0.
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
