//! Requests for permits.
//!
//! A permit needs both a key on the claim's dedicated session and an entry in the semaphore's document. One transaction
//! writes both, if the document is unchanged since it was read. After a lost race, the request pauses and reads again.
//! The [editor](crate::protocol::editor) keeps the requests and releases of one handle from racing each other. A
//! request that keeps losing against other handles makes an [offer](crate::protocol::offer), which they serve.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Claim, Error, ErrorKind, LockName, Result, random};
use tokio::time::Instant;

use super::carrier::{self, created, granted};
use crate::client::CallKind;
use crate::layout::kv::{KvOp, SEMAPHORE_FLAGS};
use crate::layout::record::encode_claim;
use crate::layout::semaphore::Addition;
use crate::protocol::claim::{carrier_of, state};
use crate::protocol::editor::{Editors, Prepared};
use crate::protocol::wait::{delayed, held};
use crate::protocol::{Context, Outcome, Refusal, offer, queue};

/// Requests a permit. Returns `None` if the claim's session has ended.
pub(super) async fn request(
    cx: &Arc<Context>,
    editors: &Editors,
    claim: &Claim,
    permits: u32,
) -> Result<Option<Attempt>> {
    let mut opened = carrier_of(claim);
    if opened.is_some() {
        // A repeated request must renew its session.
        let is_alive = carrier::open(cx, claim).await?.is_some();
        if !is_alive {
            return Ok(None);
        }
    }
    let mut races = Races::new();
    let editor = editors.of(cx, claim.name());
    loop {
        let version = editor.ended_batches();
        let (holders, waiters) = queue::read(cx, CallKind::Request, claim).await?;
        let holders = holders.without_ended_holds().await?;
        if let Some(own) = &opened
            && let Some(pair) = holders.keys().into_iter().find(|pair| own.holds(claim, pair))
        {
            return Ok(Some(granted(cx, claim, own, pair)));
        }
        if !queue::admits(claim, &holders, &waiters)? {
            if offer::withdraw(cx, CallKind::Request, claim).await? {
                continue;
            }
            carrier::discard(cx, claim).await;
            opened = None;
            let contention = held(&holders).await?;
            if let Some(held) = queue::refuse(cx, claim, &holders, &waiters, contention).await? {
                return Ok(Some(Attempt::Held(held)));
            }
            races.lost(claim.name()).await?;
            continue;
        }
        if opened.is_none() {
            opened = carrier::open(cx, claim).await?;
        }
        let Some(own) = &opened else { return Ok(None) };
        let key = cx.keys.permit_key(claim.name(), own.id());
        let Addition { mut ops, is_complete } = holders.semaphore.add(own.id(), permits);
        if is_complete {
            ops.push(KvOp::lock(&key, own.id(), &encode_claim(claim, own.id()), SEMAPHORE_FLAGS));
            ops.extend(waiters.grant(claim.holder(), own.id()));
        }
        let outcome = if holders.semaphore.has_room(permits) {
            // Only a transaction that the editor composes serves offers.
            let prepared = waiters.offers.is_empty().then_some(Prepared { ops, version });
            editor.add(claim, own.id(), prepared).await?
        } else {
            // It needs the place of an ended holder. In a batch, that holder's lock-delay would refuse every change.
            cx.take(ops).await?
        };
        match outcome {
            Outcome::Applied(pairs) if is_complete => {
                let pair = created(&pairs, &key)?;
                return Ok(Some(granted(cx, claim, own, pair)));
            }
            Outcome::Refused(Refusal::SessionGone) => return Ok(None),
            Outcome::Refused(Refusal::Delayed) => {
                if offer::withdraw(cx, CallKind::Request, claim).await? {
                    continue;
                }
                let queued = queue::refuse(cx, claim, &holders, &waiters, delayed()).await;
                // The session is discarded even if queueing failed.
                carrier::discard(cx, claim).await;
                let contention = queued?.unwrap_or_else(delayed);
                return Ok(Some(Attempt::Held(contention)));
            }
            // The transaction only cleaned up after earlier holders, or another client changed the semaphore first.
            Outcome::Applied(_) | Outcome::Refused(Refusal::Changed) => {
                if races.should_offer() && waiters.offer_of(own.id()).is_none() {
                    offer::offer_request(cx, claim, own.id()).await?;
                }
                let paused = races.lost(claim.name()).await;
                if let Err(error) = paused {
                    // With an offer, the session may get a permit at any time. The claim's release ends both.
                    let has_offer = state(claim).offer.is_some();
                    if !has_offer {
                        carrier::discard(cx, claim).await;
                    }
                    return Err(error);
                }
            }
        }
    }
}

/// A call gives up only after both this many attempts and this time.
const MIN_ATTEMPTS: u32 = 8;
const MIN_TIME: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_millis(500);
/// Among equally distant clients, a few lost races are normal, and not worth the write of an offer.
const RETRIES_BEFORE_OFFER: u32 = 2;

/// The retries of a compare-and-swap that other clients keep winning.
pub(crate) struct Races {
    lost: u32,
    started: Instant,
    attempt_started: Instant,
}

impl Races {
    pub(crate) fn new() -> Races {
        Races { lost: 0, started: Instant::now(), attempt_started: Instant::now() }
    }

    /// True if the attempt that has just failed is reason enough for an offer.
    pub(crate) fn should_offer(&self) -> bool {
        self.lost >= RETRIES_BEFORE_OFFER
    }

    /// Pauses for a random time so that the losers do not collide again, or fails with a retryable error.
    pub(crate) async fn lost(&mut self, name: &LockName) -> Result<()> {
        self.lost += 1;
        if self.lost >= MIN_ATTEMPTS && self.started.elapsed() >= MIN_TIME {
            let text = format!("too many clients are changing the semaphore \"{name}\" at once; try again");
            return Err(Error::refused(ErrorKind::Unavailable, text));
        }
        let longest = (self.attempt_started.elapsed() * self.lost).min(MAX_PAUSE);
        let random_byte = u32::from(random::bits128() as u8);
        tokio::time::sleep(longest * random_byte / 256).await;
        self.attempt_started = Instant::now();
        Ok(())
    }
}
