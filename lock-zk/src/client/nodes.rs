//! Operations on single nodes.

use futures_util::future::BoxFuture;
use lock_core::{Error, ErrorKind};
use zookeeper_client::{
    Acl, Acls, Client as ZkClient, CreateMode, CreateOptions, Error as ZkError, MultiWriteError, Permission,
};

use crate::error::{CallError, CallResult, Reply as _, classify};

/// The attempts to create a node while the server deletes its empty parent, or another client creates it too.
pub(crate) const MAX_CREATE_ATTEMPTS: usize = 3;

/// Returns the path of the session's own node under `parent`.
pub(crate) fn session_node(client: &ZkClient, parent: &str) -> String {
    format!("{parent}/{:016x}", client.session_id().0)
}

/// Creates this node and its missing parents as containers, which the servers delete once they are empty.
pub(crate) fn make_container<'a>(
    client: &'a ZkClient,
    path: &'a str,
    acls: Acls<'static>,
) -> BoxFuture<'a, CallResult<()>> {
    Box::pin(async move {
        client.mkdir(path, &CreateMode::Container.with_acls(acls)).await.map_err(|failure| cannot_create(path, failure))
    })
}

/// Creates the missing nodes of a prefix, as containers.
///
/// ZooKeeper checks the parent's ACL before it checks for an existing node, so existing ones are not created
/// again. New ancestors also get their parent's ACL, because other users may have their prefixes below them.
pub(crate) async fn make_prefix(client: &ZkClient, prefix: &str, acls: Acls<'static>) -> CallResult<()> {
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

/// Deletes one node and creates another in one transaction. Returns `false` if there was none to delete.
pub(crate) fn replace_node<'a>(
    client: &'a ZkClient,
    old: &'a str,
    new: &'a str,
    data: &'a [u8],
    mode: &'a CreateOptions<'_>,
) -> BoxFuture<'a, Result<bool, ZkError>> {
    Box::pin(async move {
        let mut writer = client.new_multi_writer();
        writer.add_delete(old, None)?;
        writer.add_create(new, data, mode)?;
        match writer.commit().await {
            Ok(_) => Ok(true),
            Err(MultiWriteError::OperationFailed { source: ZkError::NoNode, .. }) => Ok(false),
            Err(failure) => Err(failure.into()),
        }
    })
}

pub(crate) async fn node_exists(client: ZkClient, path: String, action: &'static str) -> CallResult<bool> {
    Ok(client.check_stat(&path).await.reading(action)?.is_some())
}

/// Deletes a node. Returns `false` if there was none.
pub(crate) fn delete_node(
    client: ZkClient,
    path: String,
    action: &'static str,
) -> BoxFuture<'static, CallResult<bool>> {
    Box::pin(async move { Ok(client.delete(&path, None).await.or_missing().writing(action)?.is_some()) })
}

/// Reads a node's data as a quorum knows it, in one round trip.
pub(crate) async fn read_synced(client: &ZkClient, path: &str) -> Result<Option<Vec<u8>>, ZkError> {
    let synced = client.sync(path);
    let read = client.get_data(path);
    synced.await?;
    read.await.map(|(data, _)| data).or_missing()
}

/// Lists a node's children, after a `sync` if requested. A missing node has none.
pub(crate) async fn children(
    client: ZkClient,
    path: String,
    sync: bool,
    action: &'static str,
) -> CallResult<Vec<String>> {
    if sync {
        client.sync(&path).await.reading(action)?;
    }
    Ok(client.list_children(&path).await.or_missing().reading(action)?.unwrap_or_default())
}

/// Who may delete the children of the prefix's node.
pub(crate) enum PrefixAccess {
    /// Any client.
    Open,
    /// Only the users in its ACL.
    Restricted,
    /// This user may not read the ACL.
    Unreadable,
    /// The node does not exist.
    Missing,
}

pub(crate) async fn prefix_access(client: ZkClient, path: String) -> CallResult<PrefixAccess> {
    let is_open = |acl: &Acl| acl.scheme() == "world" && acl.permission().has(Permission::DELETE);
    match client.get_acl(&path).await {
        Err(ZkError::NoNode) => Ok(PrefixAccess::Missing),
        Err(ZkError::NoAuth) => Ok(PrefixAccess::Unreadable),
        reply => {
            let (acl, _) = reply.reading("reading the ACL")?;
            Ok(if acl.iter().any(is_open) { PrefixAccess::Open } else { PrefixAccess::Restricted })
        }
    }
}
