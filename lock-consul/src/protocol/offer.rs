//! Offering a change of a semaphore to the clients that keep winning the races for its document.
//!
//! A write succeeds only if the document is unchanged since it was read. A client that is 80 ms away therefore never wins
//! against one that writes every 10 ms. So it publishes an [`Offer`](crate::layout::offer::Offer), which needs no
//! compare-and-swap, and the next [editor](super::editor) that writes the document includes that change. Nobody waits for
//! an offer. A dead client's offer can still be served, and then blocks that permit as a dead holder does.
//!
//! Invariants:
//!
//! 1. An offer is served in a transaction that swaps the document, by the rules for any grant.
//! 2. That transaction also deletes the offer, and fails if it is gone. So after a withdrawal, one read shows whether it
//!    was served.
//! 3. A request withdraws its offer before it gives up its session. Ending a session that has just got a permit would
//!    block that permit for the lock-delay.

use lock_core::{Claim, ErrorKind, Result, Space};

use super::Context;
use super::claim::state;
use crate::client::CallKind;
use crate::layout::kv::KvOp;
use crate::layout::offer::offer_key;
use crate::layout::record::encode_claim;

/// Offers to take a permit with this session.
pub(super) async fn offer_request(cx: &Context, claim: &Claim, session: &str) -> Result<()> {
    let Some(op) = prepare(cx, claim, session, None, &encode_claim(claim, session)) else { return Ok(()) };
    // Another client can now grant the permit, so even a failed request needs a release.
    state(claim).may_be_written = true;
    // The client that serves it may be of another realm, so this is the grant's check of the realm. If the session has
    // ended, the request's next write finds that out.
    ignore_denial(cx.take(vec![op]).await.map(drop))
}

/// Offers to pass the permit of the session `holder` to a blocker, which has this record.
pub(super) async fn offer_hold(cx: &Context, claim: &Claim, holder: &str, blocker: &str, record: &[u8]) -> Result<()> {
    let Some(op) = prepare(cx, claim, blocker, Some(holder), record) else { return Ok(()) };
    ignore_denial(cx.client.transact(CallKind::Release, "releasing a permit", &[op], true).await.map(drop))
}

/// Records that the claim may have an offer, and returns its write. Returns `None` if the claim ignores the queue.
fn prepare(cx: &Context, claim: &Claim, session: &str, replaces: Option<&str>, value: &[u8]) -> Option<KvOp> {
    let mut state = state(claim);
    if state.ignores_queue {
        return None;
    }
    let key = offer_key(&cx.keys.queue_prefix(claim.name(), Space::Permits), session, replaces);
    let op = KvOp::lock(&key, session, value, 0);
    state.offer = Some(key);
    Some(op)
}

/// Deletes the claim's offer. Returns true if it may have had one, which may have been served.
pub(super) async fn withdraw(cx: &Context, kind: CallKind, claim: &Claim) -> Result<bool> {
    let Some(key) = state(claim).offer.clone() else { return Ok(false) };
    ignore_denial(cx.client.transact(kind, "withdrawing an offer", &[KvOp::delete(&key)], true).await.map(drop))?;
    state(claim).offer = None;
    Ok(true)
}

/// A token that may not write the queue can still win a race.
fn ignore_denial(result: Result<()>) -> Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::Denied => Ok(()),
        result => result,
    }
}
