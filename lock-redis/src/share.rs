//! Requests that the fast path does not know: for a share, beside sharers, or with a value.

use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, ErrorKind, Result};

use crate::claim_state::{ClaimState, tombstone_id};
use crate::reply::TokenReply;
use crate::script::Script;
use crate::script_call::ScriptCall;
use crate::store::RedisStore;
use crate::value::{flag, information, millis};

/// Longest pause before a claim asks again that waits for sharers to leave. Its mark lasts for two of
/// these, so that one that dies does not keep others out for long.
const MAX_MARK_INTERVAL: Duration = Duration::from_secs(1);

/// Pause before a claim asks again that waits for sharers to leave.
pub(crate) fn mark_interval(claim: &Claim) -> Duration {
    (claim.ttl() / 3).min(MAX_MARK_INTERVAL)
}

impl RedisStore {
    /// Sends a request by itself.
    pub(crate) async fn send_share_request(&self, slot: u16, key: &str, claim: &Claim) -> Result<TokenReply> {
        let (share, name) = (claim.share(), claim.name());
        let (shares, mark) = (self.keys.shares(share.space(), name), self.keys.mark(share.space(), name));
        let tombstone = self.keys.tombstone(slot, tombstone_id(claim));
        let (holder, ttl) = (String::from(claim.holder()), millis(claim.ttl()).to_string());
        let value = claim.value();
        let information = information(claim.info(), value.as_deref());
        let make_call = |realm_id: &str, known: u64, may_be_new: bool| {
            let keys = [key, &self.keys.counter(slot, realm_id), &tombstone, &shares, &mark];
            let known = known.to_string();
            let common = [&*holder, &ttl, &information, &known, flag(may_be_new)];
            if !share.is_exclusive() {
                let limit = share.limit().to_string();
                return ScriptCall::new(Script::Share, &keys, &[&common[..], &[&*limit]].concat());
            }
            let mark_ms = if claim.queues() { millis(2 * mark_interval(claim)) } else { 0 };
            let of_all = [&*mark_ms.to_string(), flag(value.is_some())];
            ScriptCall::new(Script::RequestAll, &keys, &[&common[..], &of_all].concat())
        };
        self.run_with_realm(slot, make_call, None).await
    }

    /// Requests a lock again whose key is no text: sharers have it, or another program. `held` is the
    /// answer to a user who may not look at sharers, and waits as for another program.
    pub(crate) async fn request_beside_sharers(&self, claim: &Claim, held: Contention) -> Result<Attempt> {
        ClaimState::set_met_sharers(claim, true);
        match self.request_lock(claim).await {
            Err(error) if error.kind() == ErrorKind::Denied => {
                ClaimState::set_met_sharers(claim, false);
                Ok(Attempt::Held(held))
            }
            answer => answer,
        }
    }
}
