//! Frozen: the methods that `8b2feb1` added to those of `e1372ec`. A store that wraps another forwards them.
//!
//! Nothing here runs. It stops compiling when a name is removed or renamed.

#![allow(unused, clippy::all, reason = "this code only has to compile")]

use leasehold::store::{LockStore, RunStore};

fn hooks(store: &dyn LockStore, runs: &dyn RunStore) {
    let _: bool = store.bounds_diagnosis();
    let _: bool = store.races_for_permits();
    let _: Option<String> = store.timeout_hint();
    let _: Option<std::num::NonZeroUsize> = runs.max_concurrent_calls();
}
