//! Ends another holder's lease, or evicts a waiter.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{BreakMode, Error, Eviction, HeldBy, LockName, Result};

use crate::backend::Backend;
use crate::layout::record::Kind;
use crate::protocol::draft::{Draft, vacate};
use crate::protocol::records::Records;
use crate::protocol::slot::Access;
use crate::protocol::tickets;

pub(crate) async fn break_lock<B: Backend>(
    records: &Arc<Records<B>>,
    name: &LockName,
    seen: &HeldBy,
    how: BreakMode,
) -> Result<Option<Eviction>> {
    if seen.waiting {
        return evict_waiter(records, name, seen).await;
    }
    let holder = seen.holder;
    let token = seen.token.as_ref().map(|token| token.number());
    let step = move |draft: &mut Draft<'_>| {
        let Some(holder) = holder else {
            if draft.holders().any(|entry| entry.kind == Kind::Rival) {
                let text = format!("\"{}\" is held by another program; stop that program instead", draft.record.name);
                return Err(Error::invalid_config(text));
            }
            return Ok(None);
        };
        let entries = &draft.record.entries;
        let at = entries.iter().position(|entry| entry.holder == holder);
        let Some(at) = at.filter(|at| token.is_none() || entries[*at].token == token) else { return Ok(None) };
        let evicted = draft.held_by(&entries[at]);
        let token = draft.next_token()?;
        draft.is_urgent = true;
        let free_in = match how {
            BreakMode::Revoke => {
                vacate(&mut draft.record.entries[at]);
                draft.times.until_proof(&draft.record.entries[at].term)
            }
            BreakMode::Now => {
                draft.record.entries.remove(at);
                Duration::ZERO
            }
        };
        Ok(Some(Eviction::new(evicted, Some(draft.token(token)), free_in)))
    };
    Ok(records.run(name, seen.share.space(), Access::Fresh, step).await?.value)
}

async fn evict_waiter<B: Backend>(
    records: &Arc<Records<B>>,
    name: &LockName,
    seen: &HeldBy,
) -> Result<Option<Eviction>> {
    let Some(holder) = seen.holder else { return Ok(None) };
    let space = seen.share.space();
    // The queue record alone does not show whether a ticket is spent.
    let find = move |draft: &mut Draft<'_>| Ok(draft.queue.live.find(holder).map(|position| draft.waiter_at(position)));
    let Some(waiter) = records.run(name, space, Access::Waiters, find).await?.value else { return Ok(None) };
    let is_evicted = tickets::evict(records, name, space, holder).await?;
    if !is_evicted {
        return Ok(None);
    }
    Ok(Some(Eviction::new(waiter, None, Duration::ZERO)))
}
