//! [`LockConnections`]: opens and renews the connections that hold advisory locks.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use lock_core::kit::{Heartbeat, SessionBackend, SessionHandle};
use lock_core::{Claim, Clock, Holder, RenewalOutcome, Result, Session, async_trait};
use lock_sql::in_background;

use crate::advisory::claim::ClaimState;
use crate::advisory::connection::{LockConnection, is_connection_lost};
use crate::advisory::statements::AdvisoryStatements;
use crate::client::Client;
use crate::error;

/// Opens and renews the connections that hold advisory locks. Renewed leases with the same TTL share one, and each
/// fixed lease has a dedicated one.
#[derive(Debug)]
pub(super) struct LockConnections {
    client: Arc<Client>,
    statements: Arc<AdvisoryStatements>,
    pub(super) clock: Clock,
    opened: AtomicU64,
}

impl LockConnections {
    pub(super) fn new(client: Arc<Client>, statements: Arc<AdvisoryStatements>, clock: Clock) -> LockConnections {
        LockConnections { client, statements, clock, opened: AtomicU64::new(0) }
    }

    /// Opens a dedicated connection for a fixed lease. It closes when the last clone of the handle is dropped.
    ///
    /// It is opened on the background runtime, so that it does not depend on the caller's.
    pub(super) async fn open_single(self: &Arc<Self>, ttl: Duration) -> Result<LockConnection> {
        let connections = self.clone();
        let opening = in_background(Box::pin(async move { connections.connect(ttl, false).await }))?;
        opening.await.unwrap_or_else(|_| Err(error::runtime_ended()))
    }

    async fn connect(&self, ttl: Duration, ends_with_session: bool) -> Result<LockConnection> {
        let pending = Session::start(&self.clock);
        // A process that only waits or holds needs no other connection.
        let connection = self.client.detach().await?;
        let session = pending.established(self.opened.fetch_add(1, Ordering::Relaxed) + 1, ttl);
        let limit = self.client.config().response_timeout;
        let is_granted = |claim: &Claim| ClaimState::of(claim).is_granted();
        Ok(LockConnection::start(connection, self.statements.clone(), limit, session, ends_with_session, is_granted))
    }
}

impl SessionHandle for LockConnection {
    fn session(&self) -> &Session {
        &self.session
    }

    fn has_room(&self) -> bool {
        self.is_open()
    }
}

#[async_trait]
impl SessionBackend for LockConnections {
    type Handle = LockConnection;
    type Entry = Holder;

    fn session_ttl(&self, ttl: Duration) -> Duration {
        ttl
    }

    async fn open(&self, ttl: Duration) -> Result<Arc<LockConnection>> {
        Ok(Arc::new(self.connect(ttl, true).await?))
    }

    fn granted_entry(&self, _: &Arc<LockConnection>, claim: &Claim) -> Option<Holder> {
        ClaimState::of(claim).is_granted().then(|| claim.holder())
    }

    async fn heartbeat(
        &self,
        connection: &Arc<LockConnection>,
        clock: &Clock,
        granted: Vec<(Claim, Holder)>,
    ) -> Result<Heartbeat<Holder>> {
        let since = clock.now();
        let held = match connection.heartbeat().await {
            None => return Ok(Heartbeat::Gone),
            Some(Err(error)) if is_connection_lost(&error) => return Ok(Heartbeat::Gone),
            Some(held) => held?.0,
        };
        let entries = Arc::new(held.into_iter().collect());
        Ok(Heartbeat::Alive { since, ttl: connection.session.ttl(), granted: Arc::new(granted), entries })
    }

    async fn confirm_lost(&self, _: &Arc<LockConnection>, missing: Vec<(Claim, &Holder)>) -> Result<Vec<Claim>> {
        Ok(missing.into_iter().map(|(claim, _)| claim).collect())
    }

    async fn renew_single(&self, _: &Clock, claim: &Claim) -> Result<RenewalOutcome> {
        let is_held = match ClaimState::of(claim).connection() {
            None => false,
            Some(connection) => match connection.heartbeat().await {
                None => false,
                Some(Err(error)) if is_connection_lost(&error) => false,
                Some(held) => held?.0.contains(&claim.holder()),
            },
        };
        Ok(if is_held { RenewalOutcome::HeldFor(claim.ttl()) } else { RenewalOutcome::NotHeld })
    }

    /// Does nothing, because each heartbeat of the connection's task releases unwanted locks.
    async fn delete_orphans(&self, _: &Arc<LockConnection>, _: &HashSet<Holder>) -> Result<()> {
        Ok(())
    }

    /// A revoked lock outlasts its claim, and closing the connection would free it early.
    fn needs_session(&self, connection: &LockConnection) -> bool {
        connection.has_locks()
    }
}
