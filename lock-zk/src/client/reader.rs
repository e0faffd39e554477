//! [`ReadSession`]: which session carries the calls on which no lease depends.
//!
//! A server limits the connections of a host. Processes that each kept one connection while they waited for a second
//! could block each other forever. So reads share a session that carries leases, and have a dedicated one only while
//! there is none.

use std::sync::Mutex;

use lock_core::kit::locked;
use zookeeper_client::StateWatcher;

use super::session::SessionClient;

#[derive(Default)]
pub(super) struct ReadSession(Mutex<Option<Reader>>);

struct Reader {
    session: SessionClient,
    /// It carries no lease, so it ends once it is forgotten here and its calls are answered.
    is_dedicated: bool,
}

impl ReadSession {
    /// Returns the session, unless there is none or it has ended.
    pub(super) fn current(&self) -> Option<SessionClient> {
        let mut reader = locked(&self.0);
        reader.take_if(|reader| !reader.session.may_be_alive());
        reader.as_ref().map(|reader| reader.session.clone())
    }

    pub(super) fn set_dedicated(&self, session: SessionClient) {
        *locked(&self.0) = Some(Reader { session, is_dedicated: true });
    }

    /// Sends reads over a session that carries leases, unless they have a session.
    pub(super) fn share(&self, session: SessionClient) {
        locked(&self.0).get_or_insert(Reader { session, is_dedicated: false });
    }

    /// Stops using a session that has failed. It is not closed, because leases may depend on it.
    pub(super) fn forget(&self, failed: &SessionClient) {
        locked(&self.0).take_if(|reader| reader.session.is_same(failed));
    }

    /// Lets a dedicated session end. Returns its states, if there was one.
    pub(super) fn end_dedicated(&self) -> Option<StateWatcher> {
        let reader = locked(&self.0).take_if(|reader| reader.is_dedicated)?;
        let client = reader.session.unlimited().ok()?;
        Some(client.state_watcher())
    }
}
