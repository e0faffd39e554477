//! [`Server`]: the operations that all servers share.

use std::path::PathBuf;

/// Operations that all servers share. An implementation is a single server, or several that form one store.
pub trait Server: Send + Sync {
    /// The ports by which clients reach it.
    fn ports(&self) -> Vec<u16>;

    /// The log file of each of its servers. A restarted server appends to its file, and dropping the server removes it.
    fn logs(&self) -> Vec<PathBuf> {
        Vec::new()
    }

    /// Suspends it.
    fn pause(&self);

    /// Resumes it.
    fn resume(&self);

    /// Kills all its processes at once (`kill -9`).
    fn crash(&mut self);

    /// Restarts the stopped servers on their existing data, and waits until they respond.
    fn recover(&mut self);

    /// Kills it and starts it again on its data. Returns when it answers.
    fn restart(&mut self) {
        self.crash();
        self.recover();
    }

    /// Kills a majority of its servers, or the only one.
    fn lose_majority(&mut self) {
        self.crash();
    }

    /// Suspends asynchronous replication. The default does nothing, which suits synchronous replication.
    fn hold_replication(&mut self) {}

    /// Kills the leader permanently, and lets another server take over.
    ///
    /// # Panics
    ///
    /// If there is no other.
    fn fail_over(&mut self) {
        panic!("there is no server to fail over to")
    }

    /// Offsets its wall clock from the machine's by this many seconds. Other clocks are unaffected.
    ///
    /// # Panics
    ///
    /// If it was started without an adjustable clock.
    fn set_clock(&self, _ahead: i64) {
        panic!("the server has no adjustable clock")
    }
}

impl<S: Server> Server for Vec<S> {
    fn ports(&self) -> Vec<u16> {
        self.iter().flat_map(Server::ports).collect()
    }

    fn logs(&self) -> Vec<PathBuf> {
        self.iter().flat_map(Server::logs).collect()
    }

    fn pause(&self) {
        self.iter().for_each(Server::pause);
    }

    fn resume(&self) {
        self.iter().for_each(Server::resume);
    }

    fn crash(&mut self) {
        self.iter_mut().for_each(Server::crash);
    }

    fn recover(&mut self) {
        self.iter_mut().for_each(Server::recover);
    }

    fn lose_majority(&mut self) {
        let majority = self.len() / 2 + 1;
        self.iter_mut().take(majority).for_each(Server::crash);
    }

    fn set_clock(&self, ahead: i64) {
        self.iter().for_each(|server| server.set_clock(ahead));
    }
}

/// Implements [`Server`] for a single server by delegating to its inherent methods.
macro_rules! single_server {
    ($server:ident) => {
        impl crate::Server for $server {
            fn ports(&self) -> Vec<u16> {
                vec![self.port()]
            }

            fn logs(&self) -> Vec<std::path::PathBuf> {
                crate::folder::logs_in(self.folder.path())
            }

            fn pause(&self) {
                $server::pause(self);
            }

            fn resume(&self) {
                $server::resume(self);
            }

            fn crash(&mut self) {
                self.kill();
            }

            fn recover(&mut self) {
                if self.process.try_wait().is_some() {
                    self.start_again();
                }
            }

            fn set_clock(&self, ahead: i64) {
                $server::set_clock(self, ahead);
            }
        }
    };
}

pub(crate) use single_server;
