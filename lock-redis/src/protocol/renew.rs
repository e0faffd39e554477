//! Renewing a batch of leases.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use lock_core::internal::erased::join_all;
use lock_core::{Claim, Renewal, RenewalBatch, RenewalOutcome, Result};
use redis::Value;

use super::Context;
use crate::client::connection::Reply;
use crate::layout::record::{holder_prefix, millis};
use crate::layout::script::{self, Call};

type Entry<'a> = (&'a Renewal, &'a Claim);

/// Renews all slots concurrently, so that an unresponsive cluster node does not delay the others.
pub(crate) async fn renew(cx: &Context, batch: &RenewalBatch) -> Result<()> {
    let mut groups: BTreeMap<(u16, bool), Vec<Entry<'_>>> = BTreeMap::new();
    for (entry, claim) in batch.leases() {
        groups.entry((cx.keys.lock_slot(claim.name()), claim.may_be_shared())).or_default().push((entry, claim));
    }
    let groups = groups.into_iter().map(|((slot, shared), entries)| renew_group(cx, slot, shared, entries));
    join_all(groups).await.into_iter().collect()
}

/// Renews leases with one call. The returned error applies to the entries that were not answered.
fn renew_group<'a>(cx: &'a Context, slot: u16, shared: bool, entries: Vec<Entry<'a>>) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let reply = match cx.client()?.run_splittable(call(cx, slot, shared, &entries)).await? {
            None if entries.len() == 1 => Some(renew_in_migration(cx, slot, &entries).await?),
            reply => reply,
        };
        // Only a call for several entries leaves any to be renewed alone, so this recurses once at most.
        let renew_each =
            |entries: Vec<_>| join_all(entries.into_iter().map(|entry| renew_group(cx, slot, shared, vec![entry])));
        let Some(reply) = reply else { return renew_each(entries).await.into_iter().collect() };
        let mut renewed = Vec::with_capacity(entries.len());
        let mut failed = Vec::new();
        for (&(entry, claim), answer) in entries.iter().zip(reply.elements(entries.len())?) {
            match answer {
                Value::Int(0) => entry.answer(RenewalOutcome::NotHeld),
                Value::Int(1) => renewed.push((entry, claim)),
                _ if entries.len() > 1 => failed.push((entry, claim)),
                _ => return Err(reply.unexpected()),
            }
        }
        if !renewed.is_empty() {
            cx.acknowledge("a renewal", &reply).await?;
        }
        for (entry, claim) in renewed {
            entry.answer(RenewalOutcome::HeldFor(claim.ttl()));
        }
        // Retried alone, an entry gets the server's actual error.
        renew_each(failed).await.into_iter().collect()
    })
}

/// Renews one possibly shared lease in a migrating slot. An upgraded lease has no shares key any more, and an absent
/// key counts as migrated, so the first attempt leaves that key out.
async fn renew_in_migration(cx: &Context, slot: u16, entry: &[Entry<'_>]) -> Result<Reply> {
    let client = cx.client()?;
    let reply = client.run(call(cx, slot, false, entry)).await?;
    if reply.elements(1)? == [Value::Int(1)] { Ok(reply) } else { client.run(call(cx, slot, true, entry)).await }
}

fn call(cx: &Context, slot: u16, shared: bool, entries: &[Entry<'_>]) -> Call {
    let mut keys = Vec::new();
    let mut arguments = Vec::new();
    for (_, claim) in entries {
        keys.push(cx.keys.of_claim(claim));
        keys.extend(shared.then(|| cx.keys.shares(claim.share().space(), claim.name())));
        let holder = if shared { claim.holder().into() } else { holder_prefix(claim.holder()) };
        arguments.push((holder, millis(claim.ttl())));
    }
    Call::new(if shared { &script::RENEW_SHARES } else { &script::RENEW }, slot, &keys, arguments)
}
