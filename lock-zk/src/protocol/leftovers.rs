//! [`Leftovers`]: the nodes that a handle has left below its names, and when each name is due for cleaning.
//!
//! A name is *in use* while a claim or the cleaner has a [`NameUse`] of it. When the last of those ends, a name without
//! leftovers is forgotten, and any other is queued. A new use takes it out of the queue again. Nothing here does I/O.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::{Clock, Moment};

use crate::client::batch::Container;

/// How long a name is unused before it is cleaned. Its next use would pay a round trip for a new container.
const IDLE_TIME: Duration = Duration::from_secs(10);
/// The same for a name that came back after it was cleaned, or that could not be cleaned. It is the interval at which the
/// servers delete empty containers anyway.
const LONG_IDLE_TIME: Duration = Duration::from_secs(60);
/// The cleaned names that are remembered, in order to recognize those that come back.
const MAX_CLEANED_NAMES: usize = 4096;
/// The containers of fewer names are left to the servers, so that a handle with a few names sends no extra requests.
const MIN_NAMES: usize = 64;

pub(crate) struct Leftovers {
    clock: Clock,
    state: Mutex<State>,
}

/// A name is identified by the path of its lock node.
#[derive(Default)]
struct State {
    names: HashMap<Arc<str>, Name>,
    /// The names that are not in use, by their `due`.
    queue: BTreeSet<(Moment, Arc<str>)>,
    cleaned: HashSet<Arc<str>>,
    has_cleaner: bool,
}

struct Name {
    left: Left,
    uses: usize,
    idle_time: Duration,
    /// `None` while it is in use.
    due: Option<Moment>,
}

/// What a handle has left below one name.
#[derive(Clone, Default)]
pub(super) struct Left {
    /// The containers that it has created: the lock node, a semaphore's directory in it, or both.
    pub(super) containers: Vec<Container>,
    /// The end of its last minimum hold.
    pub(super) hold_ends: Option<Moment>,
}

/// Keeps a name from being cleaned, until it is dropped.
pub(super) struct NameUse {
    leftovers: Arc<Leftovers>,
    pub(super) lock_path: Arc<str>,
}

impl Leftovers {
    pub(crate) fn new(clock: &Clock) -> Arc<Leftovers> {
        Arc::new(Leftovers { clock: clock.clone(), state: Mutex::default() })
    }

    pub(super) fn begin_use(self: &Arc<Self>, lock_path: &str) -> NameUse {
        let lock_path = Arc::<str>::from(lock_path);
        let state = &mut *locked(&self.state);
        let name = state.names.entry(lock_path.clone()).or_insert_with(|| {
            let idle_time = if state.cleaned.remove(&lock_path) { LONG_IDLE_TIME } else { IDLE_TIME };
            Name { left: Left::default(), uses: 0, idle_time, due: None }
        });
        name.uses += 1;
        if let Some(due) = name.due.take() {
            state.queue.remove(&(due, lock_path.clone()));
        }
        NameUse { leftovers: self.clone(), lock_path }
    }

    /// Returns `true` if the caller must start a cleaner. The servers never delete a hold, so even one needs it.
    pub(super) fn start_cleaner(&self, has_hold: bool) -> bool {
        let mut state = locked(&self.state);
        let must_start = !state.has_cleaner && (has_hold || state.names.len() >= MIN_NAMES);
        state.has_cleaner |= must_start;
        must_start
    }

    /// Returns `true` if the cleaner must end, because no name is left.
    pub(super) fn stop_cleaner(&self) -> bool {
        let mut state = locked(&self.state);
        state.has_cleaner = !state.names.is_empty();
        !state.has_cleaner
    }

    /// Takes up to `limit` names that are due, each with its leftovers.
    pub(super) fn take_due(self: &Arc<Self>, limit: usize) -> Vec<(NameUse, Left)> {
        let now = self.clock.now();
        let state = &mut *locked(&self.state);
        let mut taken = Vec::new();
        while taken.len() < limit && state.queue.first().is_some_and(|(due, _)| *due <= now) {
            let (_, lock_path) = state.queue.pop_first().expect("BUG: the queue has a first name");
            let name = state.names.get_mut(&lock_path).expect("BUG: a queued name is known");
            name.uses += 1;
            name.due = None;
            // If anything remains, the next attempt need not follow soon.
            name.idle_time = LONG_IDLE_TIME;
            taken.push((NameUse { leftovers: self.clone(), lock_path }, name.left.clone()));
        }
        taken
    }
}

impl State {
    fn name(&mut self, lock_path: &str) -> &mut Name {
        self.names.get_mut(lock_path).expect("BUG: a name in use is known")
    }
}

impl NameUse {
    pub(super) fn add_containers(&self, created: &[Container]) {
        if created.is_empty() {
            return;
        }
        let mut state = locked(&self.leftovers.state);
        let containers = &mut state.name(&self.lock_path).left.containers;
        containers.retain(|old| created.iter().all(|new| new.path != old.path));
        containers.extend_from_slice(created);
    }

    /// Records a minimum hold that begins now.
    pub(super) fn add_hold(&self, time: Duration) {
        let ends = self.leftovers.clock.now().after(time);
        let mut state = locked(&self.leftovers.state);
        let left = &mut state.name(&self.lock_path).left;
        left.hold_ends = left.hold_ends.max(Some(ends));
    }

    /// Forgets these leftovers. Any that a claim has added since they were taken are kept.
    pub(super) fn forget(&self, done: &Left) {
        let mut state = locked(&self.leftovers.state);
        let left = &mut state.name(&self.lock_path).left;
        left.containers.retain(|container| !done.containers.contains(container));
        if left.hold_ends == done.hold_ends {
            left.hold_ends = None;
        }
        if state.cleaned.len() >= MAX_CLEANED_NAMES {
            state.cleaned.clear();
        }
        state.cleaned.insert(self.lock_path.clone());
    }
}

impl Drop for NameUse {
    fn drop(&mut self) {
        let mut state = locked(&self.leftovers.state);
        let name = state.name(&self.lock_path);
        name.uses -= 1;
        if name.uses > 0 {
            return;
        }
        if name.left.containers.is_empty() && name.left.hold_ends.is_none() {
            state.names.remove(&self.lock_path);
            return;
        }
        let now = self.leftovers.clock.now();
        let idle_from = name.left.hold_ends.unwrap_or(now).max(now);
        let due = idle_from.after(name.idle_time);
        name.due = Some(due);
        state.queue.insert((due, self.lock_path.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn create(leftovers: &Arc<Leftovers>, path: &str, czxid: i64) -> NameUse {
        let name = leftovers.begin_use(path);
        name.add_containers(&[Container { path: path.to_owned(), czxid }]);
        name
    }

    /// Lets `time` pass, and cleans the names that are due then.
    async fn clean_after(leftovers: &Arc<Leftovers>, time: Duration) -> Vec<String> {
        tokio::time::sleep(time).await;
        let mut cleaned = Vec::new();
        for (name, left) in leftovers.take_due(usize::MAX) {
            name.forget(&left);
            cleaned.push(name.lock_path.to_string());
        }
        cleaned
    }

    #[tokio::test(start_paused = true)]
    async fn name_is_due_only_after_its_last_use_and_its_hold() {
        let leftovers = Leftovers::new(&Clock::for_tests().0);
        let held = create(&leftovers, "/held", 1);
        drop(create(&leftovers, "/once", 2));
        drop(create(&leftovers, "/twice", 3));
        drop(leftovers.begin_use("/foreign"));
        leftovers.begin_use("/hold").add_hold(60 * SECOND);
        assert_eq!(clean_after(&leftovers, 9 * SECOND).await, [""; 0]);
        drop(leftovers.begin_use("/twice"));
        assert_eq!(clean_after(&leftovers, 2 * SECOND).await, ["/once"]);
        assert_eq!(clean_after(&leftovers, 50 * SECOND).await, ["/twice"]);
        drop(held);
        assert_eq!(clean_after(&leftovers, 11 * SECOND).await, ["/hold", "/held"]);
        assert!(leftovers.stop_cleaner());
    }

    #[tokio::test(start_paused = true)]
    async fn name_that_is_taken_every_half_minute_is_cleaned_only_once() {
        let leftovers = Leftovers::new(&Clock::for_tests().0);
        drop(create(&leftovers, "/job", 1));
        assert_eq!(clean_after(&leftovers, 30 * SECOND).await, ["/job"]);
        drop(create(&leftovers, "/job", 2));
        for _ in 0..5 {
            assert_eq!(clean_after(&leftovers, 30 * SECOND).await, [""; 0]);
            drop(leftovers.begin_use("/job"));
        }
        assert_eq!(clean_after(&leftovers, 61 * SECOND).await, ["/job"]);
    }

    #[tokio::test(start_paused = true)]
    async fn container_created_during_a_cleaning_is_kept_for_the_next() {
        let leftovers = Leftovers::new(&Clock::for_tests().0);
        drop(create(&leftovers, "/job", 1));
        tokio::time::sleep(11 * SECOND).await;
        let (name, left) = leftovers.take_due(1).remove(0);
        drop(create(&leftovers, "/job", 2));
        name.forget(&left);
        drop(name);
        assert_eq!(clean_after(&leftovers, 61 * SECOND).await, ["/job"]);
    }

    #[test]
    fn only_many_names_or_a_hold_start_a_cleaner() {
        let leftovers = Leftovers::new(&Clock::system());
        for number in 0..MIN_NAMES {
            assert!(!leftovers.start_cleaner(false));
            drop(create(&leftovers, &format!("/{number}"), 1));
        }
        assert!(leftovers.start_cleaner(false));
        assert!(!leftovers.start_cleaner(true), "a second cleaner was started");
        assert!(Leftovers::new(&Clock::system()).start_cleaner(true));
    }
}
