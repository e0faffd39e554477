//! Hand-overs: a lock goes from one waiter of this process to the next in one step.

use std::time::Instant;

use lock_core::{Claim, HandOver, Lease, Result, async_trait};

use crate::claim_state::{is_plain, tombstone_id};
use crate::error;
use crate::reply::{TokenReply, granted_token, status};
use crate::script::Script;
use crate::script_call::ScriptCall;
use crate::store::RedisStore;
use crate::value::{flag, holder_prefix, millis, owner};

#[async_trait]
impl HandOver for RedisStore {
    async fn pass(&self, from: &Claim, to: &Claim) -> Result<Option<Lease>> {
        if !is_plain(from) || !is_plain(to) {
            return Ok(None);
        }
        let (key, slot) = (self.keys.of_claim(to), self.keys.lock_slot(to.name()));
        let (owner, taker) = (owner(from), holder_prefix(to.holder()));
        let (ttl, suffix) = (millis(to.ttl()).to_string(), self.info_suffixes.get(to.info()));
        let make_call = |realm_id: &str, known: u64, may_be_new: bool| {
            let (counter, tombstone) = (self.keys.counter(slot, realm_id), self.keys.tombstone(slot, tombstone_id(to)));
            let arguments = [&*owner, &taker, &ttl, &suffix, &known.to_string(), flag(may_be_new)];
            ScriptCall::new(Script::HandOver, &[&*key, &counter, &tombstone], &arguments)
        };
        let sent = Instant::now();
        let TokenReply { answer, realm_id, connection } = self.run_with_realm(slot, make_call, None).await?;
        if status(&answer) == Some("refused") {
            return Ok(None);
        }
        let unexpected = || error::unexpected_reply(&connection.endpoint.to_string(), Script::HandOver.action());
        let (token, was_raised) = granted_token(&answer).ok_or_else(unexpected)?;
        self.warn_if_raised(was_raised, to.name(), token);
        let connections = self.connections()?;
        if let Some(acknowledgement) = &connections.acknowledgement {
            self.acknowledge_grant(acknowledgement, to, slot, &connection).await?;
        }
        let token = self.tokens.record(&realm_id, slot, token);
        Ok(Some(Lease::new(to.ttl(), Some(token), connection.retention_at(sent))))
    }
}
