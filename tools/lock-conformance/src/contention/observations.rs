//! [`Observations`]: the combined observations of many clients.

use std::collections::HashMap;

use lock_core::{Holder, LockName, Realm, Space};

use super::Observation;
use crate::history::{History, Violation};

/// The scope of one history: a name, its space, and the realm within which tokens are ordered.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Subject {
    /// The realm.
    pub realm: Realm,
    /// The space.
    pub space: Space,
    /// The name.
    pub name: LockName,
}

/// The latest observation of each lease, of any number of clients.
#[derive(Clone, Debug, Default)]
pub struct Observations(HashMap<(Holder, u32), Observation>);

impl Observations {
    /// Adds an observation, which replaces the earlier one of the same lease.
    pub fn note(&mut self, observation: Observation) {
        self.0.insert((observation.holder, observation.conversions), observation);
    }

    /// Number of leases.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns true if there are no leases.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The history of each name.
    pub fn histories(&self) -> HashMap<Subject, History> {
        let mut histories: HashMap<Subject, History> = HashMap::new();
        for Observation { name, realm, lease, .. } in self.0.values() {
            let subject = Subject { realm: realm.clone(), space: lease.share.space(), name: name.clone() };
            histories.entry(subject).or_default().leases.push(lease.clone());
        }
        histories
    }

    /// Checks the history of each name.
    ///
    /// # Errors
    ///
    /// A violation, and the name whose history has it.
    pub fn check(&self) -> Result<(), (Subject, Violation)> {
        for (subject, history) in self.histories() {
            history.check().map_err(|violation| (subject, violation))?;
        }
        Ok(())
    }
}
