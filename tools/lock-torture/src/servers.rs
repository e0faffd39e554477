//! [`Servers`]: the servers started for a run.

use std::fmt;
use std::path::PathBuf;

use lock_testkit::{Cluster, RedisServer, ReplicatedRedis, Server};

/// The servers started for a run. Faults can target each one separately.
pub(crate) enum Servers {
    /// The store is a file, or was already running.
    None,
    Single(Box<dyn Server>),
    /// The independent members of a quorum.
    Members(Vec<RedisServer>),
    /// A consensus cluster.
    Cluster(Box<dyn Cluster>),
    Replicated(Box<ReplicatedRedis>),
}

impl Servers {
    /// Number of servers that can be paused and killed. A server with a replica fails over instead.
    pub(crate) fn count(&self) -> usize {
        match self {
            Servers::None | Servers::Replicated(_) => 0,
            Servers::Single(_) => 1,
            Servers::Members(members) => members.len(),
            Servers::Cluster(cluster) => cluster.endpoints().len(),
        }
    }

    /// Returns the client ports.
    pub(crate) fn ports(&self) -> Vec<u16> {
        match self {
            Servers::None => Vec::new(),
            Servers::Single(server) => server.ports(),
            Servers::Members(members) => members.ports(),
            Servers::Cluster(cluster) => cluster.ports(),
            Servers::Replicated(pair) => pair.ports(),
        }
    }

    pub(crate) fn logs(&self) -> Vec<PathBuf> {
        match self {
            Servers::None => Vec::new(),
            Servers::Single(server) => server.logs(),
            Servers::Members(members) => members.logs(),
            Servers::Cluster(cluster) => cluster.logs(),
            Servers::Replicated(pair) => pair.logs(),
        }
    }

    pub(crate) fn pause(&mut self, index: usize) {
        match self {
            Servers::None | Servers::Replicated(_) => {}
            Servers::Single(server) => server.pause(),
            Servers::Members(members) => members[index].pause(),
            Servers::Cluster(cluster) => cluster.pause_one(index),
        }
    }

    pub(crate) fn resume(&mut self, index: usize) {
        match self {
            Servers::None | Servers::Replicated(_) => {}
            Servers::Single(server) => server.resume(),
            Servers::Members(members) => members[index].resume(),
            Servers::Cluster(cluster) => cluster.resume_one(index),
        }
    }

    /// Sets the wall clock of a single-server store.
    pub(crate) fn set_clock(&self, ahead: i64) {
        if let Servers::Single(server) = self {
            server.set_clock(ahead);
        }
    }

    /// Kills a server, and starts it again on its data.
    pub(crate) fn restart(&mut self, index: usize) {
        match self {
            Servers::None | Servers::Replicated(_) => {}
            Servers::Single(server) => server.restart(),
            Servers::Members(members) => members[index].restart(),
            Servers::Cluster(cluster) => {
                cluster.kill(index);
                cluster.start_all();
            }
        }
    }
}

impl fmt::Debug for Servers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Servers").field("ports", &self.ports()).finish_non_exhaustive()
    }
}
