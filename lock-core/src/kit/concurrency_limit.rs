//! [`ConcurrencyLimit`]: a limit on the calls in flight, whose callers may no longer be polled.
//!
//! Tokio's `Semaphore` assigns permits to waiters that are no longer polled, even after their timeout, and
//! never takes a permit back. Callers on an idle runtime would then block every other runtime.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use crate::types::sync::locked;

/// A limit on the calls in flight. A caller that finds no free permit waits for one, first come, first
/// served.
///
/// Permits are held and awaited by callers' futures, which may no longer be polled. So a permit
/// that is held for longer than any call lasts is reclaimed, and a waiter whose time is over is
/// skipped.
#[derive(Debug)]
pub struct ConcurrencyLimit(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    max_in_flight: usize,
    free: usize,
    waiting: VecDeque<Arc<Waiter>>,
    /// The issued permits, and some that have ended, oldest first.
    issued: VecDeque<Arc<IssuedPermit>>,
}

/// The permission for one call in flight, until it is dropped.
#[derive(Debug)]
pub struct ConcurrencyPermit {
    limit: Arc<Mutex<State>>,
    issued: Arc<IssuedPermit>,
}

#[derive(Debug)]
struct IssuedPermit {
    since: Instant,
    ended: AtomicBool,
}

/// A caller that waits for a permit.
#[derive(Debug)]
struct Waiter {
    deadline: Instant,
    woken: Notify,
    handover: Mutex<Handover>,
}

#[derive(Debug)]
enum Handover {
    Pending,
    Permit(ConcurrencyPermit),
    /// The caller no longer waits.
    Abandoned,
}

/// A place in the queue of waiters. When it is dropped, a permit that was handed over to it goes to
/// the next waiter.
struct Ticket(Arc<Waiter>);

impl ConcurrencyLimit {
    /// A limit of this number of calls.
    pub fn new(max_in_flight: usize) -> ConcurrencyLimit {
        let waiting = VecDeque::new();
        let issued = VecDeque::new();
        let state = State { max_in_flight, free: max_in_flight, waiting, issued };
        ConcurrencyLimit(Arc::new(Mutex::new(state)))
    }

    /// A permit, if one is free now.
    pub fn try_acquire(&self) -> Option<ConcurrencyPermit> {
        let mut state = locked(&self.0);
        state.free = state.free.checked_sub(1)?;
        Some(state.issue(&self.0))
    }

    /// Waits for a permit; `None` if none is free within `timeout`. No call lasts longer than
    /// `longest`.
    ///
    /// # Cancel safety
    ///
    /// A permit that was handed over meanwhile goes to the next caller.
    pub async fn acquire(&self, timeout: Duration, longest: Duration) -> Option<ConcurrencyPermit> {
        self.reclaim_overdue(longest);
        if let Some(permit) = self.try_acquire() {
            return Some(permit);
        }
        let deadline = Instant::now() + timeout;
        let waiter = Arc::new(Waiter { deadline, woken: Notify::new(), handover: Mutex::new(Handover::Pending) });
        let ticket = Ticket(waiter.clone());
        locked(&self.0).enqueue(waiter, &self.0);
        // A permit may have been handed over even after a timeout.
        _ = tokio::time::timeout(timeout, ticket.0.woken.notified()).await;
        ticket.abandon()
    }

    /// Reclaims the permits that have been held for longer than any call lasts.
    fn reclaim_overdue(&self, longest: Duration) {
        let mut state = locked(&self.0);
        while let Some(issued) = state.issued.front().cloned() {
            if !issued.is_ended() && issued.since.elapsed() <= longest {
                return;
            }
            state.issued.pop_front();
            if issued.end() {
                state.hand_over(&self.0);
            }
        }
    }
}

impl State {
    /// Issues a permit that was free.
    fn issue(&mut self, limit: &Arc<Mutex<State>>) -> ConcurrencyPermit {
        let issued = Arc::new(IssuedPermit { since: Instant::now(), ended: AtomicBool::new(false) });
        if self.issued.len() >= 2 * self.max_in_flight {
            self.issued.retain(|issued| !issued.is_ended());
        }
        self.issued.push_back(issued.clone());
        ConcurrencyPermit { limit: limit.clone(), issued }
    }

    /// Hands a freed permit to the first live waiter.
    fn hand_over(&mut self, limit: &Arc<Mutex<State>>) {
        let now = Instant::now();
        while let Some(waiter) = self.waiting.pop_front() {
            let mut handover = locked(&waiter.handover);
            if matches!(*handover, Handover::Pending) && now < waiter.deadline {
                *handover = Handover::Permit(self.issue(limit));
                drop(handover);
                waiter.woken.notify_one();
                return;
            }
        }
        self.free += 1;
    }

    fn enqueue(&mut self, waiter: Arc<Waiter>, limit: &Arc<Mutex<State>>) {
        self.waiting.push_back(waiter);
        // A permit may have become free since `try_acquire`.
        if let Some(free) = self.free.checked_sub(1) {
            self.free = free;
            self.hand_over(limit);
        }
    }
}

impl IssuedPermit {
    fn is_ended(&self) -> bool {
        self.ended.load(Ordering::Acquire)
    }

    /// Ends the permit. Returns false if it had already ended.
    fn end(&self) -> bool {
        !self.ended.swap(true, Ordering::AcqRel)
    }
}

impl Drop for ConcurrencyPermit {
    fn drop(&mut self) {
        if self.issued.end() {
            locked(&self.limit).hand_over(&self.limit);
        }
    }
}

impl Ticket {
    /// Stops waiting; gives the permit, if one was handed over.
    fn abandon(&self) -> Option<ConcurrencyPermit> {
        match std::mem::replace(&mut *locked(&self.0.handover), Handover::Abandoned) {
            Handover::Permit(permit) => Some(permit),
            Handover::Pending | Handover::Abandoned => None,
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        drop(self.abandon());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_IN_FLIGHT: usize = 128;
    const TIMEOUT: Duration = Duration::from_millis(50);

    /// Polls a future once.
    async fn is_pending<T>(future: impl Future<Output = T> + Unpin) -> bool {
        tokio::select! {
            biased;
            _ = future => false,
            () = std::future::ready(()) => true,
        }
    }

    #[tokio::test]
    async fn only_overdue_permits_are_reclaimed() {
        let limit = ConcurrencyLimit::new(MAX_IN_FLIGHT);
        let issued: Vec<_> = (0..MAX_IN_FLIGHT).map(|_| limit.try_acquire().expect("a free permit")).collect();
        assert!(limit.try_acquire().is_none());
        assert!(limit.acquire(TIMEOUT, Duration::from_secs(60)).await.is_none());
        let reclaimed = limit.acquire(TIMEOUT, Duration::ZERO).await;
        assert!(reclaimed.is_some());
        drop((issued, reclaimed));
        let issued: Vec<_> = (0..MAX_IN_FLIGHT).map(|_| limit.try_acquire().expect("a free permit")).collect();
        assert!(limit.try_acquire().is_none(), "a reclaimed permit is handed over once");
        drop(issued);
    }

    #[tokio::test]
    async fn ended_permits_leave_nothing() {
        let limit = ConcurrencyLimit::new(MAX_IN_FLIGHT);
        for _ in 0..10 * MAX_IN_FLIGHT {
            drop(limit.try_acquire().expect("a free permit"));
        }
        assert!(locked(&limit.0).issued.len() <= 2 * MAX_IN_FLIGHT);
    }

    #[tokio::test]
    async fn permit_goes_to_the_first_live_waiter() {
        let limit = ConcurrencyLimit::new(MAX_IN_FLIGHT);
        let mut issued: Vec<_> = (0..MAX_IN_FLIGHT).map(|_| limit.try_acquire().expect("a free permit")).collect();
        let longest = Duration::from_secs(60);
        let mut gone = Box::pin(limit.acquire(longest, longest));
        let mut unpolled = Box::pin(limit.acquire(TIMEOUT, longest));
        let mut first = Box::pin(limit.acquire(longest, longest));
        let mut second = Box::pin(limit.acquire(longest, longest));
        for waiter in [&mut gone, &mut unpolled, &mut first, &mut second] {
            assert!(is_pending(waiter).await);
        }
        drop(gone);
        tokio::time::sleep(2 * TIMEOUT).await;
        drop(issued.pop());
        assert!(is_pending(&mut second).await, "its caller came later");
        let permit = first.await.expect("a permit");
        drop(permit);
        assert!(second.await.is_some());
        assert!(unpolled.await.is_none());
    }
}
