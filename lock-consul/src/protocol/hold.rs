//! Sessions that block a name without a holder, and the end of minimum holds.
//!
//! A minimum hold must outlast the process that released the lock, and a session is all that other clients respect.
//! Consul promises to keep a session for one TTL, but really keeps it for two. A TTL of half the hold would rely on
//! more than that promise. So the session gets the whole hold as its TTL, and clients end it when the hold is over.
//!
//! # Terms
//!
//! | term | meaning |
//! |---|---|
//! | **hold** | the time for which a name stays blocked after its release; a [`Hold`] has its end by the wall clock |
//! | **blocker** | a session that nobody renews, which takes over the holder's key at a release or a break |
//! | **timer** | something on the servers that ends with the hold: a second session, or a lock-delay |
//! | **lock-delay** | the time, at most 60 s, for which Consul lets nobody lock a key whose session has ended |
//!
//! Another client ends a hold only if its wall clock **and** the timer say that it is over. With the clock alone, a
//! client whose clock is fast would cut the hold short. The timer alone is not enough either: Consul does not promise
//! to double a TTL, and can forget a lock-delay in a restart.
//!
//! If the timer cannot be started, other clients wait until the blocker expires. If the blocker ends early with its
//! agent, the timer no longer counts: after the blocker's lock-delay, only each client's wall clock keeps the hold.
//!
//! A restart or a change of leader restarts a timer. Once the releasing process has exited, Consul's own clients stay
//! blocked for up to twice the hold.
//!
//! # Example
//!
//! A releases at 0 s, with 60 s of its hold left.
//!
//! 1. [`open_hold`] opens a blocker with a TTL of 60 s, which Consul keeps until 120 s. The timer is a session with a
//!    TTL of 30 s, which Consul keeps until 60 s.
//! 2. At 1 s, A exits. Otherwise it would destroy the blocker at 60 s, which frees the name ([`end_blocker`]).
//! 3. At 40 s, B requests the lock. Its clock is 30 s fast, so the hold seems to be over. But the timer's session still
//!    exists, and B is refused.
//! 4. At 61 s, C requests the lock. Its clock has passed the end, and the timer is gone. It deletes the key and
//!    destroys the blocker ([`end_holds`]), and can then acquire.
//!
//! A hold of 5 s would need a timer with a TTL of 2.5 s, but by default Consul accepts none below 10 s. Its timer is a
//! lock-delay of 5 s on a separate key, and has ended when that key can be locked again.

use std::time::Duration;

use futures_util::future::BoxFuture;
use lock_core::kit::WEAKENED_EVENT;
use lock_core::{Claim, Error, ErrorKind, Result};

use super::Context;
use crate::client::CallKind;
use crate::config::MAX_LOCK_DELAY;
use crate::layout::kv::{KvOp, Pair};
use crate::layout::record::{Blocker, Hold, Timer, hold_in};
use crate::layout::ttl::{LONGEST, TtlRange};

fn timer_name(blocker: &str) -> String {
    format!("leasehold: timer of {blocker}")
}

/// Opens a session that blocks a name for at least `time`.
pub(crate) fn open_blocker(cx: &Context, time: Duration, hold: Option<Hold>) -> BoxFuture<'_, Result<Blocker>> {
    Box::pin(async move {
        // It has no holder, so only Consul limits its TTL.
        let ttl = TtlRange { longest: LONGEST, ..cx.ttl_range }.fit(time);
        // A session for a zero `time` is destroyed at once, which must free the name.
        let delay = cx.needed_delay(if time.is_zero() { time } else { ttl });
        let mut session = cx.new_session("leasehold: blocked after a release".to_owned(), ttl, delay);
        if hold.is_some() && !cx.has_node {
            // The session ends with its agent, so the record must outlive it.
            session.behavior = "release";
        }
        Ok(Blocker { id: cx.client.open_session(CallKind::Release, &session).await?, ttl, hold })
    })
}

/// Opens the blocker for a minimum hold, and starts its timer.
pub(super) async fn open_hold(cx: &Context, time: Duration) -> Result<Blocker> {
    if time > LONGEST {
        return Err(Error::invalid_config(format!("Consul cannot keep a hold of {time:?}; use at most 24 hours")));
    }
    let mut hold = Hold::lasting(time);
    let blocker = open_blocker(cx, time, Some(hold)).await?;
    match start_timer(cx, &blocker.id, time).await {
        Ok(timer) => hold.timer = timer,
        Err(error) => tracing::warn!(name: WEAKENED_EVENT, %error,
            "the minimum hold has no timer, and may last twice as long"),
    }
    Ok(Blocker { hold: Some(hold), ..blocker })
}

/// Starts a timer on the servers that ends after `time`, and returns its kind.
async fn start_timer(cx: &Context, blocker: &str, time: Duration) -> Result<Timer> {
    let name = timer_name(blocker);
    // Sessions take whole milliseconds, and rounding half of the time down must not shorten the timer.
    let time = time + Duration::from_millis(2);
    // Consul doubles a TTL. If it ever stops doing so, the wall clock still keeps the hold.
    if time / 2 >= cx.ttl_range.shortest || time > MAX_LOCK_DELAY {
        cx.client.open_session(CallKind::Release, &cx.new_session(name, time / 2, Duration::ZERO)).await?;
        return Ok(Timer::Session);
    }
    // The hold is too short for a session, so a lock-delay is the timer. Consul starts one when a session ends while it
    // has a key. So open a session whose lock-delay is `time`, lock the timer's key, and destroy the session.
    let session = cx.client.open_session(CallKind::Release, &cx.new_session(name, time, time)).await?;
    let ops = [KvOp::lock(&cx.keys.timer_key(blocker), &session, b"", 0)];
    let locked = cx.client.transact(CallKind::Release, "timing a hold", &ops, true).await;
    cx.client.destroy_session(&session).await;
    Ok(if locked?.is_ok() { Timer::LockDelay } else { Timer::None })
}

/// Ends the holds among these keys that are over. Returns true if the keys must be read again.
pub(super) fn end_holds<'a>(cx: &'a Context, pairs: Vec<&'a Pair>) -> BoxFuture<'a, Result<bool>> {
    Box::pin(async move {
        let is_due = |hold: &Hold| hold.timer != Timer::None && hold.remaining().is_none();
        let due: Vec<_> =
            pairs.into_iter().filter_map(|pair| Some((pair, hold_in(pair).filter(is_due)?.timer))).collect();
        let has_session_timer = due.iter().any(|(_, timer)| *timer == Timer::Session);
        let sessions = if has_session_timer { cx.client.list_sessions().await? } else { Vec::new() };
        for &(pair, timer) in &due {
            let mut ops = vec![KvOp::check_index(&pair.key, pair.modify_index), KvOp::delete(&pair.key)];
            if timer == Timer::LockDelay {
                // Locking the timer's key fails while its lock-delay runs. The whole transaction then fails, and the
                // blocker keeps the name.
                let key = cx.keys.timer_key(&pair.session);
                ops.extend([KvOp::lock(&key, &pair.session, b"", 0), KvOp::delete(&key)]);
            } else {
                // The timer has ended if its session is gone. But Consul also omits sessions that the ACL token may not
                // read, so its absence counts only if the blocker is listed.
                let name = timer_name(&pair.session);
                let is_visible = sessions.iter().any(|s| s.id == pair.session);
                if !is_visible || sessions.iter().any(|session| session.name == name) {
                    continue;
                }
            }
            match cx.client.transact(CallKind::Request, "ending a hold", &ops, true).await {
                Ok(Ok(_)) => cx.client.destroy_session(&pair.session).await,
                Err(error) if error.kind() != ErrorKind::Denied => return Err(error),
                _ => {}
            }
        }
        Ok(!due.is_empty())
    })
}

/// Returns a future that ends the claim's hold after `time`, even if the handle is dropped.
pub(super) fn end_blocker(cx: &Context, claim: &Claim, blocker: Blocker, time: Duration) -> BoxFuture<'static, ()> {
    let client = cx.client.clone();
    let clock = cx.clock.clone();
    let has_delay = !cx.has_node;
    let key = cx.keys.holder_key(claim.name(), claim.share().space(), &blocker.id);
    Box::pin(async move {
        clock.sleep_until(clock.now().after(time)).await;
        if has_delay {
            // If this fails, the name is free only after the lock-delay.
            let ops = [KvOp::check_session(&key, &blocker.id), KvOp::delete(&key)];
            drop(client.transact(CallKind::Release, "unblocking a name", &ops, true).await);
        }
        client.destroy_session(&blocker.id).await;
    })
}
