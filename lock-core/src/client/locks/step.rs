//! [`Step`]: one acquisition within a call, which may need several.

use std::time::Duration;

use crate::client::engine::{Releases, WaitLimit};
use crate::types::{Clock, Moment};

/// What an acquisition knows of the call that it belongs to.
#[derive(Clone, Copy)]
pub(super) struct Step {
    /// The time until the call's deadline. A try has it too, if its call waits after a refusal.
    pub(super) time_left: WaitLimit,
    pub(super) role: Role,
}

/// What a step does for its call.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// It acquires the lease that the call returns.
    Whole,
    /// It tries one of several names, of which the call needs one.
    Search,
    /// It acquires one of several leases, all of which the call needs.
    Part,
    /// A part that waits beside another one for the same name.
    SiblingPart,
    /// A part that is tried without the semaphore's gate.
    UngatedPart,
}

impl Step {
    /// A step of a call that never waits.
    pub(super) fn of_try(role: Role) -> Step {
        Step { time_left: WaitLimit::None, role }
    }

    /// A step of a call that may wait for this long, or without a limit.
    pub(super) fn within(time_left: Option<Duration>, role: Role) -> Step {
        Step { time_left: time_left.map_or(WaitLimit::Unlimited, WaitLimit::For), role }
    }

    /// False if the call starts the hold times itself, once it has all of its parts.
    pub(super) fn starts_hold_times(self) -> bool {
        matches!(self.role, Role::Whole | Role::Search)
    }

    /// A call warns only once for each name.
    pub(super) fn warns_of_nesting(self) -> bool {
        self.role != Role::SiblingPart
    }

    /// The background releases that a single attempt lets go first, if any.
    pub(super) fn awaited_releases(self) -> Option<Releases> {
        // No wait follows that could outlast a release.
        if self.time_left == WaitLimit::For(Duration::ZERO) {
            return Some(Releases::All);
        }
        match self.role {
            Role::Whole | Role::Part | Role::SiblingPart => Some(Releases::All),
            Role::Search => Some(Releases::OfGuards),
            // Waiting here would let later callers reach the gate first.
            Role::UngatedPart => None,
        }
    }
}

/// The start of a call with several steps. Each lock of a set can have its own wait limit, and all count from here.
#[derive(Clone, Copy)]
pub(super) struct CallStart<'c> {
    clock: &'c Clock,
    at: Moment,
}

impl<'c> CallStart<'c> {
    pub(super) fn now(clock: &'c Clock) -> CallStart<'c> {
        CallStart { clock, at: clock.now() }
    }

    pub(super) fn elapsed(self) -> Duration {
        self.clock.now().since(self.at)
    }

    pub(super) fn time_left(self, limit: Option<Duration>) -> Option<Duration> {
        limit.map(|limit| limit.saturating_sub(self.elapsed()))
    }

    pub(super) fn has_reached(self, limit: Option<Duration>) -> bool {
        self.time_left(limit) == Some(Duration::ZERO)
    }

    /// The call's next step.
    pub(super) fn step(self, limit: Option<Duration>, role: Role) -> Step {
        Step::within(self.time_left(limit), role)
    }
}
