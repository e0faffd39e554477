//! [`Cluster`]: operations on a consensus cluster.

use crate::Server;

/// Operations on a cluster of servers that decide by majority.
pub trait Cluster: Server {
    /// The servers' direct addresses, as `host:port`.
    fn endpoints(&self) -> Vec<String>;

    /// The index of the leader.
    fn leader(&self) -> usize;

    /// Kills one server (`kill -9`).
    fn kill(&mut self, index: usize);

    /// Suspends one server.
    fn pause_one(&mut self, index: usize);

    /// Resumes one server.
    fn resume_one(&mut self, index: usize);

    /// Restarts the stopped servers on their existing data, and waits until all respond.
    fn start_all(&mut self);
}

/// Implements [`Cluster`] and [`Server`], given the field that holds the servers and each server's client port field.
/// Any remaining tokens are added to the [`Server`] implementation.
macro_rules! cluster {
    ($cluster:ident, $servers:ident, $port:ident $($more:tt)*) => {
        impl crate::Cluster for $cluster {
            fn endpoints(&self) -> Vec<String> {
                $cluster::endpoints(self)
            }

            fn leader(&self) -> usize {
                $cluster::leader(self)
            }

            fn kill(&mut self, index: usize) {
                self.$servers[index].kill();
            }

            fn pause_one(&mut self, index: usize) {
                self.$servers[index].process().pause();
            }

            fn resume_one(&mut self, index: usize) {
                self.$servers[index].process().resume();
            }

            fn start_all(&mut self) {
                $cluster::start_all(self);
            }
        }

        impl crate::Server for $cluster {
            fn ports(&self) -> Vec<u16> {
                self.$servers.iter().map(|server| server.$port).collect()
            }

            fn logs(&self) -> Vec<std::path::PathBuf> {
                crate::folder::logs_in(self.folder.path())
            }

            fn pause(&self) {
                self.$servers.iter().for_each(|server| server.process().pause());
            }

            fn resume(&self) {
                self.$servers.iter().for_each(|server| server.process().resume());
            }

            fn crash(&mut self) {
                self.kill_all();
            }

            fn recover(&mut self) {
                self.start_all();
            }

            fn lose_majority(&mut self) {
                let majority = self.$servers.len() / 2 + 1;
                self.$servers.iter_mut().take(majority).for_each(|server| server.kill());
            }

            fn fail_over(&mut self) {
                assert!(self.$servers.len() > 2, "there is no server to fail over to");
                let leader = self.leader();
                self.$servers[leader].kill();
            }

            $($more)*
        }
    };
}

pub(crate) use cluster;
