//! Access control: the list that every node of this store gets.

use lock_core::{Error, ErrorKind, Result};
use zookeeper_client::{Acl, Acls, Client, Error as ZkError, Permission};

use crate::error::{CallError, classify};
use crate::layout::Layout;
use crate::opener::SessionOpener;

/// The access control list for the nodes of this store: the connection's own user, if the servers
/// authenticated one; else everybody.
pub(crate) async fn node_acls(opener: &SessionOpener, layout: &Layout) -> Result<Acls<'static>> {
    let (config, path) = (opener.config(), layout.base().to_owned());
    let has_login = config.login.is_some();
    let ask_user = move |client: Client| async move {
        match client.list_auth_users().await {
            Ok(users) => Ok(users.iter().any(|user| !["ip", "world"].contains(&user.scheme()))),
            // Servers before 3.7 have no such request, and close the connection after it.
            Err(ZkError::Unimplemented) => Ok(has_login),
            Err(failure) => Err(classify("connecting", failure, false)),
        }
    };
    let is_authenticated = (has_login || config.tls.is_some()) && opener.read_retrying(ask_user).await?;
    if has_login && !is_authenticated {
        return Err(Error::refused(ErrorKind::Denied, "ZooKeeper did not authenticate this user"));
    }
    if !is_authenticated {
        tracing::warn!(path, "not logged in to ZooKeeper: any client can delete these locks");
        return Ok(Acls::anyone_all());
    }
    let own = path.clone();
    if matches!(opener.read_retrying(move |client| is_open_to_all(client, own.clone())).await, Ok(Some(true))) {
        tracing::warn!(path, "any client can delete nodes under this ZooKeeper path, regardless of their own ACLs");
    }
    Ok(Acls::creator_all())
}

/// Whether everybody may delete what is below this node; `None` if its list cannot be read.
pub(crate) async fn is_open_to_all(client: Client, path: String) -> Result<Option<bool>, CallError> {
    match client.get_acl(&path).await {
        Ok((acl, _)) => Ok(Some(acl.iter().any(is_open))),
        Err(ZkError::NoNode | ZkError::NoAuth) => Ok(None),
        Err(failure) => Err(classify("reading the ACL", failure, false)),
    }
}

/// Returns `true` if this entry of a node's list lets everybody delete what is below the node.
fn is_open(acl: &Acl) -> bool {
    acl.scheme() == "world" && acl.permission().has(Permission::DELETE)
}
