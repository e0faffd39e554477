//! [`Client`]: acquires, uses, converts and releases locks at random.

use std::sync::Arc;
use std::time::Duration;

use lock_core::testing::Random;
use lock_core::{ErrorKind, Locks, Offer, Offers, Result, Share};

use super::{Held, Observation, Witness};
use crate::history::ObservedLease;

/// A client that acquires, uses, converts and releases locks of all kinds at random. It cancels calls at any moment and
/// acts on stale state.
#[derive(Debug)]
pub struct Client {
    /// Records its leases.
    pub witness: Arc<dyn Witness>,
    /// The locks of its store.
    pub locks: Locks,
    /// The source of its random choices.
    pub random: Random,
    /// The names that it requests.
    pub names: &'static [&'static str],
    /// The shares that it requests.
    pub shares: &'static [Share],
    /// The time scale of its pauses and timeouts, and its maximum hold time when it sets one.
    pub pace: Duration,
}

impl Client {
    /// Attempts this number of acquisitions in sequence.
    ///
    /// # Panics
    ///
    /// If a call fails with an error that neither contention nor a network fault explains.
    pub async fn run(&mut self, rounds: u64) {
        for _ in 0..rounds {
            tokio::time::sleep(self.random.duration_below(self.pace / 2)).await;
            let (share, name) = (self.random.one_of(self.shares), self.random.one_of(self.names));
            let invoked = self.witness.time();
            if let Some(held) = self.acquire(name, share).await {
                let seen = self.begin(&held, share, invoked, 0);
                self.hold(held, seen).await;
            }
        }
    }

    async fn acquire(&mut self, name: &str, share: Share) -> Option<Held> {
        let limit = self.random.duration_below(2 * self.pace);
        let is_limited = self.random.one_in(2);
        match share {
            Share::Read => {
                let lock = self.locks.rw_lock(name).wait(limit);
                let lock = if is_limited { lock.at_most(self.pace) } else { lock };
                self.acquire_by(lock.try_read(), lock.read()).await.map(Held::Read)
            }
            Share::Write => {
                let lock = self.locks.rw_lock(name).wait(limit);
                let lock = if is_limited { lock.at_most(self.pace) } else { lock };
                self.acquire_by(lock.try_write(), lock.write()).await.map(Held::Lock)
            }
            Share::Permit(permits) => {
                let semaphore = self.locks.semaphore(name, permits.get()).wait(limit);
                let semaphore = if is_limited { semaphore.at_most(self.pace) } else { semaphore };
                self.acquire_by(semaphore.try_acquire(), semaphore.acquire()).await.map(Held::Permit)
            }
            _ => {
                let lock = self.locks.lock(name).wait(limit);
                let lock = if is_limited { lock.fixed() } else { lock };
                self.acquire_by(lock.try_acquire(), lock.acquire()).await.map(Held::Lock)
            }
        }
    }

    /// Randomly tries once, waits, or waits and cancels at a random moment.
    async fn acquire_by<T>(
        &mut self,
        trying: impl Future<Output = Result<Option<T>>>,
        waiting: impl Future<Output = Result<T>>,
    ) -> Option<T> {
        let acquired = match self.random.below(3) {
            0 => trying.await,
            1 => waiting.await.map(Some),
            // Dropped at any await point.
            _ => {
                let limit = self.random.duration_below(self.pace);
                tokio::time::timeout(limit, waiting).await.map_or(Ok(None), |acquired| acquired.map(Some))
            }
        };
        match acquired {
            Ok(guard) => guard,
            Err(error) if error.kind() == ErrorKind::Denied && self.witness.expects_denials() => None,
            Err(error) => {
                let expected = [ErrorKind::Contended, ErrorKind::Unavailable, ErrorKind::TimedOut];
                assert!(expected.contains(&error.kind()), "{error:?}");
                None
            }
        }
    }

    /// Starts the record of a new or converted lease.
    fn begin(&self, held: &Held, share: Share, invoked: Duration, conversions: u32) -> Observation {
        self.witness.note_share(held, share);
        let (token, returned) = (held.token(), self.witness.time());
        let was_downgraded = conversions > 0 && share == Share::Read;
        let lease =
            ObservedLease { token: token.number(), share, was_downgraded, invoked, returned, ..Default::default() };
        let (name, realm) = (held.name().clone(), token.realm().clone());
        let mut seen = Observation { name, realm, holder: held.holder(), conversions, lease };
        self.observe(held, &mut seen);
        seen
    }

    /// Records lower bounds for the lease's expiry and validity.
    fn observe(&self, held: &Held, seen: &mut Observation) {
        let (now, remaining) = (self.witness.time(), held.remaining());
        if held.is_valid() {
            seen.lease.believed_until = seen.lease.believed_until.max(now);
            // A fixed lease is released at the end of its validity, a margin before the end of its
            // TTL.
            seen.lease.expires = seen.lease.expires.max(now + remaining);
        }
        self.witness.note(seen);
    }

    async fn hold(&mut self, mut held: Held, mut seen: Observation) {
        let witness = self.witness.clone();
        for _ in 0..self.random.below(4) {
            self.observe(&held, &mut seen);
            witness.access(&held, seen.lease.share, &mut self.random).await;
            if self.random.one_in(3) {
                let sent = witness.time();
                if held.renew().await.is_ok() {
                    seen.lease.confirmed.push(sent);
                }
            }
            if self.converts() && self.random.one_in(3) {
                match self.convert(held, seen).await {
                    Some(converted) => (held, seen) = converted,
                    None => return,
                }
            }
        }
        self.observe(&held, &mut seen);
        self.release_randomly(held, seen).await;
    }

    async fn release_randomly(&mut self, held: Held, mut seen: Observation) {
        let how = self.random.below(4);
        if how == 3 {
            // It releases when it learns of the loss.
            let limit = self.random.duration_below(3 * self.pace);
            let _ = tokio::time::timeout(limit, held.lost()).await;
            self.observe(&held, &mut seen);
        }
        let released = self.witness.time();
        seen.lease.released = Some(released);
        self.witness.note(&seen);
        match how {
            1 => drop(tokio::time::timeout(self.random.duration_below(self.pace / 4), held.release()).await),
            2 => {
                if held.release().await.is_ok() {
                    seen.lease.confirmed.push(released);
                    self.witness.note(&seen);
                }
            }
            _ => drop(held),
        }
    }

    /// Returns true if the store supports both downgrades and upgrades.
    fn converts(&self) -> bool {
        let needed = Offers::of(&[Offer::Downgrade, Offer::Upgrade]);
        self.shares.contains(&Share::Read) && self.locks.guarantees().offers.contains(needed)
    }

    /// Makes a writer a reader, and a reader a writer if it is alone. `None` if the lease was lost.
    async fn convert(&mut self, held: Held, mut seen: Observation) -> Option<(Held, Observation)> {
        self.observe(&held, &mut seen);
        let sent = self.witness.time();
        let converted = match held {
            Held::Lock(writer) if seen.lease.share == Share::Write => {
                // From now on others can read.
                self.witness.note_share(&writer, Share::Read);
                seen.lease.released = Some(sent);
                self.witness.note(&seen);
                writer.downgrade().await.map(|reader| (Held::Read(reader), Share::Read))
            }
            Held::Read(reader) => match reader.try_upgrade().await {
                Ok(Ok(writer)) => Ok((Held::Lock(writer), Share::Write)),
                Ok(Err(reader)) => return Some((Held::Read(reader), seen)),
                Err(error) => Err(error),
            },
            other => return Some((other, seen)),
        };
        seen.lease.released = Some(sent);
        self.witness.note(&seen);
        let (held, share) = match converted {
            Ok(converted) => converted,
            Err(error) => {
                assert_eq!(error.kind(), ErrorKind::Lost, "{error:?}");
                return None;
            }
        };
        let seen = self.begin(&held, share, sent, seen.conversions + 1);
        Some((held, seen))
    }
}
