//! [`MinimumHolds`]: nobody is granted a name during a minimum hold that a release has confirmed.
//!
//! A hold that only a quorum shows to the next caller is not checked once a member has lost its data.
//! `rules/quorum_limits.rs` has the other exceptions of a quorum.

use std::sync::Mutex;
use std::time::Duration;

use lock_core::Holder;
use lock_core::kit::locked;

use crate::app::App;
use crate::deployment::{Deployment, Side};
use crate::failure::assert_safe_unless_stalled;
use crate::scenario::StoreKind;
use crate::timeline::RarePath;

pub(crate) const HELD_BACK: RarePath = RarePath::Named("a minimum hold delayed a waiter");

/// The confirmed holds of one name.
#[derive(Default)]
pub(crate) struct MinimumHolds(Mutex<Vec<Hold>>);

struct Hold {
    holder: Holder,
    deployment: Deployment,
    granted: Duration,
    until: Duration,
}

impl MinimumHolds {
    /// Notes that the release of a lease with a minimum hold has succeeded.
    pub(crate) fn confirm(&self, app: &App, holder: Holder, granted: Duration, length: Duration) {
        if !app.world.safety().is_broken(holder) {
            locked(&self.0).push(Hold { holder, deployment: app.deployment, granted, until: granted + length });
        }
    }

    /// Checks a valid guard that a call which began at `invoked` has just returned.
    pub(crate) fn check_grant(&self, app: &App, holder: Holder, invoked: Duration) {
        let world = &app.world;
        if world.safety().is_broken(holder) {
            return;
        }
        for hold in locked(&self.0).iter().filter(|hold| invoked < hold.until && !hold.may_be_missing(app)) {
            world.timeline.reach(HELD_BACK);
            let until = hold.until;
            let is_over = world.now() + world.tolerance() >= until;
            assert_safe_unless_stalled!(
                is_over,
                "p{} got a grant during a minimum hold until {until:?}",
                app.process.id
            );
        }
    }
}

impl Hold {
    /// True if a quorum is the only store that shows this hold to the process, and too few members may have it.
    fn may_be_missing(&self, app: &App) -> bool {
        let world = &app.world;
        // Only the first store can be a quorum.
        let StoreKind::Quorum { members } = world.scenario.store else { return false };
        if [self.deployment, app.deployment].iter().all(|deployment| deployment.sides().contains(&Side::Second)) {
            return false;
        }
        let servers = world.servers(Side::First);
        let has_lost_data = (0..members).any(|member| servers.data_lost_at(member) >= Some(self.granted));
        has_lost_data || world.quorum_limits.has_hold_on_minority(self.holder, self.granted, members)
    }
}
