//! [`Blocker`]: a session that blocks a name without a holder, and the end of minimum holds.
//!
//! Consul keeps a session for one to two TTLs, and earlier versions respect nothing but the session. So a
//! blocker has the full hold as its TTL, and clients end it early when the [`Hold`] is over.

use std::time::Duration;

use lock_core::{Claim, Error, ErrorKind, Result, Share, runtime};

use crate::client::CallKind;
use crate::client::api::{NewSession, TxnOutcome};
use crate::client::session;
use crate::config::MAX_LOCK_DELAY;
use crate::layout::hold::{Hold, Timer};
use crate::layout::kv::{KvOp, Pair};
use crate::layout::record::{Blocker, hold_in};
use crate::layout::ttl::LONGEST;
use crate::protocol::Backend;

const NAME: &str = "leasehold: blocked after a release";

fn timer_name(blocker: &str) -> String {
    format!("leasehold: timer of {blocker}")
}

impl Backend {
    /// Opens a session that blocks a name for at least `time`.
    pub(crate) async fn open_blocker(&self, time: Duration, hold: Option<Hold>) -> Result<Blocker> {
        let ttl = self.ttl_range.fit_block(time);
        // A session for no time at all is destroyed at once, which must free the name.
        let delay = self.needed_delay(if time.is_zero() { time } else { ttl });
        let mut session = self.new_session(NAME.to_owned(), ttl, delay);
        if hold.is_some() && !self.facts.leaving.holds() {
            // The session ends with its agent, so the record must outlive it.
            session = session.keeping_keys();
        }
        Ok(Blocker { id: self.open_for_release(&session).await?, ttl, hold })
    }

    /// Opens the blocker for a minimum hold, and starts its timer.
    pub(crate) async fn open_hold(&self, time: Duration) -> Result<Blocker> {
        if time > LONGEST {
            return Err(Error::invalid_config(format!("Consul cannot keep a hold of {time:?}; use at most 24 hours")));
        }
        let mut hold = Hold::lasting(time);
        let blocker = self.open_blocker(time, Some(hold)).await?;
        match self.start_timer(&blocker.id, time).await {
            Ok(timer) => hold.timer = timer,
            Err(error) => tracing::warn!(%error, "the minimum hold has no timer, and may last twice as long"),
        }
        Ok(Blocker { hold: Some(hold), ..blocker })
    }

    async fn open_for_release(&self, session: &NewSession) -> Result<String> {
        session::open_session(&self.client, CallKind::Release, session).await
    }

    async fn start_timer(&self, blocker: &str, time: Duration) -> Result<Timer> {
        // Sessions take whole milliseconds.
        let (name, time) = (timer_name(blocker), time + Duration::from_millis(2));
        // Consul doubles a TTL. If it ever stops doing so, the wall clock still keeps the hold.
        if time / 2 >= self.ttl_range.shortest || time > MAX_LOCK_DELAY {
            self.open_for_release(&self.new_session(name, time / 2, Duration::ZERO)).await?;
            return Ok(Timer::Session);
        }
        let session = self.open_for_release(&self.new_session(name, time, time)).await?;
        let ops = [KvOp::lock(&self.layout.timer_key(blocker), &session, b"", 0)];
        let locked = self.client.transact(CallKind::Release, "timing a hold", &ops, true).await;
        self.client.destroy_session(&session).await;
        Ok(if matches!(locked?, TxnOutcome::Applied(_)) { Timer::LockDelay } else { Timer::None })
    }

    /// Reads a lock's key, after ending its hold if that is over.
    pub(crate) async fn read_lock(&self, key: &str) -> Result<Pair> {
        self.without_ended_hold(self.client.read_key(CallKind::Request, key).await?).await
    }

    pub(crate) async fn without_ended_hold(&self, pair: Pair) -> Result<Pair> {
        match Box::pin(self.end_holds(vec![&pair])).await? {
            true => self.client.read_key(CallKind::Request, &pair.key).await,
            false => Ok(pair),
        }
    }

    /// Ends the holds among these keys that are over. Returns true if the keys must be read again.
    pub(crate) async fn end_holds(&self, pairs: Vec<&Pair>) -> Result<bool> {
        let mut due = Vec::new();
        for pair in pairs {
            let hold = hold_in(pair).filter(|hold| hold.timer != Timer::None && hold.remaining().is_none());
            due.extend(hold.map(|hold| (pair, hold.timer)));
        }
        let has_session_timer = due.iter().any(|(_, timer)| *timer == Timer::Session);
        let sessions = if has_session_timer { self.client.list_sessions().await? } else { Vec::new() };
        for &(pair, timer) in &due {
            let mut ops = vec![KvOp::check_index(&pair.key, pair.modify_index), KvOp::delete(&pair.key)];
            if timer == Timer::LockDelay {
                let key = self.layout.timer_key(&pair.session);
                ops.extend([KvOp::lock(&key, &pair.session, b"", 0), KvOp::delete(&key)]);
            } else {
                // A token that cannot see the blocker cannot see its timer either.
                let (name, is_visible) = (timer_name(&pair.session), sessions.iter().any(|s| s.id == pair.session));
                if !is_visible || sessions.iter().any(|session| session.name == name) {
                    continue;
                }
            }
            match self.client.transact(CallKind::Request, "ending a hold", &ops, true).await {
                Ok(TxnOutcome::Applied(_)) => self.client.destroy_session(&pair.session).await,
                Err(error) if error.kind() != ErrorKind::Denied => return Err(error),
                _ => {}
            }
        }
        Ok(!due.is_empty())
    }

    /// Ends a hold after `time` if this process still runs, which also frees the name for other programs.
    pub(crate) fn end_later(&self, claim: &Claim, blocker: Blocker, time: Duration) {
        let (client, clock) = (self.client.clone(), self.clock.clone());
        let key = match claim.share() {
            Share::Permit(_) => self.layout.permit_key(claim.name(), &blocker.id),
            _ => self.layout.lock_key(claim.name()),
        };
        let has_delay = !self.facts.leaving.holds();
        let end = async move {
            clock.sleep_until(clock.now().after(time)).await;
            if has_delay {
                // If this fails, the name is free only after the lock-delay.
                let ops = [KvOp::check_session(&key, &blocker.id), KvOp::delete(&key)];
                drop(client.transact(CallKind::Release, "unblocking a name", &ops, true).await);
            }
            client.destroy_session(&blocker.id).await;
        };
        match runtime::background() {
            Ok(background) => drop(background.spawn(end)),
            Err(error) => tracing::debug!(%error, "the next client will end the hold"),
        }
    }
}
