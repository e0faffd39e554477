//! [`Race`]: what the contenders of one seed share.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use lock_conformance::Random;
use tokio::sync::Notify;

use super::tokens::Tokens;
use crate::app::App;
use crate::holds::MinimumHolds;
use crate::hostility::{Hostility, some_of};

/// A race ends after this many leases.
const MAX_LEASES: u32 = 12;

/// What happens in a race besides acquiring and releasing. Each seed has a few of these.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Feature {
    /// Readers and writers, which convert their guards where the store can.
    Readers,
    Sets,
    RenewsByHand,
    GivesUp,
    Fixed,
    MinimumHold,
    /// Each contender uses one ID for all its locks.
    SuppliedHolder,
    /// A contender continues in another process once its release has succeeded.
    Migrates,
    Pauses,
    /// The members of a quorum lose their data.
    DataLoss,
}

pub(super) struct Race {
    pub(super) apps: Vec<App>,
    pub(super) tokens: Mutex<Tokens>,
    pub(super) holds: MinimumHolds,
    hostility: Hostility,
    features: Vec<Feature>,
    leases: AtomicU32,
    reached_max_leases: Notify,
}

impl Race {
    pub(super) fn choose(apps: Vec<App>, random: &mut Random) -> Race {
        use Feature::{
            DataLoss, Fixed, GivesUp, Migrates, MinimumHold, Pauses, Readers, RenewsByHand, Sets, SuppliedHolder,
        };

        let world = apps[0].world.clone();
        let mut features = some_of(&[Readers, Sets, GivesUp, Fixed, MinimumHold, Pauses], random);
        // A renewal right after the grant meets the calls of the earlier attempts.
        if !random.one_in(4) {
            features.push(RenewsByHand);
        }
        if apps.iter().all(App::accepts_supplied_holders) && random.one_in(3) {
            features.push(SuppliedHolder);
            if random.one_in(2) {
                features.push(Migrates);
            }
        }
        // This is rarer, because a quorum without one member grants little.
        if world.scenario.store.is_quorum() && random.one_in(6) {
            features.push(DataLoss);
        }
        world.timeline.note(None, format!("the race has {features:?}"));
        Race {
            apps,
            tokens: Mutex::default(),
            holds: MinimumHolds::default(),
            hostility: world.scenario.hostility.clone().expect("a race has hostile links"),
            features,
            leases: AtomicU32::new(0),
            reached_max_leases: Notify::new(),
        }
    }

    pub(super) fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// Draws a time on the scale of the links' delays.
    pub(super) fn time(&self, random: &mut Random) -> Duration {
        self.hostility.time(random)
    }

    pub(super) fn any_app(&self, random: &mut Random) -> &App {
        &self.apps[random.below(self.apps.len() as u64) as usize]
    }

    pub(super) fn count_lease(&self) {
        if self.leases.fetch_add(1, Ordering::Relaxed) + 1 == MAX_LEASES {
            self.reached_max_leases.notify_one();
        }
    }

    pub(super) async fn has_enough_leases(&self) {
        self.reached_max_leases.notified().await;
    }
}
