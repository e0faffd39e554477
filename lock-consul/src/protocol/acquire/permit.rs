//! Requests for permits.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Claim, Error, ErrorKind, LockName, Result, random};
use tokio::time::Instant;

use super::carrier::{self, created, granted};
use crate::client::CallKind;
use crate::layout::kv::{KvOp, SEMAPHORE_FLAGS};
use crate::layout::record::encode_claim;
use crate::layout::semaphore::Addition;
use crate::protocol::claim::carrier_of;
use crate::protocol::wait::{delayed, held};
use crate::protocol::{Context, Refusal, queue};

/// Returns `None` if the claim's session has ended.
pub(super) async fn request(cx: &Arc<Context>, claim: &Claim, permits: u32) -> Result<Option<Attempt>> {
    let mut own = carrier_of(claim);
    if own.is_some() && carrier::open(cx, claim).await?.is_none() {
        return Ok(None);
    }
    let mut races = Races::new();
    loop {
        let (holders, waiters) = queue::read(cx, CallKind::Request, claim).await?;
        let holders = holders.without_ended_holds().await?;
        if let Some(own) = &own
            && let Some(pair) = holders.keys().into_iter().find(|pair| own.holds(claim, pair))
        {
            return Ok(Some(granted(cx, claim, own, pair)));
        }
        if !queue::admits(claim, &holders, &waiters)? {
            carrier::discard(cx, claim).await;
            own = None;
            if let Some(held) = queue::refuse(cx, claim, &holders, &waiters, held(&holders).await?).await? {
                return Ok(Some(Attempt::Held(held)));
            }
            races.lost(claim.name()).await?;
            continue;
        }
        if own.is_none() {
            own = carrier::open(cx, claim).await?;
        }
        let Some(own) = &own else { return Ok(None) };
        let key = cx.keys.permit_key(claim.name(), own.id());
        let Addition { mut ops, is_complete } = holders.semaphore.add(own.id(), permits);
        if is_complete {
            ops.push(KvOp::lock(&key, own.id(), &encode_claim(claim, own.id()), SEMAPHORE_FLAGS));
            ops.extend(waiters.removals(claim.holder()));
        }
        let refused = match cx.take(ops).await? {
            Ok(pairs) if is_complete => return Ok(Some(granted(cx, claim, own, created(&pairs, &key)?))),
            Err(Refusal::SessionGone) => return Ok(None),
            Err(Refusal::Delayed) => {
                let held = queue::refuse(cx, claim, &holders, &waiters, delayed()).await;
                held.map(|held| Some(Attempt::Held(held.unwrap_or_else(delayed))))
            }
            Ok(_) | Err(Refusal::Changed) => match races.lost(claim.name()).await {
                Ok(()) => continue,
                Err(error) => Err(error),
            },
        };
        carrier::discard(cx, claim).await;
        return refused;
    }
}

/// A call gives up only after both this many attempts and this time.
const MIN_ATTEMPTS: u32 = 8;
const MIN_TIME: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_millis(500);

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

    /// Pauses for a random time so that the losers do not collide again, or fails with a retryable error.
    pub(crate) async fn lost(&mut self, name: &LockName) -> Result<()> {
        self.lost += 1;
        if self.lost >= MIN_ATTEMPTS && self.started.elapsed() >= MIN_TIME {
            let text = format!("too many clients are changing the semaphore \"{name}\" at once; try again");
            return Err(Error::refused(ErrorKind::Unavailable, text));
        }
        let longest = (self.attempt_started.elapsed() * self.lost).min(MAX_PAUSE);
        tokio::time::sleep(longest * u32::from(random::bits128() as u8) / 256).await;
        self.attempt_started = Instant::now();
        Ok(())
    }
}
