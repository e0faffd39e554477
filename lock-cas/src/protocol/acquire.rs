//! Grants a claim, or reports who is in the way.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::{Attempt, Claim, Contention, Error, ErrorKind, Lease, Result};

use super::claim::ClaimState;
use super::draft::{Draft, encode_value};
use super::transaction::{Access, Records};
use crate::backend::Backend;
use crate::layout::record::{Entry, Kind};

pub(crate) async fn request<B: Backend>(records: &Arc<Records<B>>, claim: &Claim) -> Result<Attempt> {
    let step = |draft: &mut Draft<'_>, claim: &Claim| {
        check_wanted::<B>(claim)?;
        Ok(match grant(draft, claim)? {
            Some(lease) => Attempt::Granted(lease),
            None => Attempt::Held(refuse(draft, claim)),
        })
    };
    let (attempt, seen) = records.run_for(claim, Access::Fresh, step).await?;
    let Attempt::Held(held) = attempt else { return Ok(attempt) };
    *locked(&ClaimState::of(claim).seen) = Some(seen);
    let config = &records.config;
    Ok(Attempt::Held(if config.is_notified { held } else { held.polled_every(config.poll_interval) }))
}

pub(crate) fn check_wanted<B: Backend>(claim: &Claim) -> Result<()> {
    if !ClaimState::<B::Version>::of(claim).is_withdrawn.load(Ordering::Acquire) {
        return Ok(());
    }
    claim.retire();
    Err(Error::refused(ErrorKind::Unavailable, format!("the request for \"{}\" was withdrawn", claim.name())))
}

/// Grants the claim if it has its share already or can have it. An error changes nothing.
pub(crate) fn grant(draft: &mut Draft<'_>, claim: &Claim) -> Result<Option<Lease>> {
    let (term, limit) = (draft.times.term(claim.ttl()), claim.share().limit());
    if let Some(own) = draft.lease_of(claim.holder()) {
        if limit == 1 && !own.share.is_exclusive() {
            return Ok(None);
        }
        own.term = term;
        let token = own.token;
        return Ok(Some(draft.lease(claim, token)));
    }
    let smallest = draft.holders().map(|entry| entry.share.limit()).fold(limit, u32::min);
    let is_reserved = |entry: &Entry| entry.kind == Kind::Mark && entry.share.limit() < limit;
    if draft.holders().count() >= smallest as usize || draft.record.entries.iter().any(is_reserved) {
        return Ok(None);
    }
    let value = claim.value().map(|value| encode_value(&value));
    draft.check_room(value.as_deref())?;
    let token = Some(draft.next_token()?);
    draft.remove(Kind::Mark, claim.holder());
    draft.record.entries.push(Entry { token, value, ..draft.entry(Kind::Lease, claim, claim.ttl()) });
    Ok(Some(draft.lease(claim, token)))
}

fn refuse(draft: &mut Draft<'_>, claim: &Claim) -> Contention {
    let interval = claim.ttl() / 3;
    if claim.leaves_mark() {
        mark(draft, claim, interval);
    }
    let others = || draft.record.entries.iter().filter(|entry| entry.holder != claim.holder());
    let by = draft.holders().next().or_else(|| others().next()).map(|entry| draft.held_by(entry));
    let retry_after = others().map(|entry| draft.times.until_proof(&entry.term)).fold(interval, Duration::min);
    Contention::new(by.unwrap_or_default(), retry_after)
}

/// Keeps claims with a greater limit from starving this one, which retries within `interval`.
fn mark(draft: &mut Draft<'_>, claim: &Claim, interval: Duration) {
    let (holder, limit) = (claim.holder(), claim.share().limit());
    let marks = || draft.record.entries.iter().filter(|entry| entry.kind == Kind::Mark);
    let is_due = match marks().find(|mark| mark.holder == holder) {
        // Rewriting it at every poll would wake the other waiters, and cost a write.
        Some(own) => draft.times.remaining(&own.term) < interval * 2,
        None => marks().all(|mark| mark.share.limit() > limit) && draft.holders().any(|by| by.share.limit() > limit),
    };
    if is_due {
        draft.remove(Kind::Mark, holder);
        draft.record.entries.push(draft.entry(Kind::Mark, claim, interval * 3));
    }
}
