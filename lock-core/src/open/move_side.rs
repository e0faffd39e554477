//! [`MoveSide`]: keeps one store from serving both sides of a move, alone or as a member of a quorum.
//!
//! Both sides use the same holder, so they would share one lease there, and either could release the other's.

use std::sync::{Arc, Mutex};

use super::url::StoreUrl;
use crate::types::sync::locked;
use crate::types::{Error, Realm, Result};

/// The old or the new side of a move.
#[derive(Clone)]
pub(crate) struct MoveSide {
    is_old: bool,
    opened: Arc<Mutex<Opened>>,
}

#[derive(Default)]
struct Opened {
    /// The realm of each store, whether it is on the old side, and its redacted URL.
    stores: Vec<(Realm, bool, String)>,
    refusal: Option<Error>,
}

impl MoveSide {
    /// Returns the old side and the new one.
    pub(crate) fn pair() -> [MoveSide; 2] {
        let opened = Arc::<Mutex<Opened>>::default();
        [true, false].map(|is_old| MoveSide { is_old, opened: opened.clone() })
    }

    /// Adds a store that was just opened, unless the other side has it.
    pub(crate) fn add(&self, url: &StoreUrl, realm: Realm) -> Result<()> {
        let mut opened = locked(&self.opened);
        let url = url.to_string();
        let Some((_, is_old, other)) = opened.stores.iter().find(|(known, ..)| *known == realm) else {
            opened.stores.push((realm, self.is_old, url));
            return Ok(());
        };
        if *is_old == self.is_old {
            return Ok(());
        }
        let (old, new) = if self.is_old { (&url, other) } else { (other, &url) };
        let refusal = Error::invalid_config(format!(
            "cannot move from {old} to {new} because both have the realm {realm}; if they are one store, give the new \
             side another prefix, table or file; if it is a copy, run `leasehold realm --new` on it"
        ));
        Err(opened.refusal.insert(refusal).clone())
    }

    /// Fails if either side was refused a store. A quorum would open without that member.
    pub(crate) fn check(&self) -> Result<()> {
        locked(&self.opened).refusal.clone().map_or(Ok(()), Err)
    }
}
