//! Operations on single nodes.

use zookeeper_client::{Acls, Client, CreateMode, Error as ZkError};

use crate::error::{CallError, classify};

/// Makes this node and its missing parents, as containers: the servers delete a container that has
/// been empty for a while.
pub(crate) async fn make_container(client: &Client, path: &str, acls: Acls<'static>) -> Result<(), CallError> {
    let made = client.mkdir(path, &CreateMode::Container.with_acls(acls)).await;
    made.map_err(|failure| classify("creating a ZooKeeper node", failure, false))
}

/// Returns `true` if there is such a node.
pub(crate) async fn node_exists(client: Client, path: String, doing: &'static str) -> Result<bool, CallError> {
    let found = client.check_stat(&path).await;
    found.map(|stat| stat.is_some()).map_err(|failure| classify(doing, failure, false))
}

/// Deletes a node; `false` if there was none.
pub(crate) async fn delete_node(client: Client, path: String, doing: &'static str) -> Result<bool, CallError> {
    was_deleted(client.delete(&path, None).await, doing)
}

/// The outcome of a deletion: `false` if there was no such node.
pub(crate) fn was_deleted(deleted: Result<(), ZkError>, doing: &str) -> Result<bool, CallError> {
    match deleted {
        Ok(()) => Ok(true),
        Err(ZkError::NoNode) => Ok(false),
        Err(failure) => Err(classify(doing, failure, true)),
    }
}
