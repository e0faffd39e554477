//! [`Slots`]: the names that a handle remembers.
//!
//! A *sweep* removes the slots that are not needed. It runs when the number of slots has doubled, which bounds the memory while
//! new names arrive. A timer also runs it when most slots are not needed, which frees the memory after they have stopped.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use lock_core::kit::{background_runtime, locked};
use lock_core::{Clock, LockName, Moment, Space};

use super::slot::Slot;

/// This many slots stay even if they are not needed, so that a small set of names is never forgotten between its uses.
const SPARE_SLOTS: usize = 256;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Slots<V> {
    clock: Clock,
    state: Arc<Mutex<State<V>>>,
}

struct State<V> {
    by_name: BTreeMap<Key, Arc<Slot<V>>>,
    /// The size above which the next new slot causes a sweep.
    sweep_above: usize,
    has_timer: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    space: Space,
    name: LockName,
}

impl<V: Clone + Send + Sync + 'static> Slots<V> {
    pub(super) fn new(clock: Clock) -> Slots<V> {
        let state = State { by_name: BTreeMap::new(), sweep_above: SPARE_SLOTS, has_timer: false };
        Slots { clock, state: Arc::new(Mutex::new(state)) }
    }

    /// Returns the name's slot, which is created if it has none.
    pub(super) fn get(&self, name: &LockName, space: Space) -> Arc<Slot<V>> {
        let key = Key { space, name: name.clone() };
        let mut state = locked(&self.state);
        if let Some(slot) = state.by_name.get(&key) {
            return slot.clone();
        }

        let now = self.clock.now();
        let slot = Arc::new(Slot::new(name.clone(), space, now));
        state.by_name.insert(key, slot.clone());
        if state.by_name.len() > state.sweep_above {
            state.sweep(now);
        }
        if state.by_name.len() > SPARE_SLOTS
            && !state.has_timer
            && let Ok(runtime) = background_runtime()
        {
            state.has_timer = true;
            runtime.spawn(check_at_intervals(Arc::downgrade(&self.state), self.clock.clone()));
        }
        slot
    }
}

impl<V: Clone> State<V> {
    fn sweep(&mut self, now: Moment) {
        self.by_name.retain(|_, slot| is_needed(slot, now));
        self.sweep_above = allowed_slots(self.by_name.len());
    }
}

fn allowed_slots(needed: usize) -> usize {
    (2 * needed).max(SPARE_SLOTS)
}

/// Runs until only the spare slots are left, or the store has been dropped.
async fn check_at_intervals<V: Clone>(state: Weak<Mutex<State<V>>>, clock: Clock) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(state) = state.upgrade() else { return };
        let mut state = locked(&state);
        let now = clock.now();
        // Otherwise a process that holds many locks would forget its other names every second.
        let needed = state.by_name.values().filter(|slot| is_needed(slot, now)).count();
        if state.by_name.len() > allowed_slots(needed) {
            state.sweep(now);
        }
        if state.by_name.len() <= SPARE_SLOTS {
            state.has_timer = false;
            return;
        }
    }
}

/// Returns true if the slot is in use, or remembers something useful.
fn is_needed<V: Clone>(slot: &Arc<Slot<V>>, now: Moment) -> bool {
    if Arc::strong_count(slot) > 1 {
        return true;
    }
    match slot.holders.memory.try_lock() {
        Ok(memory) => memory.is_useful(now),
        Err(_) => true,
    }
}
