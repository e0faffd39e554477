//! Renewals of a batch of leases.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use lock_core::{Claim, Renewal, RenewalBatch, RenewalOutcome, Result};
use redis::Value as Answer;

use crate::connections::Connections;
use crate::error;
use crate::routed::Routed;
use crate::script::Script;
use crate::script_call::ScriptCall;
use crate::store::RedisStore;
use crate::value::{holder_prefix, millis};

impl RedisStore {
    /// Renews the leases of a batch, all slots at the same time: a cluster node that does not
    /// answer must not delay the renewals at the others.
    pub(crate) async fn renew_batch(&self, batch: &RenewalBatch) -> Result<()> {
        let mut by_slot: BTreeMap<(u16, Script), Vec<(&Renewal, &Claim)>> = BTreeMap::new();
        for (entry, claim) in batch.leases() {
            let script = if claim.may_be_shared() { Script::RenewShares } else { Script::Renew };
            by_slot.entry((self.keys.lock_slot(claim.name()), script)).or_default().push((entry, claim));
        }
        let connections = &self.connections()?;
        let slots =
            by_slot.into_iter().map(|((slot, script), entries)| self.renew_slot(connections, slot, script, entries));
        join_all(slots).await.into_iter().collect()
    }

    /// Renews the leases of one slot with one script. Entries that are not answered failed with the
    /// error that is returned.
    async fn renew_slot(
        &self,
        connections: &Connections,
        slot: u16,
        script: Script,
        entries: Vec<(&Renewal, &Claim)>,
    ) -> Result<()> {
        let routed = match &entries[..] {
            [(_, claim)] => self.renew_alone(connections, slot, script, claim).await?,
            _ => {
                let call = self.renewal_call(script, entries.iter().map(|(_, claim)| *claim));
                connections.router.run_splittable(slot, call).await?
            }
        };
        // Only a call for several entries leaves any to be renewed alone, so this recurses once at most.
        let renew_each = |entries: Vec<_>| {
            join_all(entries.into_iter().map(|entry| Box::pin(self.renew_slot(connections, slot, script, vec![entry]))))
        };
        let Routed::Done(answer, connection) = routed else { return renew_each(entries).await.into_iter().collect() };
        let unexpected = || error::unexpected_reply(&connection.endpoint.to_string(), Script::Renew.action());
        let Answer::Array(answers) = answer else { return Err(unexpected()) };
        if answers.len() != entries.len() {
            return Err(unexpected());
        }
        let (mut renewed, mut failed) = (Vec::with_capacity(entries.len()), Vec::new());
        for (&(entry, claim), answer) in entries.iter().zip(&answers) {
            match answer {
                Answer::Int(0) => entry.answer(RenewalOutcome::NotHeld),
                Answer::Int(1) => renewed.push((entry, claim)),
                _ if entries.len() > 1 => failed.push((entry, claim)),
                _ => return Err(unexpected()),
            }
        }
        if !renewed.is_empty() {
            self.acknowledge_change(connections.acknowledgement.as_ref(), "a renewal", slot, &connection).await?;
        }
        for (entry, claim) in renewed {
            entry.answer(RenewalOutcome::HeldFor(claim.ttl()));
        }
        // Alone, an entry gets the server's own error.
        renew_each(failed).await.into_iter().collect()
    }

    /// Renews one lease, also while its slot migrates. The result is never a split slot.
    async fn renew_alone(&self, connections: &Connections, slot: u16, script: Script, claim: &Claim) -> Result<Routed> {
        let call = |script| self.renewal_call(script, [claim].into_iter());
        if let done @ Routed::Done(..) = connections.router.run_splittable(slot, call(script)).await? {
            return Ok(done);
        }
        // An upgraded lease has no shares any more, and an absent key counts as migrated.
        let (answer, connection) = match connections.router.run(slot, call(Script::Renew)).await? {
            (Answer::Array(answers), connection) if answers == [Answer::Int(1)] => (Answer::Array(answers), connection),
            _ => connections.router.run(slot, call(script)).await?,
        };
        Ok(Routed::Done(answer, connection))
    }

    fn renewal_call<'c>(&self, script: Script, claims: impl ExactSizeIterator<Item = &'c Claim>) -> ScriptCall {
        let (mut keys, mut arguments) = (Vec::with_capacity(2 * claims.len()), Vec::with_capacity(2 * claims.len()));
        for claim in claims {
            keys.push(self.keys.of_claim(claim));
            let ttl = millis(claim.ttl()).to_string();
            match script {
                Script::Renew => arguments.extend([holder_prefix(claim.holder()), ttl]),
                _ => {
                    keys.push(self.keys.shares(claim.share().space(), claim.name()));
                    arguments.extend([claim.holder().into(), ttl]);
                }
            }
        }
        ScriptCall::new(script, &keys, &arguments)
    }
}
