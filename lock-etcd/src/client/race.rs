//! [`ConnectionRace`]: many attempts to connect, of which only the first to be answered logs in.

use std::sync::Arc;

use lock_core::{Error, ErrorKind, Result};
use tokio::sync::{Mutex, Notify};
use tokio::time::timeout;

use super::connect::{Connection, Dialer};

/// The overlapping attempts to open a connection for renewals at one address.
///
/// A silent address gets a new attempt about every second, because it may lead to another server by then. A member
/// that was only stalled answers them all, and each login would cost it a password hash and a Raft write. So the first
/// attempt that is answered ends the others, and none starts until its login has ended or is overdue.
///
/// This spares only a member that was wholly frozen. One that answers but cannot commit leaves each login overdue, and
/// so still gets one about every second.
#[derive(Default)]
pub(super) struct ConnectionRace {
    answered: Notify,
    /// Held by the winner.
    logging_in: Mutex<()>,
}

impl ConnectionRace {
    /// Makes one attempt. It fails if another one wins.
    pub(super) async fn open(self: Arc<Self>, dialer: Arc<Dialer>, endpoint: String) -> Result<Arc<Connection>> {
        // Registered before the check, so that no winner is missed.
        let other_is_answered = self.answered.notified();
        if self.logging_in.try_lock().is_err() {
            return Err(superseded());
        }
        let reached = tokio::select! {
            biased;
            () = other_is_answered => return Err(superseded()),
            reached = dialer.reach(&endpoint) => reached?,
        };
        let Ok(logging_in) = self.logging_in.try_lock() else { return Err(superseded()) };
        self.answered.notify_waiters();
        let mut opening = dialer.finish_opening(reached, &endpoint);
        if let Ok(opened) = timeout(dialer.response_timeout, &mut opening).await {
            return opened;
        }
        // A member with a stalled disk answers, but cannot log in. A load balancer may choose another one next time.
        drop(logging_in);
        opening.await
    }
}

fn superseded() -> Error {
    Error::refused(ErrorKind::Unavailable, "etcd has answered another connection first")
}
