//! [`MemberSet`]: this process's view of a quorum's members.

use std::fmt;
use std::mem::DropGuard;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use tokio::time::Instant;

use super::call::{explained, interrupted, random_between, too_few};
use super::decision::{Decided, Decisions, Trigger, seat_maps};
use super::forming::majority;
use super::guarantees;
use super::member::Member;
use super::reachable::{self, ReachableMember};
use super::seat_map::{Membership, SeatMap};
use crate::contract::LockStore;
use crate::support::erased::{self, TaskSet};
use crate::support::input::likely_mistake::MISTAKE_TARGET;
use crate::support::observe::WEAKENED_EVENT;
use crate::support::retry::Backoff;
use crate::support::runtime;
use crate::types::sync::locked;
use crate::types::{Effect, Error, ErrorKind, Fault, Guarantees, Realm, Result, WaitStyle};

/// This process's view of a quorum's members: which are open, and the active seat map.
///
/// While the quorum is in use, a member that is down or has no seat is retried in the background, with backoff.
/// No two of the mutexes are held together.
pub(super) struct MemberSet {
    pub(super) members: Vec<Slot>,
    pub(super) majority: usize,
    guarantees: OnceLock<Guarantees>,
    membership: Mutex<Arc<Membership>>,
    /// True if every member takes part, so that there is nothing to retry.
    is_complete: AtomicBool,
    retry: Mutex<Retry>,
}

pub(super) struct Slot {
    pub(super) member: Member,
    /// Set once: a store reconnects by itself.
    pub(super) store: OnceLock<Arc<dyn LockStore>>,
    /// The realm of its data, when it was last read.
    seen: Mutex<Option<Realm>>,
    /// Why the member is excluded, if it is.
    exclusion: Mutex<Option<Error>>,
    has_warned: AtomicBool,
}

/// The schedule of background refreshes.
///
/// `maintain` starts one if the set is incomplete, none is running and `next` has passed. `retry_ended` schedules the
/// next one. So at most one background refresh runs at a time.
struct Retry {
    is_running: bool,
    /// The earliest start of the next refresh; `None` if it may start at once.
    next: Option<Instant>,
    backoff: Backoff,
}

const MIN_RETRY_DELAY: Duration = Duration::from_millis(500);

fn retry_backoff() -> Backoff {
    Backoff::new(MIN_RETRY_DELAY, Duration::from_secs(30))
}

impl MemberSet {
    /// Opens at least a majority of these members.
    pub(super) async fn open(members: Vec<Member>) -> Result<Arc<MemberSet>> {
        if members.is_empty() {
            return Err(Error::invalid_config("a quorum needs at least one member"));
        }
        let slot = |member: Member| {
            let store = match member.store() {
                Some(store) => OnceLock::from(store),
                None => OnceLock::new(),
            };
            Slot {
                member,
                store,
                seen: Mutex::default(),
                exclusion: Mutex::default(),
                has_warned: AtomicBool::new(false),
            }
        };
        let member_set = Arc::new(MemberSet {
            majority: majority(members.len()),
            members: members.into_iter().map(slot).collect(),
            guarantees: OnceLock::new(),
            membership: Mutex::new(Arc::new(Membership::none(String::new()))),
            is_complete: AtomicBool::new(false),
            retry: Mutex::new(Retry { is_running: false, next: None, backoff: retry_backoff() }),
        });
        member_set.refresh(Trigger::Routine).await?;
        member_set.retry_ended();
        Ok(member_set)
    }

    pub(super) fn len(&self) -> usize {
        self.members.len()
    }

    pub(super) fn guarantees(&self) -> Guarantees {
        self.guarantees.get().copied().unwrap_or(Guarantees::NONE)
    }

    pub(super) fn has_tokens(&self) -> bool {
        self.guarantees().tokens_survive.is_some()
    }

    /// True if no member has a queue, where the claim of a lost ballot would block others. A waiting claim may
    /// then leave its mark at every member.
    pub(super) fn takes_marks(&self) -> bool {
        let mut stores = self.members.iter().filter_map(|slot| slot.store.get());
        stores.all(|store| store.guarantees().waiting != WaitStyle::Queued)
    }

    pub(super) fn membership(&self) -> Arc<Membership> {
        locked(&self.membership).clone()
    }

    /// The store of a member, or the reason why there is none.
    pub(super) fn store(&self, at: usize) -> Result<Arc<dyn LockStore>> {
        if let Some(store) = self.members[at].store.get() {
            return Ok(store.clone());
        }
        match self.exclusion(at) {
            Some(exclusion) => Err(exclusion),
            None => Err(Error::refused(ErrorKind::Unavailable, format!("{} is unavailable", self.describe(at)))),
        }
    }

    /// Why a member is excluded, if it is.
    pub(super) fn exclusion(&self, at: usize) -> Option<Error> {
        locked(&self.members[at].exclusion).clone()
    }

    pub(super) fn describe(&self, at: usize) -> String {
        self.members[at].member.label(at)
    }

    /// Records an uncounted vote from a member with this realm. A new realm triggers an early membership check.
    pub(super) fn suspect(self: &Arc<Self>, at: usize, realm: &Realm) {
        if locked(&self.members[at].seen).as_ref() == Some(realm) {
            return;
        }
        self.is_complete.store(false, Ordering::Release);
        let mut retry = locked(&self.retry);
        retry.backoff = retry_backoff();
        if let Some(next) = retry.next {
            retry.next = Some(next.min(Instant::now() + MIN_RETRY_DELAY));
        }
        // `maintain` locks it again.
        drop(retry);
        self.maintain();
    }

    /// Refreshes the membership in the background, if a retry is due.
    pub(super) fn maintain(self: &Arc<Self>) {
        if self.is_complete.load(Ordering::Acquire) {
            return;
        }
        let mut retry = locked(&self.retry);
        if retry.is_running || retry.next.is_some_and(|next| Instant::now() < next) {
            return;
        }
        // If there is no background thread, a later call retries.
        let Ok(background) = runtime::for_engine() else { return };
        retry.is_running = true;
        drop(retry);
        let member_set = self.clone();
        let refreshing = async move {
            if let Err(error) = member_set.refresh(Trigger::Routine).await {
                tracing::debug!(target: "leasehold", store = "quorum", %error, "could not establish quorum membership");
            }
            member_set.retry_ended();
        };
        erased::spawn(&background, Box::pin(refreshing));
    }

    /// Schedules the next retry.
    fn retry_ended(&self) {
        let mut retry = locked(&self.retry);
        retry.is_running = false;
        if self.is_complete.load(Ordering::Acquire) {
            retry.next = None;
            retry.backoff = retry_backoff();
        } else {
            let pause = retry.backoff.next_delay();
            retry.next = Some(Instant::now() + random_between(pause / 2, pause));
        }
    }

    /// Starts a new realm at every member that is up, and forms a new quorum of them.
    pub(super) async fn start_new_realm(&self) -> Result<Realm> {
        let mut beginning = TaskSet::default();
        for store in self.members.iter().filter_map(|slot| slot.store.get().cloned()) {
            beginning.spawn(async move { store.new_realm().await });
        }
        let mut begun = 0;
        let mut failed = Vec::new();
        while let Some(joined) = beginning.join_next().await {
            let answer = joined.unwrap_or_else(|_| Err(interrupted()));
            match answer {
                Ok(_) => begun += 1,
                Err(error) => failed.push(error),
            }
        }
        if begun < self.majority {
            return Err(too_few(begun, self.len(), &failed, Effect::Unknown));
        }
        self.refresh(Trigger::NewRealm).await?;
        let membership = self.membership();
        match &membership.seat_map {
            Some(_) => Ok(membership.realm.clone()),
            None => Err(Error::new(ErrorKind::Unavailable, Effect::Unknown, membership.why.clone())),
        }
    }

    /// Refreshes the membership: opens the remaining members, reads their records, and makes the pending
    /// decisions.
    async fn refresh(&self, trigger: Trigger) -> Result<()> {
        // Anything suspected from here on is checked by the next call.
        self.is_complete.store(true, Ordering::Release);
        // Unless this refresh finds all members, its end marks the set as incomplete. Otherwise one that fails or is
        // cancelled would never be retried.
        let mut has_all_members = DropGuard::new(false, |has_all_members: bool| {
            if !has_all_members {
                self.is_complete.store(false, Ordering::Release);
            }
        });
        // Read before the members, whose answers say nothing about a membership that is adopted later.
        let known = self.membership();
        let gathered = self.gather().await;
        let reachable = gathered.reachable;
        let mut exclusions = gathered.exclusions;
        if reachable.len() < self.majority {
            let failed: Vec<_> = exclusions.iter().flatten().cloned().collect();
            // While opening, the error names these members. A deferred handle would repeat their warnings at each attempt.
            if self.guarantees.get().is_some() {
                self.report(exclusions);
            }
            return Err(too_few(reachable.len(), self.len(), &failed, Effect::None));
        }
        let reachable = self.admit(reachable, &mut exclusions)?;
        for member in &reachable {
            *locked(&self.members[member.at].seen) = Some(member.realm().clone());
        }
        let lost = if self.has_lost_majority(&known, &reachable) { Some(&known) } else { None };
        let membership = if !self.has_tokens() {
            Membership::of(guarantees::realm(reachable.iter().map(|member| member.realm().clone())))
        } else if reachable.iter().all(|member| reachable::record_store(&*member.store).is_some()) {
            self.membership_by_seat_map(reachable, trigger, &mut exclusions).await
        } else {
            self.membership_of_all(&reachable, &exclusions)?
        };
        self.adopt(membership, lost);
        *has_all_members = exclusions.iter().all(Option::is_none);
        drop(has_all_members);
        self.warn_of_mistakes(&exclusions);
        self.report(exclusions);
        Ok(())
    }

    /// Warns once of each member that waiting will not bring back. The quorum works without it, so no call fails.
    fn warn_of_mistakes(&self, exclusions: &[Option<Error>]) {
        for (slot, exclusion) in self.members.iter().zip(exclusions) {
            let Some(error) = exclusion else { continue };
            if error.is_retryable() {
                continue;
            }
            let has_warned = slot.has_warned.swap(true, Ordering::Relaxed);
            if !has_warned {
                // The field makes the command print the warning under cron too.
                tracing::warn!(
                    target: MISTAKE_TARGET,
                    may_not_exclude = true,
                    "the quorum tolerates one failure less until this is corrected: {error}"
                );
            }
        }
    }

    /// True if so many members have no seat in this membership that the others are not a majority.
    fn has_lost_majority(&self, membership: &Membership, reachable: &[ReachableMember]) -> bool {
        let Some(seat_map) = &membership.seat_map else { return false };
        let unseated = reachable.iter().filter(|member| !seat_map.has(member.realm())).count();
        self.len() - unseated < self.majority
    }

    /// Adopts a membership. A decided seat map stays valid until a later one replaces it.
    ///
    /// Members that lost their data count generations from one again, so any seat map replaces a `lost` one.
    fn adopt(&self, new: Membership, lost: Option<&Arc<Membership>>) {
        let mut membership = locked(&self.membership);
        let is_lost = lost.is_some_and(|lost| Arc::ptr_eq(lost, &membership));
        let stays = match (&membership.seat_map, &new.seat_map) {
            (Some(_), None) => true,
            (Some(old), Some(new)) => new.generation < old.generation && !is_lost,
            (None, _) => false,
        };
        if !stays {
            *membership = Arc::new(new);
        }
    }

    /// Admits the members whose guarantees cover the quorum's. The first call computes the quorum's guarantees
    /// from the reachable members.
    fn admit(&self, reachable: Vec<ReachableMember>, exclusions: &mut [Option<Error>]) -> Result<Vec<ReachableMember>> {
        let reachable = self.without_duplicates(reachable, exclusions)?;
        let promised = match self.guarantees.get() {
            Some(promised) => *promised,
            None => {
                let stores: Vec<_> = reachable.iter().map(|member| (member.at, &*member.store)).collect();
                let promised = guarantees::of(&stores, self.len())?;
                *self.guarantees.get_or_init(|| promised)
            }
        };
        let mut admitted = Vec::with_capacity(reachable.len());
        for member in reachable {
            let slot = &self.members[member.at];
            match guarantees::check_member(member.at, &*member.store, &promised) {
                Ok(()) => {
                    slot.store.get_or_init(|| member.store.clone());
                    admitted.push(member);
                }
                Err(error) => exclusions[member.at] = Some(explained(&self.describe(member.at), &error)),
            }
        }
        Ok(admitted)
    }

    /// Rejects two members that are the same store. Once the quorum is open, the later one is excluded instead.
    fn without_duplicates(
        &self,
        reachable: Vec<ReachableMember>,
        exclusions: &mut [Option<Error>],
    ) -> Result<Vec<ReachableMember>> {
        let mut different: Vec<ReachableMember> = Vec::with_capacity(reachable.len());
        let is_open = |member: &ReachableMember| self.members[member.at].store.get().is_some();
        // Open members come first, so that a late duplicate cannot displace one that is voting.
        let (open, new): (Vec<_>, Vec<_>) = reachable.into_iter().partition(is_open);
        for member in open.into_iter().chain(new) {
            let Some(duplicate) = different.iter().find(|duplicate| duplicate.realm() == member.realm()) else {
                different.push(member);
                continue;
            };
            let text = format!(
                "{} and {} of the quorum are the same store: {}",
                self.describe(duplicate.at),
                self.describe(member.at),
                member.realm()
            );
            let error = Error::invalid_config(text);
            if self.guarantees.get().is_none() {
                return Err(error);
            }
            exclusions[member.at] = Some(error);
        }
        different.sort_by_key(|member| member.at);
        Ok(different)
    }

    /// If members keep no seat map, all of them must be known, so that any two majorities share a
    /// member.
    fn membership_of_all(&self, reachable: &[ReachableMember], exclusions: &[Option<Error>]) -> Result<Membership> {
        if reachable.len() < self.len() {
            let missing: Vec<_> = exclusions.iter().flatten().map(ToString::to_string).collect();
            let text = format!(
                "all {} members must be reachable to open this quorum, because some cannot store its membership: {}",
                self.len(),
                missing.join("; ")
            );
            return Err(Error::refused(ErrorKind::Unavailable, text));
        }
        let seats: Vec<_> = reachable.iter().map(|member| member.store.realm()).collect();
        let realm = guarantees::realm(seats.iter().cloned());
        let seat_map = SeatMap { generation: 0, realm, of: self.len(), founders: seats.len(), seats };
        Ok(Membership::by(seat_map))
    }

    async fn membership_by_seat_map(
        &self,
        reachable: Vec<ReachableMember>,
        trigger: Trigger,
        exclusions: &mut [Option<Error>],
    ) -> Membership {
        let is_durable = self.guarantees().tokens_survive.is_some_and(|faults| faults.contains(Fault::Crash.into()));
        let decisions = Decisions { members: self.len(), is_durable };
        let Decided { reachable, state } = decisions.decide_all(reachable, trigger).await;
        let Some(seat_map) = state.active else {
            let why = self.why_no_seat_map(&reachable, exclusions);
            let remedy = "if they cannot be restored with their data, start a new realm (`leasehold realm --new`)";
            for member in &reachable {
                exclusions[member.at].get_or_insert_with(|| Error::refused(ErrorKind::Unavailable, why.clone()));
            }
            return Membership::none(format!("{why}; {remedy}"));
        };
        for member in reachable.iter().filter(|member| !seat_map.has(member.realm())) {
            let why = if member.record.generation() >= seat_map.generation {
                "it belongs to another quorum"
            } else if seat_map.free() > 0 {
                "it is not registered yet, and will join once a majority of the original members responds"
            } else {
                "its data was lost or the server was replaced; start a new realm (`leasehold realm --new`) to \
                 register it again"
            };
            let text = format!("{} cannot vote: {why}", self.describe(member.at));
            exclusions[member.at] = Some(Error::refused(ErrorKind::Unavailable, text));
        }
        Membership::by(seat_map)
    }

    /// Explains why these members have no active seat map.
    fn why_no_seat_map(&self, reachable: &[ReachableMember], exclusions: &[Option<Error>]) -> String {
        if let Some(other) = seat_maps(reachable).find(|seat_map| seat_map.of != self.len()) {
            return format!("the quorum was formed with {} members but is being opened with {}", other.of, self.len());
        }
        let has_free_seat = seat_maps(reachable).any(|seat_map| seat_map.free() > 0);
        let mut seated = 0;
        let mut missing: Vec<_> = exclusions.iter().flatten().map(ToString::to_string).collect();
        for member in reachable {
            if seat_maps(reachable).any(|seat_map| seat_map.has(member.realm())) {
                seated += 1;
                continue;
            }
            let why = if member.record.seat_map.is_none() && has_free_seat {
                "will join once a majority of the original members responds"
            } else {
                "does not have the data of a registered member"
            };
            missing.push(format!("{} {why}", self.describe(member.at)));
        }
        format!("{seated} original members of the quorum responded, {} required: {}", self.majority, missing.join("; "))
    }

    /// Records why members are excluded, and logs the changes.
    fn report(&self, exclusions: Vec<Option<Error>>) {
        for (at, exclusion) in exclusions.into_iter().enumerate() {
            let mut known = locked(&self.members[at].exclusion);
            let before = known.as_ref().map(ToString::to_string);
            let now = exclusion.as_ref().map(ToString::to_string);
            if now != before {
                match now {
                    Some(now) => tracing::warn!(name: WEAKENED_EVENT, target: "leasehold", store = "quorum", "{now}"),
                    None => {
                        tracing::info!(target: "leasehold", store = "quorum", "{} is now voting", self.describe(at))
                    }
                }
            }
            *known = exclusion;
        }
    }
}

impl fmt::Debug for MemberSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.members.iter().map(|slot| &slot.member)).finish()
    }
}
