//! Copies the run records and minimum holds that only one store has to the other.
//!
//! It copies in both directions, so that the deployments can also be undone in reverse order.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::Moving;
use super::holders::pairs;
use super::parts::{NEW, OLD};
use super::runs::decode;
use crate::contract::{Attempt, Claim, Finding, RunStore as _};
use crate::jobs::format::{self, Contents};
use crate::locks::settings::DEFAULT_TTL;
use crate::observe::ClassMeter;
use crate::types::{Effect, Error, FencingToken, HeldBy, Holder, HolderInfo, LockName, Offer, Result, Space};

const PAGE_SIZE: usize = 500;
const MAX_CONCURRENT_NAMES: usize = 16;

/// The holder's description in a copied hold. A copy is never copied back, because stores round times up.
const COPIED_HOLD: &str = "minimum hold, carried over";
/// Not every store keeps that description, so the last moments of a hold are not copied either.
const MIN_COPIED_HOLD: Duration = Duration::from_secs(1);

/// Whether a pass over the names copies, or only compares.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    Copy,
    Check,
}

impl Moving {
    /// Copies what it can. Fails only if a retry may help.
    pub(crate) async fn carry_over(&self) -> Result<()> {
        if !self.copies {
            return Ok(());
        }
        for passed in [self.pass_over_runs(Pass::Copy).await, self.pass_over_holders(Pass::Copy).await] {
            match passed {
                Err(error) if error.is_retryable() => return Err(error),
                Err(error) => tracing::warn!(%error, "could not carry over between the stores"),
                Ok(_) => {}
            }
        }
        Ok(())
    }

    /// The finding `carry-over`: whether a process could now drop either store.
    pub(super) async fn backlog_finding(&self) -> Finding {
        const CODE: &str = "carry-over";
        let check = async {
            Ok::<_, Error>((self.pass_over_runs(Pass::Check).await?, self.pass_over_holders(Pass::Check).await?))
        };
        // The engine's timeout applies to the whole diagnosis.
        let (runs, held) = match tokio::time::timeout(self.call_timeout / 4 * 3, check).await {
            Ok(Ok(names)) => names,
            Ok(Err(error)) => return Finding::warning(CODE, format!("unknown: {error}")),
            Err(_) => return Finding::warning(CODE, "unknown: comparing the stores timed out; raise call-timeout"),
        };
        let describe = |what: &str, names: &[LockName]| {
            let (first, count) = (names.first()?, names.len());
            Some(format!("only one store has the {what} of \"{first}\" (names in all: {count})"))
        };
        let parts = [describe("run records", &runs), describe("lease or minimum hold", &held)];
        let parts: Vec<_> = parts.into_iter().flatten().collect();
        match parts.is_empty() {
            true => Finding::info(CODE, "both stores have the same leases, minimum holds and run records"),
            false => {
                let text =
                    format!("{}; wait and run `leasehold doctor` again before you drop a store", parts.join("; "));
                Finding::warning(CODE, text)
            }
        }
    }

    /// Returns the names whose records differ.
    async fn pass_over_runs(&self, pass: Pass) -> Result<Vec<LockName>> {
        if !self.guarantees.run_records {
            return Ok(Vec::new());
        }
        let (mut after, mut differing) = (None, Vec::new());
        loop {
            let names = self.list_runs(after.as_ref(), PAGE_SIZE).await?;
            for names in names.chunks(MAX_CONCURRENT_NAMES) {
                let calls: Vec<_> = names.iter().map(|name| self.visit(name, self.compare_runs(name, pass))).collect();
                differing.extend(join_all(calls).await.into_iter().collect::<Result<Vec<_>>>()?.into_iter().flatten());
            }
            after = names.get(PAGE_SIZE - 1).cloned();
            if after.is_none() {
                break;
            }
        }
        Ok(differing)
    }

    /// Returns the names that only one store blocks.
    async fn pass_over_holders(&self, pass: Pass) -> Result<Vec<LockName>> {
        let has_permits = self.guarantees.offers.contains(Offer::Permits.into());
        let mut differing = Vec::new();
        for space in [Space::Locks, Space::Permits].into_iter().take(1 + usize::from(has_permits)) {
            let mut after = None;
            loop {
                let page = self.list_sides(space, after.as_ref(), PAGE_SIZE).await?;
                for (name, sides) in &page {
                    let mut lone = one_sided(sides.clone());
                    lone.retain(|(_, by)| pass == Pass::Check || by.vacant);
                    if !lone.is_empty() {
                        differing.extend(self.visit(name, self.compare_holders(name, space, &lone, pass)).await?);
                    }
                }
                after = page.get(PAGE_SIZE - 1).map(|(name, _)| name.clone());
                if after.is_none() {
                    break;
                }
            }
        }
        Ok(differing)
    }

    /// Returns the name unless `is_equal` confirms it. A lasting error, such as a damaged record, spares other names.
    async fn visit(&self, name: &LockName, is_equal: impl Future<Output = Result<bool>>) -> Result<Option<LockName>> {
        let late = |_| Error::no_answer(format_args!("carrying over \"{name}\""), self.call_timeout, Effect::None);
        match tokio::time::timeout(self.call_timeout, is_equal).await.map_err(late)? {
            Ok(is_equal) => Ok((!is_equal).then(|| name.clone())),
            Err(error) if error.is_retryable() => Err(error),
            Err(error) => {
                tracing::warn!(%name, %error, "could not carry over between the stores");
                Ok(Some(name.clone()))
            }
        }
    }

    /// Returns true if both stores have the same records afterwards.
    async fn compare_runs(&self, name: &LockName, pass: Pass) -> Result<bool> {
        let texts = self.read_texts(name).await?;
        let [old, new] = decode(name, &texts)?;
        if old == new {
            return Ok(true);
        }
        let all = Contents::merge(old.clone(), new.clone());
        let holders = self.holders(name, Space::Locks).await?;
        // A writer was between the two stores. Whoever holds the name now is counted as a lease.
        let again = self.read_texts(name).await?;
        if again != texts || pass == Pass::Check {
            let [old, new] = decode(name, &again)?;
            return Ok(old == new);
        }
        // A live holder on one store will remove its mark only there.
        let is_live = all.mark.as_ref().is_some_and(|mark| mark.is_among(&holders));
        let [old, new] = [old, new].map(|own| {
            format::encode(&Contents {
                runs: all.runs.clone(),
                pauses: all.pauses.clone(),
                mark: if is_live { own.mark } else { all.mark.clone() },
            })
        });
        self.write_texts(name, None, &texts, [old.as_deref(), new.as_deref()]).await
    }

    /// Returns true if none of these entries is in only one store afterwards.
    async fn compare_holders(
        &self,
        name: &LockName,
        space: Space,
        seen: &[(usize, HeldBy)],
        pass: Pass,
    ) -> Result<bool> {
        // A second read skips those that were between the two stores, and has current times.
        let mut lone = one_sided(self.both(|store| store.inspect(name, space)).await?);
        lone.retain(|(_, now)| seen.iter().any(|(_, by)| (by.holder, by.vacant) == (now.holder, now.vacant)));
        let may_copy = pass == Pass::Copy && self.guarantees.offers.contains(Offer::Linger.into());
        let mut is_equal = true;
        for (side, by) in lone {
            is_equal &= match by.remaining.filter(|time| by.vacant && may_copy && *time >= MIN_COPIED_HOLD) {
                Some(remaining) => self.copy_hold(if side == OLD { NEW } else { OLD }, name, &by, remaining).await?,
                None => false,
            };
        }
        Ok(is_equal)
    }

    /// Blocks the name in one store, by acquiring it and releasing it with a hold.
    async fn copy_hold(&self, side: usize, name: &LockName, by: &HeldBy, remaining: Duration) -> Result<bool> {
        let (store, limits) = (&self.stores[side], self.guarantees.limits);
        let info = by.info.clone().unwrap_or_default();
        let info = Arc::new(HolderInfo::new(info.host, info.pid, COPIED_HOLD));
        let ttl = limits.longest_ttl.map_or(DEFAULT_TTL, |longest| longest.min(DEFAULT_TTL));
        let holder = by.holder.unwrap_or_else(Holder::fresh);
        let claim = Claim::of(holder, name.clone(), ttl, false, false, info, ClassMeter::none()).with_share(by.share);
        let Attempt::Granted(lease) = store.request(&claim).await? else { return Ok(false) };
        claim.set_token(lease.token.as_ref().map(FencingToken::number));
        store.release(&claim, limits.longest_hold.map_or(remaining, |longest| longest.min(remaining))).await?;
        Ok(true)
    }
}

/// Returns the entries that the other store lacks, each with its side.
fn one_sided(sides: [Vec<HeldBy>; 2]) -> Vec<(usize, HeldBy)> {
    let is_copy = |by: &HeldBy| by.vacant && by.info.as_ref().is_some_and(|info| info.text == COPIED_HOLD);
    let lone = pairs(sides).into_iter().filter_map(|pair| match pair {
        [Some(by), None] => Some((OLD, by)),
        [None, Some(by)] => Some((NEW, by)),
        _ => None,
    });
    lone.filter(|(_, by)| !is_copy(by)).collect()
}
