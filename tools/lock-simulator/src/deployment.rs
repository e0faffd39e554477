//! [`Deployment`]: which stores a process uses.

use std::sync::Arc;

use lock_core::{Clock, Connect, Driver, LockStore, Registry, Result, StoreKind, StoreUrl, async_trait};

/// One of the two stores of a run. Most runs have only the first.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Side {
    First,
    Second,
}

impl Side {
    pub(crate) fn other(self) -> Side {
        match self {
            Side::First => Side::Second,
            Side::Second => Side::First,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Deployment {
    Only(Side),
    /// Both stores, with `move_from` naming the other one.
    Moving {
        to: Side,
    },
}

impl Deployment {
    /// The store that the process moves from, or its only one.
    pub(crate) fn old_side(self) -> Side {
        match self {
            Deployment::Only(side) => side,
            Deployment::Moving { to } => to.other(),
        }
    }

    /// The stores that must have each lease of the process.
    pub(crate) fn sides(self) -> &'static [Side] {
        match self {
            Deployment::Only(Side::First) => &[Side::First],
            Deployment::Only(Side::Second) => &[Side::Second],
            Deployment::Moving { .. } => &[Side::First, Side::Second],
        }
    }
}

/// Begins to connect to two open stores, in the way that an application does during a move.
pub(crate) fn connect_moving(old: Arc<dyn LockStore>, new: Arc<dyn LockStore>) -> Connect {
    Registry::new().with(OpenStores { old, new }).connect("simulated:new").move_from("simulated:old")
}

struct OpenStores {
    old: Arc<dyn LockStore>,
    new: Arc<dyn LockStore>,
}

#[async_trait]
impl Driver for OpenStores {
    fn kind(&self) -> StoreKind {
        StoreKind { schemes: &["simulated"], example: "simulated:new", at_best: self.new.guarantees(), provided: "" }
    }

    async fn open(&self, url: &StoreUrl, _all: &Registry, _clock: &Clock) -> Result<Arc<dyn LockStore>> {
        Ok(if url.path() == "old" { self.old.clone() } else { self.new.clone() })
    }
}
