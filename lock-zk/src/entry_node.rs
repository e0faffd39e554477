//! [`EntryNode`]: the node of an entry.

use lock_core::Space;
use zookeeper_client::{CreateSequence, Stat};

use crate::entry_name::EntryName;

/// The node of an entry.
#[derive(Clone, Debug)]
pub(crate) struct EntryNode {
    /// Its name below the folder.
    pub(crate) name: String,
    /// The number of the fencing token: the transaction that made the node, or the one before it
    /// that a conversion has replaced.
    pub(crate) token: i64,
}

impl EntryNode {
    pub(crate) fn entry_name(&self, space: Space) -> Option<EntryName> {
        EntryName::parse(self.name.clone(), space)
    }
}

/// The node of an entry that was just made.
#[derive(Debug)]
pub(crate) struct NewNode {
    pub(crate) node: EntryNode,
    /// The number in its name.
    pub(crate) number: i64,
    /// The session that it belongs to.
    pub(crate) session: i64,
    /// The queue's node was made with it, and so nothing else was in it.
    pub(crate) has_new_folder: bool,
}

impl NewNode {
    /// The node with this path, which the transaction `zxid` made.
    pub(crate) fn new(path: &str, number: i64, zxid: i64, session: i64) -> NewNode {
        let name = path.rsplit('/').next().unwrap_or_default().to_owned();
        NewNode { node: EntryNode { name, token: zxid }, number, session, has_new_folder: false }
    }

    /// The node of this reply to a request for the path, to which ZooKeeper appends the number.
    pub(crate) fn of_reply(path: &str, (stat, sequence): (Stat, CreateSequence)) -> NewNode {
        NewNode::new(&format!("{path}{sequence}"), sequence.into_i64(), stat.czxid, stat.ephemeral_owner)
    }
}
