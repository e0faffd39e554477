//! Comparing the leases of one name, and carrying over its minimum holds.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use super::carry_over::Pass;
use super::pairs;
use super::report::{Outcome, Unverified};
use super::sides::Side;
use crate::client::locks::settings::DEFAULT_TTL;
use crate::contract::listing::listing_step;
use crate::contract::{Attempt, Claim, can_contain_permits};
use crate::support::observe::ClassMeter;
use crate::types::duration_text::format_duration;
use crate::types::{Expiry, FencingToken, HeldBy, Holder, HolderInfo, LockName, Moment, Offer, Result, Space};

/// How much the remaining times of one lease or hold may differ, because stores round them to seconds.
const ROUNDING: Duration = Duration::from_secs(2);
/// The holder's description in a copied hold. A copy outlasts its original a little, and that rest is not copied back.
const COPIED_HOLD: &str = "minimum hold, carried over";
/// Not every store keeps that description, so the last moments of a hold are not copied either.
const MIN_COPIED_HOLD: Duration = Duration::from_secs(1);
/// The shortest wait for a renewal. The default TTL is renewed every ten seconds.
const MIN_RENEWAL_WAIT: Duration = Duration::from_secs(11);
const RENEWAL_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const WAIT_FOR_END: &str = "wait for it to end";

/// An entry of the store that is dropped, which the other store does not cover.
struct Gap {
    entry: HeldBy,
    /// The remaining time of its counterpart, if it has one that ends too early.
    covered_for: Option<Duration>,
}

/// What a pass could do about a [`Gap`].
enum GapOutcome {
    Copied,
    /// Only a pass that is not read-only copies it.
    Copyable,
    /// The store cannot be dropped before the entry has ended.
    MustEnd,
}

/// The entries of one name in the store that is dropped, compared with the other store's.
#[derive(Default)]
struct Comparison {
    gaps: Vec<Gap>,
    unverified: Vec<Unverified>,
    /// True if the other store has a lease that this one lacks. It may be about to become the counterpart of a hold.
    has_other_lease: bool,
}

impl Pass<'_> {
    pub(super) async fn carry_holds(&self, name: &LockName, space: Space) -> Result<Outcome> {
        let comparison = self.confirmed_comparison(name, space).await?;
        let mut has_copied = false;
        let mut last_awaited = None;
        let mut first_copyable = None;
        for gap in &comparison.gaps {
            match self.close_gap(name, gap, &comparison).await? {
                GapOutcome::Copied => has_copied = true,
                GapOutcome::Copyable => first_copyable = first_copyable.or(Some(gap)),
                GapOutcome::MustEnd => last_awaited = Some(gap),
            }
        }

        // A name has one outcome, so the most important comes first.
        if let Some(gap) = last_awaited {
            return Ok(Outcome::Pending(self.describe(gap, WAIT_FOR_END)));
        }
        if let Some(gap) = first_copyable {
            return Ok(Outcome::Pending(self.describe(gap, "a move that is not read-only copies it")));
        }
        if !comparison.unverified.is_empty() {
            return Ok(Outcome::Unverified(comparison.unverified));
        }
        Ok(if has_copied { Outcome::Copied } else { Outcome::Same })
    }

    /// Copies the entry of a gap, if it is a hold that the other store lacks and this pass may write.
    async fn close_gap(&self, name: &LockName, gap: &Gap, comparison: &Comparison) -> Result<GapOutcome> {
        let is_missing_hold = gap.entry.vacant && gap.covered_for.is_none();
        if !is_missing_hold || comparison.has_other_lease {
            return Ok(GapOutcome::MustEnd);
        }
        if !self.may_copy {
            return Ok(if self.can_copy(&gap.entry) { GapOutcome::Copyable } else { GapOutcome::MustEnd });
        }
        let is_copied = self.copy_hold(name, &gap.entry).await?;
        Ok(if is_copied { GapOutcome::Copied } else { GapOutcome::MustEnd })
    }

    /// Compares the entries, and confirms any gaps.
    async fn confirmed_comparison(&self, name: &LockName, space: Space) -> Result<Comparison> {
        let mut comparison = self.compare_entries(name, space).await?;
        if !comparison.gaps.is_empty() {
            // A second look skips the requests, renewals and releases that were between the two stores.
            let earlier = comparison.gaps;
            comparison = self.compare_entries(name, space).await?;
            let was_seen = |gap: &Gap| earlier.iter().any(|seen| seen.entry.holder == gap.entry.holder);
            // A hold has no holder to recognize it by.
            comparison.gaps.retain(|gap| gap.entry.vacant || was_seen(gap));
        }
        Ok(comparison)
    }

    async fn compare_entries(&self, name: &LockName, space: Space) -> Result<Comparison> {
        let source = &self.moving.stores[self.from];
        let target = &self.moving.stores[self.to];
        let began = self.moving.clock.now();
        // The source is read first, so that a renewal between the reads can only make the target look longer.
        let mut entries = source.inspect(name, space).await?;
        let can_have_entries = space == Space::Locks || can_contain_permits(&**target);
        let mut others = if can_have_entries { target.inspect(name, space).await? } else { Vec::new() };
        let now = self.moving.clock.now();
        let tolerance = ROUNDING + now.since(began);
        // Only a lease with its own TTL can have been extended by a process on one store.
        let may_be_extended = matches!(source.guarantees().expiry, Some(Expiry::Ttl(_)));

        // Holds have no holder to match them by, so the longest are paired first.
        entries.sort_by_key(|entry| Reverse(entry.remaining));
        others.sort_by_key(|entry| Reverse(entry.remaining));
        let mut comparison = Comparison::default();
        for entry in entries {
            let Some(at) = others.iter().position(|other| is_counterpart(&entry, other)) else {
                if !is_rest_of_copy(&entry) {
                    comparison.gaps.push(Gap { entry, covered_for: None });
                }
                continue;
            };
            let other = others.remove(at);
            if !entry.vacant && !may_be_extended {
                continue;
            }
            let holder = entry.holder;
            let unverified = |watched, left, why| Unverified {
                name: name.clone(),
                space,
                holder,
                watched,
                why,
                end: now.after(left),
            };
            match (entry.remaining, other.remaining) {
                (Some(needed), Some(covered)) if covered.saturating_add(tolerance) < needed => {
                    let gap = Gap { entry, covered_for: Some(covered) };
                    if gap.entry.vacant {
                        comparison.gaps.push(gap);
                    } else {
                        // A healthy lease looks like this too, if a store shortens its TTL or shares its session.
                        comparison.unverified.push(unverified(self.to, covered, self.describe(&gap, WAIT_FOR_END)));
                    }
                }
                (Some(needed), None) if !entry.vacant => {
                    let why = format!(
                        "a lease has {} left, which the {} cannot confirm; wait for its renewal or end",
                        in_seconds(needed),
                        self.to.subject()
                    );
                    comparison.unverified.push(unverified(self.from, needed, why));
                }
                _ => {}
            }
        }
        comparison.has_other_lease = others.iter().any(|other| !other.vacant);
        Ok(comparison)
    }

    /// True if the store that stays can keep this hold for all of its remaining time.
    fn can_copy(&self, hold: &HeldBy) -> bool {
        let offers = self.moving.guarantees.offers;
        if !offers.contains(Offer::Linger.into()) {
            return false;
        }
        if hold.share.space() == Space::Permits && !offers.contains(Offer::Permits.into()) {
            return false;
        }
        let longest_hold = self.moving.stores[self.to].guarantees().limits.longest_hold.unwrap_or(Duration::MAX);
        hold.remaining.is_some_and(|remaining| (MIN_COPIED_HOLD..=longest_hold).contains(&remaining))
    }

    /// Blocks the name in the store that stays, by acquiring it and releasing it with a hold. Returns false unless the
    /// copy lasts as long as the original.
    async fn copy_hold(&self, name: &LockName, hold: &HeldBy) -> Result<bool> {
        let Some(remaining) = hold.remaining else { return Ok(false) };
        if remaining < MIN_COPIED_HOLD {
            return Ok(false);
        }
        let store = &self.moving.stores[self.to];
        let limits = store.guarantees().limits;
        let ttl = DEFAULT_TTL.min(limits.longest_ttl.unwrap_or(Duration::MAX));
        let claim = claim_for_copy(name, hold, ttl);
        let end = self.moving.clock.now().after(remaining);
        let Attempt::Granted(lease) = store.request(&claim).await? else { return Ok(false) };
        // With its token, a late release spares a later lease of the same holder.
        claim.set_token(lease.token.as_ref().map(FencingToken::number));
        // The request can take seconds. A copy that outlasted its original by that much would hold up a move back.
        let remaining = self.moving.clock.until(end);
        let length = remaining.min(limits.longest_hold.unwrap_or(Duration::MAX));
        store.release(&claim, length).await?;
        Ok(length == remaining)
    }

    fn describe(&self, gap: &Gap, remedy: &str) -> String {
        let source = self.from.subject();
        let target = self.to.subject();
        let what = if gap.entry.vacant { "a minimum hold".to_owned() } else { format!("the lease of {}", gap.entry) };
        let left = match gap.entry.remaining {
            Some(time) => format!(" has {} left and", in_seconds(time)),
            None => String::new(),
        };
        match gap.covered_for {
            Some(time) => format!("{what}{left} ends after {} in the {target}; {remedy}", in_seconds(time)),
            None => format!("{what}{left} is only in the {source}; {remedy}"),
        }
    }

    /// Returns the leases that neither end nor are renewed in time. A holder that renews its lease does so in both stores.
    pub(super) async fn await_renewals(&self, mut leases: Vec<Unverified>, is_brief: bool) -> Result<Vec<Unverified>> {
        let clock = &self.moving.clock;
        let began = clock.now();
        while let Some(longest) = leases.iter().map(|lease| self.renewal_wait(lease, began)).max() {
            let limit = if is_brief { MIN_RENEWAL_WAIT } else { longest };
            let time_left = clock.until(began.after(limit));
            if time_left.is_zero() {
                break;
            }
            self.report_wait(leases.len(), time_left);
            clock.sleep_until(clock.now().after(RENEWAL_CHECK_INTERVAL)).await;
            for lease in std::mem::take(&mut leases) {
                if !self.is_renewed_or_ended(&lease).await? {
                    leases.push(lease);
                }
            }
        }
        Ok(leases)
    }

    /// How long after `now` a healthy holder has renewed this lease. It does so when a third of the TTL has passed,
    /// which is within half of the remaining time.
    fn renewal_wait(&self, lease: &Unverified, now: Moment) -> Duration {
        let longest_ttl = self.moving.guarantees.limits.longest_ttl.unwrap_or(Duration::MAX);
        let remaining = lease.end.since(now).min(longest_ttl);
        (remaining / 2 + ROUNDING).max(MIN_RENEWAL_WAIT)
    }

    async fn is_renewed_or_ended(&self, lease: &Unverified) -> Result<bool> {
        // Read before the call, so that a slow answer does not look like a renewal.
        let sent = self.moving.clock.now();
        match self.entry_of(lease, lease.watched).await? {
            Some(entry) => Ok(entry.remaining.is_some_and(|left| sent.after(left) > lease.end.after(ROUNDING))),
            // It has ended only if the store that is dropped agrees.
            None => Ok(lease.watched == self.from || self.entry_of(lease, self.from).await?.is_none()),
        }
    }

    async fn entry_of(&self, lease: &Unverified, side: Side) -> Result<Option<HeldBy>> {
        let inspect = self.moving.stores[side].inspect(&lease.name, lease.space);
        let holders = listing_step(self.moving.call_timeout, inspect).await?;
        Ok(holders.into_iter().find(|by| by.holder == lease.holder && !by.vacant))
    }
}

/// Returns a claim that stands for the holder of `hold`, and is described as a copy.
fn claim_for_copy(name: &LockName, hold: &HeldBy, ttl: Duration) -> Claim {
    let original = hold.info.clone().unwrap_or_default();
    let info = Arc::new(HolderInfo::new(original.host, original.pid, COPIED_HOLD));
    let holder = hold.holder.unwrap_or_else(Holder::fresh);
    let is_fixed = false;
    let queues = false;
    Claim::of(holder, name.clone(), ttl, is_fixed, queues, info, ClassMeter::none()).with_share(hold.share)
}

fn is_counterpart(entry: &HeldBy, other: &HeldBy) -> bool {
    if entry.vacant { pairs::is_hold_like(entry, other) } else { pairs::is_same_holder(entry, other) }
}

/// True for the last seconds of a copied hold, by which it outlasts its original.
fn is_rest_of_copy(entry: &HeldBy) -> bool {
    let is_copy = entry.vacant && entry.info.as_ref().is_some_and(|info| info.text == COPIED_HOLD);
    is_copy && entry.remaining.is_some_and(|time| time <= 2 * ROUNDING)
}

fn in_seconds(time: Duration) -> String {
    format_duration(Duration::from_secs(time.as_secs().max(1)))
}
