//! Requests: taking a lock, or learning who holds it.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use lock_core::internal::evicted_waiter;
use lock_core::kit::{Submission, unix_seconds};
use lock_core::{Attempt, Claim, Contention, Effect, Error, ErrorKind, HeldBy, Lease, Result};

use super::Context;
use super::batch::{Batchers, Op};
use super::claim::{avoid_tombstone, is_plain, state, tombstone_id};
use super::realm::run_with_realm;
use super::release::release;
use super::tokens::{Counter, TokenReply, warn_if_raised};
use super::wait::{POLL_INTERVAL, poll_interval};
use crate::client::connection::Reply;
use crate::client::watch::current_version;
use crate::config::RedisConfig;
use crate::layout::queue::waiter;
use crate::layout::record::{holder_prefix, information, millis, share_with_limit, with_since};
use crate::layout::reply::{Outcome, QueuePosition, status};
use crate::layout::script::{self, Call};

/// The longest retry interval for a lock of another program, which publishes no release.
const FOREIGN_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The retry interval of a waiter far from the front. Its entry lasts a second longer.
const FAR_RETRY_INTERVAL: Duration = Duration::from_secs(4);

/// The retry interval of a claim that waits for sharers to leave. Its mark lasts for two intervals, so that a dead
/// waiter does not keep others out for long.
fn mark_interval(claim: &Claim) -> Duration {
    (claim.ttl() / 3).min(Duration::from_secs(1))
}

pub(crate) async fn request(cx: &Context, claim: &Claim) -> Result<Attempt> {
    let (name, key, slot) = (claim.name(), cx.keys.of_claim(claim), cx.keys.lock_slot(claim.name()));
    let batchers = cx.batchers.get()?;
    // Read before the request, so that a release after it is noticed.
    let version = current_version();
    let (sent, is_plain) = (Instant::now(), is_plain(claim));
    let (reply, realm_id) = match is_plain && claim.value().is_none() {
        true => send_plain(cx, &batchers, slot, &key, claim).await?,
        false => Box::pin(send_general(cx, slot, &key, claim)).await?,
    };
    let (outcome, position) = QueuePosition::split(&reply.value);
    let held = |by, retry_after| Attempt::Held(contention(cx, claim, by, retry_after, position).with_version(version));
    match Outcome::parse(outcome) {
        Some(Outcome::Granted { token, raised }) => {
            warn_if_raised(raised, name, token);
            if cx.config.wait > 0 {
                Box::pin(acknowledge_grant(cx, claim, &reply)).await?;
            }
            let token = cx.tokens.record(&realm_id, slot, token);
            Ok(Attempt::Granted(Lease::new(claim.ttl(), Some(token), reply.connection.retention_at(sent))))
        }
        Some(Outcome::Held { by, share_limit, remaining, counter }) => {
            let is_plausible = cx.tokens.observe(&realm_id, slot, by.token, counter);
            if !is_plausible && !cx.has_warned_of_token.swap(true, Ordering::Relaxed) {
                tracing::warn!(
                    target: "leasehold",
                    store = "redis",
                    %name,
                    token = by.token,
                    counter,
                    "the lock's token is above its counter: another client wrote it, or the counter was lost; the \
                     counter is not raised"
                );
            }
            let is_behind = position.and_then(|position| position.rank).is_some_and(|rank| rank > 0);
            let mut retry_after = match remaining {
                Some(remaining) if by.is_ours() || is_behind => remaining,
                Some(remaining) => remaining.min(FOREIGN_POLL_INTERVAL),
                None if is_behind => Contention::ENTRY_TTL,
                None => FOREIGN_POLL_INTERVAL,
            };
            if !is_plain && !is_behind && claim.share().is_exclusive() {
                retry_after = retry_after.min(mark_interval(claim));
            }
            if is_plain && !by.is_text {
                // Sharers may hold the name. A user who may not read them waits as for another program's lock.
                state(claim).has_met_sharers = true;
                match Box::pin(request(cx, claim)).await {
                    Err(error) if error.kind() == ErrorKind::Denied => state(claim).has_met_sharers = false,
                    attempt => return attempt,
                }
            }
            let share = share_with_limit(claim.share().space(), share_limit);
            Ok(held(by.into_held_by(&cx.tokens.realm(), share, remaining), retry_after))
        }
        Some(Outcome::Marked { waiting, remaining }) => {
            let mut by = waiting.map(HeldBy::holder).unwrap_or_default();
            (by.remaining, by.waiting) = (remaining, true);
            Ok(held(by, remaining.unwrap_or(FOREIGN_POLL_INTERVAL)))
        }
        Some(Outcome::Reserved { entry }) => Ok(held(waiter(claim.share().space(), &entry), Contention::ENTRY_TTL)),
        Some(Outcome::Evicted) => Err(evicted_waiter(name)),
        Some(Outcome::Withdrawn) if avoid_tombstone(claim) => Box::pin(request(cx, claim)).await,
        Some(Outcome::Withdrawn) => {
            let text = format!("\"{name}\": the request was withdrawn before the server processed it");
            Err(Error::refused(ErrorKind::Closed, text))
        }
        Some(Outcome::Refused) | None => Err(reply.unexpected()),
    }
}

/// Describes a refusal, after which the holder's lease needs no attention for `retry_after`.
fn contention(
    cx: &Context,
    claim: &Claim,
    by: HeldBy,
    retry_after: Duration,
    position: Option<QueuePosition>,
) -> Contention {
    let mut retry_after = position.map_or(retry_after, |position| retry_after.min(position.next_lapse));
    let rank = position.and_then(|position| position.rank);
    if !cx.is_notified() {
        retry_after = retry_after.min(rank.map_or(POLL_INTERVAL, |rank| poll_interval(claim, rank)));
    }
    let Some(rank) = rank else { return Contention::new(by, retry_after) };
    state(claim).is_first = rank == 0;
    let mut held = Contention::new(by, retry_after).with_leased_entry();
    if cx.is_notified() && rank > 1 {
        held.retry_after = FAR_RETRY_INTERVAL;
    }
    held
}

/// Requests an exclusive lock, in a batch if enough calls are already in flight.
async fn send_plain(cx: &Context, batchers: &Batchers, slot: u16, key: &str, claim: &Claim) -> Result<TokenReply> {
    let call = |counter: &Counter| {
        let keys = [key, &counter.key, &cx.keys.tombstone(slot, tombstone_id(claim)), &cx.keys.queue_of(claim)];
        let place = cx.queue.exclusive_place(claim);
        let holder = holder_prefix(claim.holder());
        let suffix = cx.info_suffixes.get(claim.info(), unix_seconds());
        let arguments = (holder, millis(claim.ttl()), &*suffix, counter.known, counter.may_be_new, place);
        Call::new(&script::REQUEST, slot, &keys, arguments)
    };
    let new_in = match batchers.submit(slot, Op::Request, claim).await? {
        Submission::Batched(Some(reply)) => return Ok(reply),
        Submission::Batched(None) => None,
        Submission::Alone(_permit) => {
            let counter = cx.tokens.counter(&cx.keys, slot);
            match batchers.client.run_limited(call(&counter), None).await? {
                Some(reply) if status(&reply.value) != Some("new") => return Ok((reply, counter.realm_id)),
                reply => reply.map(|_| counter.realm_id),
            }
        }
    };
    // Without the permit, because waiting for a slot migration or a new realm must not block the batches.
    Box::pin(run_with_realm(cx, slot, &call, new_in)).await
}

/// Sends a request that cannot be batched: for a share, beside sharers, or with a published value.
async fn send_general(cx: &Context, slot: u16, key: &str, claim: &Claim) -> Result<TokenReply> {
    let (share, name, value) = (claim.share(), claim.name(), claim.value());
    let (shares, mark) = (cx.keys.shares(share.space(), name), cx.keys.mark(share.space(), name));
    let tombstone = cx.keys.tombstone(slot, tombstone_id(claim));
    let holder = String::from(claim.holder());
    let information = with_since(information(claim.info(), value.as_deref()), unix_seconds());
    let (queue, entry) = (cx.keys.queue_of(claim), cx.queue.entry(claim));
    let mark_ms = if claim.leaves_mark() { millis(2 * mark_interval(claim)) } else { 0 };
    let call = |counter: &Counter| {
        let keys = [key, &counter.key, &tombstone, &shares, &mark, &queue];
        let common = (&holder, millis(claim.ttl()), &information, counter.known, counter.may_be_new, &entry);
        match share.is_exclusive() {
            true => Call::new(&script::REQUEST_ALL, slot, &keys, (common, mark_ms, value.is_some())),
            false => Call::new(&script::SHARE, slot, &keys, (common, share.limit())),
        }
    };
    run_with_realm(cx, slot, &call, None).await
}

/// Waits for the replicas after a grant, and releases the lease if too few acknowledge it.
pub(super) async fn acknowledge_grant(cx: &Context, claim: &Claim, reply: &Reply) -> Result<()> {
    let RedisConfig { wait, wait_timeout, .. } = *cx.config;
    let problem = match cx.count_replicas(reply).await {
        Ok(replicas) if replicas >= wait => return Ok(()),
        Ok(replicas) => format!("only {replicas} of {wait} replicas acknowledged it within {wait_timeout:?}"),
        Err(error) => format!("waiting for replicas failed: {error}"),
    };
    let text = format!("\"{}\" was granted, but {problem}", claim.name());
    // Without a tombstone, because the same holder may request again.
    Err(match release(cx, claim, Duration::ZERO, false).await {
        Ok(_) => Error::refused(ErrorKind::Unavailable, format!("{text}; it was released")),
        Err(error) => Error::new(ErrorKind::Unavailable, Effect::Unknown, format!("{text}; releasing it failed"))
            .with_source(error),
    })
}
