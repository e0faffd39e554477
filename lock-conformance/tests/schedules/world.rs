//! [`World`]: the record of a schedule.

use std::collections::HashMap;
use std::fmt;
use std::sync::Mutex;
use std::time::Duration;

use lock_conformance::contention::{Held, Observation, Observations, Witness};
use lock_conformance::history::Access;
use lock_conformance::{Random, async_trait};
use lock_core::{Clock, Holder, Moment, Realm, Share, Validity};

use crate::TTL;
use crate::resource::{Anomalies, FenceAnomalies, Resource};

/// The state that all clients of a schedule share: the resource, and the record of who held which
/// share when.
///
/// Its state is read and written between two await points.
pub(crate) struct World {
    clock: Clock,
    start: Moment,
    validities: Mutex<HashMap<Holder, (Share, Validity)>>,
    observations: Mutex<Observations>,
    /// The accesses that the real fence admitted, by realm.
    admitted: Mutex<HashMap<Realm, Vec<Access>>>,
    resource: Mutex<Resource>,
    trace: Mutex<Vec<Observation>>,
}

/// The result of a schedule.
pub(crate) struct Outcome {
    /// The anomalies seen behind the weaker fences.
    pub(crate) fence_anomalies: FenceAnomalies,
    /// Everything that the clients observed, in order.
    pub(crate) trace: Vec<Observation>,
}

impl World {
    pub(crate) fn new() -> World {
        let clock = Clock::system();
        let start = clock.now();
        let resource = Mutex::new(Resource::new());
        let (validities, observations, admitted, trace) = Default::default();
        World { clock, start, validities, observations, admitted, resource, trace }
    }

    /// Checks that the number of valid guards does not exceed the smallest limit among them.
    pub(crate) fn assert_within_limit(&self) {
        let validities = self.validities.lock().unwrap();
        let valid: Vec<_> = validities.values().filter(|(_, validity)| validity.is_valid()).collect();
        let limit = valid.iter().map(|(share, _)| share.limit()).min().unwrap_or_default();
        assert!(valid.len() <= limit as usize, "at {:?} these are valid at once: {valid:?}", self.time());
    }

    /// Checks every history and the fence, after all clients have ended.
    pub(crate) fn check(&self) -> Outcome {
        let mut admitted = self.admitted.lock().unwrap();
        for (subject, mut history) in self.observations.lock().unwrap().histories() {
            history.admitted = admitted.remove(&subject.realm).unwrap_or_default();
            history.check().unwrap();
        }
        let fence_anomalies = self.resource.lock().unwrap().fence_anomalies();
        assert_eq!(fence_anomalies.two_marks, Anomalies::default(), "the real fence allowed an anomaly");
        Outcome { fence_anomalies, trace: self.trace.lock().unwrap().clone() }
    }
}

#[async_trait]
impl Witness for World {
    fn time(&self) -> Duration {
        self.clock.now().since(self.start)
    }

    fn note(&self, observation: &Observation) {
        self.assert_within_limit();
        self.trace.lock().unwrap().push(observation.clone());
        self.observations.lock().unwrap().note(observation.clone());
    }

    fn note_share(&self, guard: &Validity, share: Share) {
        self.validities.lock().unwrap().insert(guard.holder(), (share, guard.validity()));
        self.assert_within_limit();
    }

    /// Checks the guard, reads, sometimes pauses for long, and writes or reads again.
    async fn access(&self, held: &Held, share: Share, random: &mut Random) {
        if !held.is_valid() {
            return;
        }
        let token = held.token();
        let seen = self.resource.lock().unwrap().read(&token, held.is_valid());
        let paused = random.one_in(3);
        tokio::time::sleep(random.duration_below(if paused { 3 * TTL } else { TTL / 20 })).await;
        // A paused process does not notice its pause, and continues.
        if !paused && !held.is_valid() {
            return;
        }
        if self.resource.lock().unwrap().finish(&token, held.is_valid(), seen) {
            let access = Access { token: token.number(), share };
            self.admitted.lock().unwrap().entry(token.realm().clone()).or_default().push(access);
        }
    }
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World").finish_non_exhaustive()
    }
}
