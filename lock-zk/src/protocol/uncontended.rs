//! Lets an uncontended acquire skip the read of the queue.
//!
//! If the session's previous entry had the number *n*, was alone and is deleted, then an entry with the number
//! *n* + 1 is alone too, because ZooKeeper counts every child that is created.
//!
//! The numbers restart when the lock node is recreated, so that node is watched. A session gets a watch event
//! before any later reply: if the watch has not fired when the reply arrives, the node is still the same.

use std::collections::HashMap;
use std::sync::Mutex;

use futures_util::future::{BoxFuture, FutureExt as _};
use lock_core::kit::locked;
use zookeeper_client::OneshotWatcher;

const MAX_WATCHED_LOCKS: usize = 1024;

/// What one session knows about its recently used lock nodes.
#[derive(Default)]
pub(super) struct Uncontended(Mutex<State>);

#[derive(Default)]
struct State {
    lock_nodes: HashMap<String, LockNode>,
    /// The last lock that this session used for the first time had no node.
    last_was_new: bool,
    /// Counts uses, to identify watches and to find the least recently used lock.
    uses: u64,
}

struct LockNode {
    /// The value of `uses` at its last use.
    used: u64,
    watch: Option<Watch>,
}

struct Watch {
    id: u64,
    /// Completes when the lock node is changed or deleted.
    changed: BoxFuture<'static, ()>,
    /// All entries up to this number are gone.
    last: Option<i64>,
}

/// An entry that was alone in its queue when it was created.
#[derive(Clone, Copy)]
pub(super) struct SoleEntry {
    number: i64,
    /// The id of the watch on its lock node.
    watch: u64,
}

/// The requests that are sent together with the creation of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Plan {
    /// A read of the queue.
    List,
    /// A read of the queue, and a watch of the lock node, which is used repeatedly.
    ListAndWatch,
    /// None: the queue is read later.
    NoRead,
    /// None: the queue was left empty. The entry may be created with those of other queues.
    Sole,
}

impl Uncontended {
    /// Chooses the requests for a new entry of this lock.
    pub(super) fn plan(&self, lock_path: &str) -> Plan {
        let state = &mut *locked(&self.0);
        state.uses += 1;
        if let Some(node) = state.lock_nodes.get_mut(lock_path) {
            node.used = state.uses;
            return match state.watch(lock_path) {
                Some(Watch { last: Some(_), .. }) => Plan::Sole,
                Some(_) => Plan::List,
                None => Plan::ListAndWatch,
            };
        }
        if state.lock_nodes.len() >= MAX_WATCHED_LOCKS {
            let oldest = state.lock_nodes.iter().min_by_key(|(_, node)| node.used).map(|(path, _)| path.clone());
            oldest.map(|path| state.lock_nodes.remove(&path));
        }
        state.lock_nodes.insert(lock_path.to_owned(), LockNode { used: state.uses, watch: None });
        Plan::List
    }

    /// Returns `true` if the session has not used this lock, and the last such lock had no node.
    pub(super) fn is_probably_new(&self, lock_path: &str) -> bool {
        let state = locked(&self.0);
        state.last_was_new && !state.lock_nodes.contains_key(lock_path)
    }

    pub(super) fn set_last_was_new(&self, was_new: bool) {
        locked(&self.0).last_was_new = was_new;
    }

    /// Keeps a watch that was set before the creation that it accompanied.
    pub(super) fn set_watch(&self, lock_path: &str, watcher: OneshotWatcher) {
        let state = &mut *locked(&self.0);
        state.uses += 1;
        if let Some(node) = state.lock_nodes.get_mut(lock_path) {
            node.watch = Some(Watch { id: state.uses, changed: watcher.changed().map(drop).boxed(), last: None });
        }
    }

    /// Returns `true` if the entry that was just created is alone. Each recorded deletion answers only one call.
    pub(super) fn is_sole(&self, lock_path: &str, number: i64) -> bool {
        locked(&self.0).watch(lock_path).and_then(|watch| watch.last.take()).is_some_and(|last| last + 1 == number)
    }

    /// Returns what [`deleted`](Self::deleted) needs for an entry that is alone. A lock node cannot be deleted
    /// while it has an entry, so the current watch is on the entry's parent.
    pub(super) fn sole_entry(&self, lock_path: &str, number: i64) -> Option<SoleEntry> {
        locked(&self.0).watch(lock_path).map(|watch| SoleEntry { number, watch: watch.id })
    }

    /// Records that this entry, and so every one up to its number, is gone.
    pub(super) fn deleted(&self, lock_path: &str, sole: SoleEntry) {
        if let Some(watch) = locked(&self.0).watch(lock_path).filter(|watch| watch.id == sole.watch) {
            watch.last = Some(sole.number);
        }
    }
}

impl State {
    /// Returns the lock node's watch. Once that has fired, it is dropped with everything that it vouched for.
    fn watch(&mut self, lock_path: &str) -> Option<&mut Watch> {
        let watch = &mut self.lock_nodes.get_mut(lock_path)?.watch;
        watch.take_if(|watch| (&mut watch.changed).now_or_never().is_some());
        watch.as_mut()
    }
}
