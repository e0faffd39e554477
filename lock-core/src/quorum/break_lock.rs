//! Breaking a lock at every member.

use std::cmp::Reverse;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::Quorum;
use super::call::{bounded, break_timeout};
use super::rules::Rules;
use crate::contract::{BreakMode, Eviction, LockStore};
use crate::types::{Effect, FencingToken, HeldBy, LockName, Result};

impl Quorum {
    /// Evicts the holder that was seen from every member that has it; `None` if no majority had it.
    pub(super) async fn evict(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        // A quorum has no queue. A member that cannot evict waiters would end any lease that this waiter has
        // since acquired.
        if seen.waiting {
            return Ok(None);
        }
        let limit = self.admin_limit();
        let mut answers = self.each(|at, store| {
            let name = name.clone();
            let seen = seen.clone();
            let call = async move { evict_from(&*store?, &name, seen, how).await };
            bounded(at, break_timeout(limit), call)
        });
        let started = Instant::now();
        let too_many = self.rules().too_many();
        let mut evicted = Vec::new();
        let mut failed = Vec::new();
        let mut not_held = 0;
        loop {
            // Once the result is known, a silent member delays it only as long as it delays other calls.
            let is_decided = evicted.len() >= self.majority() || not_held >= too_many;
            let patience = if is_decided { limit.saturating_sub(started.elapsed()) } else { Duration::MAX };
            let Ok(Some((_, answer))) = timeout(patience, answers.recv()).await else { break };
            match answer {
                Ok(Some(eviction)) => evicted.push(eviction),
                Ok(None) => not_held += 1,
                Err(error) => failed.push(error),
            }
        }
        if evicted.len() + failed.len() < self.majority() {
            return Ok(None);
        }
        if evicted.len() < self.majority() {
            // The members that failed could complete a majority.
            return Err(self.too_few(self.len() - failed.len(), &failed, Effect::Unknown));
        }
        // In a rare case, the holder keeps its lock although a majority has evicted it. The break fails at one member
        // and stalls at another, while the holder reaches all of them and renews about once a second. With a delayed
        // renewal, or a longer member timeout here than the holder's, it can regain the first member before the last
        // one evicts it. Another read would only narrow that race. It could also report a true break as unknown, which
        // loses the token with which the operator raises the fence.
        let free_in = evicted.iter().map(|broken| broken.free_in).max().unwrap_or(Duration::ZERO);
        let rules = self.rules();
        let by = rules.shown(evicted.iter().map(|broken| broken.evicted.clone()), 1).into_iter().next();
        let by = by.unwrap_or_else(|| seen.clone());
        let known = by.token.as_ref().or(seen.token.as_ref()).map(FencingToken::number);
        let token = eviction_token(&rules, &evicted, known);
        Ok(Some(Eviction::new(by, token, free_in)))
    }
}

/// The token of an eviction by a majority: greater than the evicted holder's, and less than that of any later holder.
/// `known` is the number of the evicted holder's token, if it is known.
fn eviction_token(rules: &Rules, evicted: &[Eviction], known: Option<u64>) -> Option<FencingToken> {
    if !rules.has_tokens {
        return None;
    }
    // The minimum of a majority's highest tokens. Every later majority overlaps this one, and so issues a
    // greater token.
    let mut used: Vec<_> = evicted.iter().filter_map(|broken| rules.number(broken.token.as_ref()?)).collect();
    used.sort_by_key(|number| Reverse(*number));
    let used = *used.get(rules.majority - 1)?;

    // Fallback if no majority reports the holder's token. A majority acknowledged it, and at least this
    // many of those members evicted the holder, each with that number or a greater one.
    let acknowledged = evicted.len() + rules.majority - rules.members;
    let mut shown: Vec<_> = evicted.iter().filter_map(|broken| rules.number(broken.evicted.token.as_ref()?)).collect();
    shown.sort_by_key(|number| Reverse(*number));
    let before = known.or(shown.get(acknowledged - 1).copied()).unwrap_or(0);
    if used <= before {
        return None;
    }
    Some(rules.token(used))
}

async fn evict_from(store: &dyn LockStore, name: &LockName, seen: HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
    if !seen.vacant {
        return store.break_lock(name, &seen, how).await;
    }
    // Each member blocks a revoked lock with a different placeholder holder.
    match store.inspect(name, seen.share.space()).await?.into_iter().find(|by| by.vacant) {
        Some(seen) => store.break_lock(name, &seen, how).await,
        None => Ok(None),
    }
}
