//! Requests for locks, shares and permits.

mod etcdctl;
mod exclusive;
mod promotion;
mod shared;
mod view;

use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::join;
use lock_core::internal::evicted_waiter;
use lock_core::{Attempt, Claim, Contention, Error, ErrorKind, LossReason, Result};

use self::promotion::{QUEUE_TTL, queues_on_short_lease};
use self::view::View;
use super::claim::{ClaimState, Entry, Placement};
use super::holders::read_queue;
use super::release::{abandon_promotion, discard, withdraw};
use super::{Context, leader};
use crate::client::Permit;
use crate::client::connect::CallKind;
use crate::client::txn::get;
use crate::error::Failure;
use crate::layout::queue::check_entries;
use crate::layout::record::held_by;

/// Poll interval of a waiter without a notification: the member of its watch may hang.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum number of entries that one request tries: one on a long lease, one on the short one, and one more if a
/// lease has ended.
const MAX_ENTRIES: usize = 3;

/// Requests the claim's name. Rare steps are boxed here and below, to keep the future for a free lock small.
pub(crate) async fn request(cx: &Context, claim: &Claim) -> Result<Attempt> {
    if etcdctl::is_etcdctl_check_due(cx, claim) {
        return Box::pin(join(request_and_verify(cx, claim), etcdctl::warn_of_etcdctl(cx, claim.name()))).await.0;
    }
    request_and_verify(cx, claim).await
}

/// Requests the name. The key of a new grant is read again if it could have been revoked before the session's last
/// renewal, from which the guard's validity counts.
async fn request_and_verify(cx: &Context, claim: &Claim) -> Result<Attempt> {
    let state = ClaimState::of(claim);
    let _only_request = state.request.lock().await;
    state.set_released(false);
    let mut has_written = false;
    loop {
        let known_token = state.token();
        let attempt = match try_entries(cx, claim).await {
            Ok(attempt) => attempt,
            // A failure after a grant is in doubt, so that the core withdraws the key.
            Err(error) => return Err(Failure::from(error).in_doubt_if(has_written).error),
        };
        let is_new_grant = matches!(attempt, Attempt::Granted(_)) && state.token() != known_token;
        if !is_new_grant || !state.is_grant_older_than_renewal() {
            return Ok(attempt);
        }
        has_written = true;
    }
}

async fn try_entries(cx: &Context, claim: &Claim) -> Result<Attempt> {
    let state = ClaimState::of(claim);
    let mut must_queue = false;
    for _ in 0..MAX_ENTRIES {
        let resumed = match state.entry() {
            Some(entry) => Box::pin(resume_entry(cx, claim, entry)).await?,
            None => None,
        };
        let mut entry = match resumed {
            Some(entry) => entry,
            None => new_entry(cx, claim, must_queue).await?,
        };
        match advance(cx, claim, &mut entry).await {
            Ok(Some(view)) => return answer(cx, claim, &entry, view).await,
            Ok(None) => {
                Box::pin(discard(cx, claim)).await?;
                must_queue = true;
            }
            // The server has ended the lease with all its keys. The next entry gets a new one.
            Err(failed) if failed.lease_is_gone => {
                if let Some(lease) = &entry.lease.shared {
                    lease.session.end(LossReason::SessionEnded);
                }
                Box::pin(abandon_promotion(cx, &entry)).await?;
                entry.pooled_key.set_reusable(true);
                state.clear_entry();
            }
            Err(failed) => return Err(failed.error),
        }
    }
    Err(Error::refused(ErrorKind::Unavailable, "etcd ended consecutive sessions immediately"))
}

/// Continues with the claim's earlier entry, unless its lease has ended. A dedicated lease is renewed.
async fn resume_entry(cx: &Context, claim: &Claim, mut entry: Entry) -> Result<Option<Entry>> {
    match &entry.lease.shared {
        Some(lease) if lease.session.is_valid() => lease.session.carry(claim),
        // The session has ended here, but its key may still exist.
        Some(_) => return Box::pin(withdraw(cx, claim, &entry, None)).await.map(|_| None),
        None => match cx.renewer.heartbeat.send(&cx.clock, entry.lease.id, &Mutex::default()).await? {
            // A waiter must not be granted less than it asked for, so it starts again with a new lease.
            Some((_, ttl)) if claim.queues() && ttl < claim.ttl().min(entry.lease.ttl) => {
                claim.retire();
                return Err(Error::refused(ErrorKind::Unavailable, "etcd confirmed a waiter's renewal too late"));
            }
            Some((_, ttl)) => entry.lease.ttl = entry.lease.ttl.min(ttl),
            None => return Ok(abandon_promotion(cx, &entry).await.map(|()| None)?),
        },
    }
    Ok(Some(entry))
}

async fn new_entry(cx: &Context, claim: &Claim, must_queue: bool) -> Result<Entry> {
    // A lock without waiters is likely to be free, and is then acquired on the final lease in one step.
    let is_watched = || cx.watches.is_watched(&cx.keys.range(claim.share().space(), claim.name()));
    let (lease, placement) = match queues_on_short_lease(claim) && (must_queue || is_watched()) {
        true => (Box::pin(cx.lease_for(&Claim::new(claim.name().clone(), QUEUE_TTL))).await?, Placement::Queue),
        false => (cx.lease_for(claim).await?, Placement::Final),
    };
    let entry = Entry::new(&cx.keys, &cx.key_pool, claim, lease, placement);
    ClaimState::of(claim).set_entry(claim, &entry);
    Ok(entry)
}

/// Requests the lock with this entry, and completes a grant. `None` if the claim needs a new entry on the short lease.
async fn advance(cx: &Context, claim: &Claim, entry: &mut Entry) -> Result<Option<View>, Failure> {
    let view = if let Placement::Leaving(_) = entry.placement {
        Box::pin(promotion::finish(cx, claim, entry)).await?
    } else {
        let is_too_long = entry.placement == Placement::Final && queues_on_short_lease(claim);
        let view = enter_or_read(cx, claim, entry, claim.queues() && !is_too_long).await?;
        match view.admitted(entry) {
            Some(own) if entry.placement == Placement::Queue => {
                // A failure is in doubt, so that the core withdraws the key.
                Box::pin(promotion::promote(cx, claim, entry, own)).await.map_err(|failed| failed.in_doubt_if(true))?
            }
            _ => Some(view).filter(|view| !is_too_long || view.owned(entry).is_some()),
        }
    };
    let Some(mut view) = view else { return Ok(None) };
    // A candidate that had to wait has not written the leader's record yet.
    if let Some(own) = view.admitted(entry).filter(|_| entry.leader_key.is_some() && entry.token.is_none())
        && own.create_revision != view.revision
    {
        view.revision = Box::pin(leader::record(cx, entry, own)).await?;
    }
    Ok(Some(view))
}

/// Reads the entry's position in the queue, or tries to create the entry if it has none.
async fn enter_or_read(cx: &Context, claim: &Claim, entry: &mut Entry, queues: bool) -> Result<View, Failure> {
    let state = ClaimState::of(claim);
    if let Some(revision) = entry.handed_over_at.take() {
        state.update(&entry.key, |stored| stored.handed_over_at = None);
        return Ok(View::of_head(revision, entry.key_with(&entry.value_if_queued, entry.create_revision)));
    }
    // The permit comes first, because the right transaction depends on the queue when it is sent.
    let permit = cx.client.permit(CallKind::Request, "acquiring a lock").await?;
    if entry.expects_grant {
        entry.expects_grant = false;
        state.update(&entry.key, |stored| stored.expects_grant = false);
        if let Some(view) = Box::pin(exclusive::confirm_head(cx, &permit, entry)).await? {
            return Ok(view);
        }
    }
    if entry.create_revision != 0 {
        let view = match entry.is_sharer() {
            true => Box::pin(shared::read_position(cx, &permit, entry)).await?,
            false => Box::pin(exclusive::read_position(cx, &permit, entry)).await?,
        };
        if view.own.as_ref().is_some_and(|own| own.create_revision == entry.create_revision) {
            return Ok(view);
        }
        if entry.token.is_none() {
            Box::pin(check_not_evicted(cx, &permit, claim)).await?;
        }
        entry.reset();
        state.update(&entry.key, Entry::reset);
    }
    match entry.is_sharer() {
        true => Box::pin(shared::enter(cx, &permit, claim, entry, queues)).await,
        false => exclusive::enter(cx, &permit, claim, entry, queues).await,
    }
}

/// Fails if a waiter's key is gone because an operator has evicted it.
async fn check_not_evicted(cx: &Context, permit: &Permit, claim: &Claim) -> Result<(), Failure> {
    let marker = cx.keys.eviction_marker(claim.holder());
    match cx.read_queue(permit, || vec![get(&marker)]).await {
        Ok(reply) if reply.key(0).is_some() => Err(evicted_waiter(claim.name()).into()),
        // A user whose role covers only single names queues again.
        Err(failed) if failed.error.kind() != ErrorKind::Denied => Err(failed),
        _ => Ok(()),
    }
}

/// Builds the result of a request. Fails if it is blocked by a key that is not a lock.
async fn answer(cx: &Context, claim: &Claim, entry: &Entry, mut view: View) -> Result<Attempt> {
    let is_granted = entry.token.is_some() || view.admitted(entry).is_some();
    // This read is only for display, and only semaphores with mixed limits need it.
    if !is_granted
        && view.has_smaller_limit
        && let Ok((_, queue)) = Box::pin(read_queue(&cx.client, &entry.range)).await
    {
        let waiter = queue.blocking_waiter(&entry.range, claim.share().limit());
        view.blocking_waiter = waiter.filter(|waiter| waiter.key != entry.key).cloned();
    }
    let checked = check_entries(&entry.range, view.head.iter().chain(&view.predecessor).filter(|_| !is_granted));
    let attempt = to_attempt(cx, claim, entry, &view);
    // The core withdraws neither of these, and a dedicated lease would stay for its whole TTL.
    if checked.is_err() || (!is_granted && !claim.queues() && entry.lease.shared.is_none()) {
        Box::pin(discard(cx, claim)).await?;
    }
    checked.map(|()| attempt)
}

/// Turns the view into the claim's lease, or into the contention that it waits on.
fn to_attempt(cx: &Context, claim: &Claim, entry: &Entry, view: &View) -> Attempt {
    let (state, own) = (ClaimState::of(claim), view.owned(entry));
    // An admitted claim stays admitted, whatever the queue looks like now.
    let was_granted = entry.token.is_some() && own.is_some_and(|own| own.create_revision == entry.create_revision);
    let is_granted = was_granted || view.admitted(entry).is_some();
    let blocking = view.predecessor.as_ref().filter(|_| own.is_some()).or(view.head.as_ref());
    let mut token = None;
    state.update(&entry.key, |stored| {
        stored.create_revision = own.map_or(0, |own| own.create_revision);
        stored.predecessor = blocking.filter(|_| !is_granted).map(|key| (key.key.clone(), key.create_revision));
        stored.awaited_changes = view.awaited_changes;
        stored.token = stored.token.filter(|_| own.is_some());
        if is_granted {
            token = Some(*stored.token.get_or_insert(view.revision.unsigned_abs()));
        }
    });
    // A writer that has become a reader is exclusive again only by an upgrade.
    if let Some(token) = token.filter(|_| entry.share().is_exclusive() || !claim.share().is_exclusive()) {
        return Attempt::Granted(entry.granted(cx.realm(), token));
    }
    let session = entry.lease.shared.as_ref().map(|lease| lease.session.clone());
    // A read of the neighbours does not contain the head.
    let obstacle = view.blocking_waiter.as_ref().or(view.head.as_ref());
    let mut by = obstacle.map_or_else(|| entry.known_holder.clone(), |key| held_by(key, &cx.realm()));
    by.waiting = view.blocking_waiter.is_some();
    by.ahead = view.ahead.or(entry.known_holder.ahead);
    state.update(&entry.key, |stored| stored.known_holder = by.clone());
    // An entry without a session is renewed by the next request.
    let poll_interval = if session.is_some() { POLL_INTERVAL.min(entry.lease.ttl) } else { entry.lease.ttl / 3 };
    let contention = Contention::new(by, poll_interval).with_version(view.revision.unsigned_abs());
    Attempt::Held(match session {
        Some(session) if claim.queues() => contention.on_session(session),
        _ => contention,
    })
}
