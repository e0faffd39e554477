//! Renewing a batch of leases.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use lock_core::kit::erased::join_all;
use lock_core::{Claim, Renewal, RenewalBatch, RenewalOutcome, Result};
use redis::Value;

use super::Context;
use crate::client::connection::Reply;
use crate::layout::record::{holder_prefix, millis};
use crate::layout::script::{self, Call};

type Entry<'a> = (&'a Renewal, &'a Claim);

/// What the leases of one call have in common.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    slot: u16,
    /// The leases may be shares, which need another script.
    shared: bool,
}

/// Renews all slots concurrently, so that an unresponsive cluster node does not delay the others.
pub(crate) async fn renew(cx: &Context, batch: &RenewalBatch) -> Result<()> {
    let mut groups: BTreeMap<Group, Vec<Entry<'_>>> = BTreeMap::new();
    for (entry, claim) in batch.leases() {
        let group = Group { slot: cx.keys.lock_slot(claim.name()), shared: claim.may_be_shared() };
        groups.entry(group).or_default().push((entry, claim));
    }
    let renewals = groups.into_iter().map(|(group, entries)| match entries[..] {
        [entry] => renew_alone(cx, group, entry),
        _ => renew_together(cx, group, entries),
    });
    join_all(renewals).await.into_iter().collect()
}

/// Renews several leases with one call. The returned error applies to the entries that were not answered.
fn renew_together<'a>(cx: &'a Context, group: Group, entries: Vec<Entry<'a>>) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let reply = cx.client()?.run_splittable(call(cx, group, &entries)).await?;
        let unanswered = match &reply {
            Some(reply) => answer(cx, reply, &entries).await?,
            // A slot migration has split the keys, and the script has not run.
            None => entries,
        };
        // Retried alone, an entry reaches the node that has its key, or gets the server's actual error.
        let renewals = unanswered.into_iter().map(|entry| renew_alone(cx, group, entry));
        join_all(renewals).await.into_iter().collect()
    })
}

fn renew_alone<'a>(cx: &'a Context, group: Group, entry: Entry<'a>) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let reply = match cx.client()?.run_splittable(call(cx, group, &[entry])).await? {
            Some(reply) => reply,
            None => renew_in_migration(cx, group.slot, entry).await?,
        };
        let unanswered = answer(cx, &reply, &[entry]).await?;
        if unanswered.is_empty() { Ok(()) } else { Err(reply.unexpected()) }
    })
}

/// Answers the entries from the script's reply, and returns those for which it failed.
async fn answer<'a>(cx: &Context, reply: &Reply, entries: &[Entry<'a>]) -> Result<Vec<Entry<'a>>> {
    let mut renewed = Vec::with_capacity(entries.len());
    let mut failed = Vec::new();
    for (&(entry, claim), outcome) in entries.iter().zip(reply.elements(entries.len())?) {
        match outcome {
            Value::Int(0) => entry.answer(RenewalOutcome::NotHeld),
            Value::Int(1) => renewed.push((entry, claim)),
            _ => failed.push((entry, claim)),
        }
    }
    // A loss is reported at once, but a renewal counts only when the replicas have it.
    if !renewed.is_empty() {
        cx.acknowledge("a renewal", reply).await?;
    }
    for (entry, claim) in renewed {
        entry.answer(RenewalOutcome::HeldFor(claim.ttl()));
    }
    Ok(failed)
}

/// Renews one possibly shared lease in a migrating slot. An upgraded lease has no shares key any more, and an absent
/// key counts as migrated, so the first attempt leaves that key out.
async fn renew_in_migration(cx: &Context, slot: u16, entry: Entry<'_>) -> Result<Reply> {
    let client = cx.client()?;
    let reply = client.run(call(cx, Group { slot, shared: false }, &[entry])).await?;
    if reply.elements(1)? == [Value::Int(1)] {
        return Ok(reply);
    }
    client.run(call(cx, Group { slot, shared: true }, &[entry])).await
}

fn call(cx: &Context, group: Group, entries: &[Entry<'_>]) -> Call {
    let Group { slot, shared } = group;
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
