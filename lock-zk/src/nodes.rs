//! Operations on single nodes.

use lock_core::{Error, ErrorKind};
use zookeeper_client::{Acls, Client, CreateMode, Error as ZkError, MultiWriteError};

use crate::error::{CallError, classify};

/// Makes this node and its missing parents, as containers: the servers delete a container that has
/// been empty for a while.
pub(crate) async fn make_container(client: &Client, path: &str, acls: Acls<'static>) -> Result<(), CallError> {
    let made = client.mkdir(path, &CreateMode::Container.with_acls(acls)).await;
    made.map_err(|failure| cannot_create(path, failure))
}

/// Makes the missing nodes of a prefix, as containers.
///
/// ZooKeeper checks the parent's ACL before it checks for an existing node, so existing ones are not created
/// again. New ancestors also get their parent's ACL, because other users may have their prefixes below them.
pub(crate) async fn make_prefix(client: &Client, prefix: &str, acls: Acls<'static>) -> Result<(), CallError> {
    let mut inherited = Vec::new();
    for end in prefix.match_indices('/').map(|(slash, _)| slash.max(1)).chain([prefix.len()]) {
        let path = &prefix[..end];
        match client.get_acl(path).await {
            // A user without ADMIN sees `x` in place of each password hash.
            Ok((acl, _)) => inherited = acl.into_iter().filter(|entry| !entry.id().ends_with(":x")).collect(),
            Err(ZkError::NoAuth) => inherited.clear(),
            Err(ZkError::NoNode) => {
                let acl = if path == prefix { acls.to_vec() } else { [&acls[..], &inherited].concat() };
                match client.create(path, b"", &CreateMode::Container.with_acls(Acls::new(&acl))).await {
                    // The caller tries again if an empty ancestor was just deleted.
                    Ok(_) | Err(ZkError::NodeExists | ZkError::NoNode) => {}
                    Err(failure) => return Err(cannot_create(path, failure)),
                }
            }
            Err(failure) => return Err(cannot_create(path, failure)),
        }
    }
    Ok(())
}

/// The error for a node that could not be created.
pub(crate) fn cannot_create(path: &str, failure: ZkError) -> CallError {
    if failure == ZkError::NoAuth {
        let text = format!("not authorized to create the ZooKeeper node {path}; grant this user CREATE on its parent");
        return Error::refused(ErrorKind::Denied, text).into();
    }
    classify(&format!("creating the ZooKeeper node {path}"), failure, false)
}

/// Deletes one node and makes an ephemeral one, in one transaction; `false` if there was none to delete.
pub(crate) async fn replace_node(
    client: &Client,
    old: &str,
    new: &str,
    data: &[u8],
    acls: Acls<'static>,
) -> Result<bool, ZkError> {
    let mut writer = client.new_multi_writer();
    writer.add_delete(old, None)?;
    writer.add_create(new, data, &CreateMode::Ephemeral.with_acls(acls))?;
    match writer.commit().await {
        Ok(_) => Ok(true),
        Err(MultiWriteError::OperationFailed { source: ZkError::NoNode, .. }) => Ok(false),
        Err(failure) => Err(failure.into()),
    }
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
