//! Releases.

use std::time::Duration;

use lock_core::kit::Submission;
use lock_core::{Claim, Holder, ReleaseOutcome, Result};
use redis::Value as Answer;

use crate::claim_state::{ClaimState, is_plain, tombstone_id};
use crate::connection::Connection;
use crate::error;
use crate::routed::Routed;
use crate::script::Script;
use crate::script_call::ScriptCall;
use crate::slot_batcher::Op;
use crate::store::RedisStore;
use crate::value::{millis, owner, tombstone_ttl_ms};

impl RedisStore {
    /// Releases the lease of a claim; the name stays blocked for `linger`. Where a request of the
    /// claim may arrive late, it leaves a tombstone that refuses it.
    pub(crate) async fn release_claim(
        &self,
        claim: &Claim,
        linger: Duration,
        may_arrive_late: bool,
    ) -> Result<ReleaseOutcome> {
        if may_arrive_late {
            ClaimState::set_withdrawn(claim);
        }
        let (slot, connections) = (self.keys.lock_slot(claim.name()), self.connections()?);
        let routed = if !linger.is_zero() || !is_plain(claim) {
            let call = self.release_share_call(claim, linger, if may_arrive_late { 4 } else { 3 });
            Box::pin(connections.router.run_splittable(slot, call)).await?
        } else {
            let op = if may_arrive_late { Op::Withdraw } else { Op::Release };
            let call = || self.release_call(slot, claim, may_arrive_late);
            match connections.batchers.submit(slot, op, claim).await? {
                Submission::Alone(_permit) => connections.router.run_with_permit(slot, call(), None).await?,
                Submission::Batched(Some(reply)) => Routed::Done(reply.answer, reply.connection),
                Submission::Batched(None) => Box::pin(connections.router.run_splittable(slot, call())).await?,
            }
        };
        let Routed::Done(answer, connection) = routed else {
            return Box::pin(self.release_in_migration(claim, linger)).await;
        };
        let outcome = parse_release(&answer, &connection)?;
        if may_arrive_late {
            claim.clear_doubt();
        }
        Ok(outcome)
    }

    fn release_call(&self, slot: u16, claim: &Claim, may_arrive_late: bool) -> ScriptCall {
        let (key, owner) = (self.keys.of_claim(claim), owner(claim));
        match may_arrive_late {
            true => {
                let (tombstone, ttl_ms) = (self.keys.tombstone(slot, tombstone_id(claim)), tombstone_ttl_ms(claim));
                ScriptCall::new(Script::Release, &[key, tombstone], &[owner, ttl_ms.to_string()])
            }
            false => ScriptCall::new(Script::Release, &[key], &[owner]),
        }
    }

    /// The call that releases a lease of any share, with the first `key_count` of its four keys.
    fn release_share_call(&self, claim: &Claim, linger: Duration, key_count: usize) -> ScriptCall {
        let (slot, space, name) = (self.keys.lock_slot(claim.name()), claim.share().space(), claim.name());
        let (shares, mark) = (self.keys.shares(space, name), self.keys.mark(space, name));
        let keys = [self.keys.of_claim(claim), shares, mark, self.keys.tombstone(slot, tombstone_id(claim))];
        let vacant = if linger.is_zero() { String::new() } else { Holder::fresh().into() };
        let arguments = [owner(claim), vacant, millis(linger).to_string(), tombstone_ttl_ms(claim).to_string()];
        ScriptCall::new(Script::ReleaseShare, &keys[..key_count], &arguments)
    }

    /// Releases with only the keys that exist, since a migrating slot refuses a call that names an absent one.
    /// A mark is left to expire, and without a tombstone the claim stays in doubt.
    async fn release_in_migration(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        const NEEDS_SHARES: i64 = -1;
        let (slot, connections) = (self.keys.lock_slot(claim.name()), self.connections()?);
        let run = |key_count| connections.router.run(slot, self.release_share_call(claim, linger, key_count));
        let (answer, connection) = match run(1).await? {
            (Answer::Int(NEEDS_SHARES), _) if claim.may_be_shared() => run(2).await?,
            (Answer::Int(NEEDS_SHARES), _) => return Ok(ReleaseOutcome::NotHeld),
            done => done,
        };
        parse_release(&answer, &connection)
    }
}

/// The outcome in the reply of the script.
fn parse_release(answer: &Answer, connection: &Connection) -> Result<ReleaseOutcome> {
    match answer {
        Answer::Int(1) => Ok(ReleaseOutcome::Held),
        Answer::Int(0) => Ok(ReleaseOutcome::NotHeld),
        _ => Err(error::unexpected_reply(&connection.endpoint.to_string(), Script::Release.action())),
    }
}

#[cfg(test)]
mod tests {
    use lock_core::{Attempt, ErrorKind, LockName, LockStore as _};
    use lock_testkit::RedisServer;

    use super::*;
    use crate::config::RedisConfig;

    #[tokio::test]
    async fn a_tombstone_rejects_only_the_claim_that_left_it() {
        let server = RedisServer::start(&[]);
        let url = format!("{}?connect_timeout=30s&response_timeout=30s", server.url());
        let store = RedisStore::connect(RedisConfig::from_url(&url.parse().unwrap()).unwrap()).await.unwrap();
        let first = Claim::new(LockName::new("job").unwrap(), Duration::from_secs(600));
        store.release_claim(&first, Duration::ZERO, true).await.unwrap();
        assert_eq!(store.request(&first).await.unwrap_err().kind(), ErrorKind::Closed);

        let second = first.for_member(false);
        assert!(matches!(store.request(&second).await, Ok(Attempt::Granted(_))));
        assert_eq!(store.request(&first).await.unwrap_err().kind(), ErrorKind::Closed, "beside a newer lease");
        assert_eq!(store.release_claim(&second, Duration::ZERO, true).await.unwrap(), ReleaseOutcome::Held);
        assert_eq!(store.request(&second).await.unwrap_err().kind(), ErrorKind::Closed);
    }
}
