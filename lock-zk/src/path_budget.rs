//! [`PathBudget`]: a bound on the total length of a session's ephemeral paths.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use crate::entry_name::MAX_NAME_LENGTH;
use crate::folder::Folder;

/// Half of the default `jute.maxbuffer`.
const MAX_PATH_BYTES: usize = 512 << 10;

/// A bound on the total length of a session's ephemeral paths.
///
/// ZooKeeper logs the end of a session as one record with all of these paths. A server writes a record of
/// any size, but cannot read one above `jute.maxbuffer`, and then neither follows its leader nor restarts.
#[derive(Debug, Default)]
pub(crate) struct PathBudget(Arc<AtomicUsize>);

/// The room for one node. Dropping it returns the room, unless the node may still exist.
#[derive(Debug)]
pub(crate) struct Reservation {
    reserved: Arc<AtomicUsize>,
    bytes: usize,
    may_have_node: AtomicBool,
}

impl PathBudget {
    pub(crate) fn has_room(&self) -> bool {
        self.0.load(Ordering::Acquire) < MAX_PATH_BYTES
    }

    /// Reserves room for an entry in this folder, if [there is any](PathBudget::has_room).
    pub(crate) fn reserve(&self, folder: &Folder) -> Option<Reservation> {
        // Each path in the record is preceded by its length.
        let bytes = size_of::<i32>() + folder.path().len() + "/".len() + MAX_NAME_LENGTH;
        let add = |reserved| (reserved < MAX_PATH_BYTES).then_some(reserved + bytes);
        self.0.fetch_update(Ordering::AcqRel, Ordering::Acquire, add).ok()?;
        Some(Reservation { reserved: self.0.clone(), bytes, may_have_node: AtomicBool::new(false) })
    }
}

impl Reservation {
    pub(crate) fn set_may_have_node(&self, may_have_node: bool) {
        self.may_have_node.store(may_have_node, Ordering::Release);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if !*self.may_have_node.get_mut() {
            self.reserved.fetch_sub(self.bytes, Ordering::AcqRel);
        }
    }
}
