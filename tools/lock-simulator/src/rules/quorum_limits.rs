//! [`QuorumLimits`]: recognises the limits that Redlock's page states, from the calls that a quorum's members get.
//!
//! Each excuses a rule only for the holder that met it:
//!
//! | limit | excuses |
//! |---|---|
//! | Only a minority stores a hold, because each other member misses the release, has lost the lease, or does not grant it when asked again | its minimum hold |
//! | A member grants a lost ballot, and does not answer the withdrawal | that the lease never returns to this member |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::{Claim, Holder, ReleaseOutcome};

use crate::timeline::{RarePath, Timeline};

const HOLD_ON_MINORITY: RarePath = RarePath::Named("a release succeeded with its minimum hold on a minority");

pub(crate) struct QuorumLimits {
    timeline: Arc<Timeline>,
    calls: Mutex<BTreeMap<Holder, Calls>>,
}

/// The calls of one holder.
#[derive(Default)]
struct Calls {
    /// When each member was last asked for the lease.
    asked: BTreeMap<usize, Duration>,
    /// When each member last granted it.
    granted: BTreeMap<usize, Duration>,
    releases: Vec<Release>,
}

struct Release {
    message: Message,
    has_token: bool,
    has_hold: bool,
    /// One for each copy that the member has applied.
    outcomes: Vec<ReleaseOutcome>,
    /// True if the sender knows whether it was applied.
    is_answered: bool,
}

/// A call to one member.
#[derive(Clone, Copy)]
pub(crate) struct Message {
    pub(crate) member: usize,
    pub(crate) sent: Duration,
}

/// Identifies a release among those of its holder.
#[derive(Clone, Copy)]
pub(crate) struct ReleaseId(usize);

impl QuorumLimits {
    pub(crate) fn new(timeline: Arc<Timeline>) -> QuorumLimits {
        QuorumLimits { timeline, calls: Mutex::default() }
    }

    fn with_calls<T>(&self, holder: Holder, action: impl FnOnce(&mut Calls) -> T) -> T {
        action(locked(&self.calls).entry(holder).or_default())
    }

    pub(crate) fn note_request_sent(&self, holder: Holder, request: Message) {
        self.with_calls(holder, |calls| calls.asked.insert(request.member, request.sent));
    }

    pub(crate) fn note_grant(&self, holder: Holder, member: usize) {
        self.with_calls(holder, |calls| calls.granted.insert(member, self.timeline.now()));
    }

    pub(crate) fn note_release_sent(&self, claim: &Claim, linger: Duration, message: Message) -> ReleaseId {
        let release = Release {
            message,
            has_token: claim.token().is_some(),
            has_hold: !linger.is_zero(),
            outcomes: Vec::new(),
            is_answered: false,
        };
        self.with_calls(claim.holder(), |calls| {
            calls.releases.push(release);
            ReleaseId(calls.releases.len() - 1)
        })
    }

    pub(crate) fn note_release_applied(&self, holder: Holder, id: ReleaseId, outcome: ReleaseOutcome) {
        self.with_calls(holder, |calls| calls.releases[id.0].outcomes.push(outcome));
    }

    pub(crate) fn note_release_answered(&self, holder: Holder, id: ReleaseId) {
        self.with_calls(holder, |calls| calls.releases[id.0].is_answered = true);
    }

    /// True if a majority has received the release of a lease that was granted at `granted`, with its minimum hold, but
    /// only a minority had the lease, although the holder did what it could to give it to the others.
    pub(crate) fn has_hold_on_minority(&self, holder: Holder, granted: Duration, members: usize) -> bool {
        self.with_calls(holder, |calls| {
            let mut reached = BTreeSet::new();
            let mut holding = BTreeSet::new();
            for release in calls.releases.iter().filter(|release| release.has_hold && release.message.sent >= granted) {
                if !release.outcomes.is_empty() {
                    reached.insert(release.message.member);
                }
                if release.outcomes.contains(&ReleaseOutcome::Held) {
                    holding.insert(release.message.member);
                }
            }
            let is_on_minority = reached.len() > members / 2 && holding.len() <= members / 2;
            let is_excused =
                is_on_minority && reached.difference(&holding).all(|member| calls.has_tried(*member, granted));
            if is_excused {
                self.timeline.reach(HOLD_ON_MINORITY);
            }
            is_excused
        })
    }

    /// True if the member has not answered the withdrawal of a vote that it granted. Only such a withdrawal has a token.
    pub(crate) fn may_stay_out(&self, holder: Holder, member: usize) -> bool {
        let is_open = |release: &Release| release.message.member == member && release.has_token && !release.is_answered;
        self.with_calls(holder, |calls| calls.releases.iter().any(is_open))
    }
}

impl Calls {
    /// True if the member was asked again after the lease was granted at `granted`, or had it and has lost it.
    fn has_tried(&self, member: usize, granted: Duration) -> bool {
        let Some(&asked) = self.asked.get(&member) else { return false };
        asked >= granted || self.granted.get(&member).is_some_and(|at| *at >= asked)
    }
}
