//! Authentication and ACLs.

use zookeeper_client::{Acl, Client as ZkClient, Connector, Error as ZkError, Permission, SaslOptions};

use crate::config::Login;
use crate::error::{CallResult, Reply as _};

pub(super) fn with_login(connector: Connector, login: Option<&Login>) -> Connector {
    match login.cloned() {
        None => connector,
        Some(Login::Digest(user, password)) => connector.with_auth("digest", format!("{user}:{password}").as_bytes()),
        Some(Login::Sasl(user, password)) => connector.with_sasl(SaslOptions::digest_md5(user, password)),
    }
}

/// Returns `true` if the servers have authenticated this connection's user.
pub(crate) async fn is_authenticated(client: ZkClient, has_login: bool) -> CallResult<bool> {
    match client.list_auth_users().await {
        // Servers before 3.7 have no such request, and close the connection after it.
        Err(ZkError::Unimplemented) => Ok(has_login),
        users => Ok(users.reading("connecting")?.iter().any(|user| !["ip", "world"].contains(&user.scheme()))),
    }
}

/// Returns whether anyone may delete this node's children, or `None` if its ACL cannot be read.
pub(crate) async fn is_open_to_all(client: ZkClient, path: String) -> CallResult<Option<bool>> {
    let is_open = |acl: &Acl| acl.scheme() == "world" && acl.permission().has(Permission::DELETE);
    match client.get_acl(&path).await {
        Err(ZkError::NoNode | ZkError::NoAuth) => Ok(None),
        acl => Ok(Some(acl.reading("reading the ACL")?.0.iter().any(is_open))),
    }
}
