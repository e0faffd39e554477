//! Hand-overs: a lock goes from one waiter of this process to the next, on the connection that has it.

use lock_core::{Claim, HandOver, Lease, Result, async_trait};

use super::claim_state::ClaimState;
use super::command::Acquisition;
use super::connection::is_connection_lost;
use super::store::AdvisoryStore;

#[async_trait]
impl HandOver for AdvisoryStore {
    async fn pass(&self, from: &Claim, to: &Claim) -> Result<Option<Lease>> {
        // A lease that is not renewed has a connection of its own, and each TTL has one.
        if from.is_fixed() || to.is_fixed() || from.ttl() != to.ttl() {
            return Ok(None);
        }
        let (giver, taker) = (ClaimState::of(from), ClaimState::of(to));
        let Some(connection) = giver.connection() else { return Ok(None) };
        // Before the lock is its own, or a heartbeat would unlock it as unwanted.
        connection.session.carry(to);
        taker.set_connection(&connection);
        match connection.hand_over(from, to, self.form.key(to.name())?).await {
            Some(Ok(Acquisition::Granted(row, system))) => {
                giver.set_granted(false);
                taker.set_granted(true);
                Ok(Some(self.lease(to, connection, &row, &system)))
            }
            // The server frees what a connection had that has ended.
            None | Some(Ok(Acquisition::Held)) => Ok(None),
            Some(Err(error)) if is_connection_lost(&error) => Ok(None),
            Some(Err(error)) => Err(error),
        }
    }
}
