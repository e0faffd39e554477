//! Opening the store: checks the servers, chooses the ACL, and loads or creates the realm.

use std::sync::{Arc, Mutex};

use futures_util::future::{BoxFuture, try_join};
use lock_core::kit::{Cause, Sessions, WEAKENED_EVENT, locked, opening_error};
use lock_core::{Clock, Error, ErrorKind, Result};
use zookeeper_client::{Acl, Acls, Client as ZkClient, Error as ZkError, Permission, SessionState};

use super::guarantees::{Ensemble, Members};
use crate::client::connect::is_authenticated;
use crate::client::nodes::{PrefixAccess, prefix_access};
use crate::client::server_time::ServerTime;
use crate::client::{Client, FirstSession, tls};
use crate::config::ZkConfig;
use crate::error::{CallResult, Reply as _};
use crate::layout::keys::Layout;
use crate::protocol::Context;
use crate::protocol::leftovers::Leftovers;
use crate::protocol::realm::RealmNode;

/// Loads or creates the realm, and returns the ACL for new nodes.
async fn prepare(client: &Arc<Client>, realm: &Arc<RealmNode>, base: &str) -> Result<Acls<'static>> {
    let acls = node_acls(client, base).await?;
    let node = realm.clone();
    let base = base.to_owned();
    let must_exist = client.config().must_exist;
    let load = move |client: ZkClient| async move {
        // Renewals need this request, which servers before 3.6 lack. It shares the round trip of the next.
        let listed = client.list_ephemerals(&base);
        let loaded = node.load_or_create(&client, &base, acls, must_exist).await;
        listed.await.reading("connecting")?;
        Ok(loaded?)
    };
    client.read_retrying(load).await.map_err(opening_error)?;
    Ok(acls)
}

/// The results of the calls with which a store is opened.
struct Prepared {
    members: Members,
    acls: Acls<'static>,
    /// The server that has shown the realm, if it is known.
    server: Option<String>,
}

/// Reads the members and [prepares](prepare) the store on the first session, or on another if that is disconnected.
async fn prepare_on(first: FirstSession, client: &Arc<Client>, realm: &Arc<RealmNode>, base: &str) -> Result<Prepared> {
    let FirstSession { server, mut states, .. } = first;
    let calls = || try_join(Members::probe(client), prepare(client, realm, base));
    if states.state() == SessionState::SyncConnected {
        tokio::select! {
            // In this order, because the calls continue at an unknown server once the session has ended.
            biased;
            _ = states.changed() => {}
            answers = calls() => {
                let (members, acls) = answers?;
                return Ok(Prepared { members, acls, server: Some(server) });
            }
        }
    }
    client.close_reader().await;
    let (members, acls) = calls().await?;
    Ok(Prepared { members, acls, server: None })
}

/// Some compatible servers close the connection at a request that they do not know. The error stays temporary, because
/// a failing network looks the same.
fn explain_lost_connection(error: Error) -> Error {
    if !error.has_cause(Cause::ConnectionLost) {
        return error;
    }
    let text = format!(
        "{error}; a session had opened, so the server or a proxy may have rejected a request that leasehold needs, as \
         ClickHouse Keeper does; if this persists, connect directly to ZooKeeper 3.6 or later"
    );
    error.reworded(text)
}

pub(crate) fn connect(config: ZkConfig, clock: &Clock) -> BoxFuture<'_, Result<(Context, Ensemble)>> {
    Box::pin(async move {
        let layout = Layout::new(&config.prefix)?;
        let realm = Arc::new(RealmNode::new(&layout));
        let client = Client::new(config, clock, realm.clone())?;
        let first = match client.open_first().await {
            Ok(first) => first,
            Err(error) => return Err(tls::explain(error, client.config()).await),
        };
        let longest_session = first.ttl;
        let reads = prepare_on(first, &client, &realm, layout.base());
        let limit = client.first_session_limit();
        let Ok(answers) = tokio::time::timeout(limit, reads).await else {
            let text = format!("ZooKeeper opened a session, but did not answer on it within {limit:?}");
            return Err(Error::refused(ErrorKind::Unavailable, text));
        };
        let Prepared { members, acls, server } = answers.map_err(explain_lost_connection)?;
        // Each session is closed before the next is opened, so that one free connection per server is enough.
        client.close_reader().await;
        let short_session = realm.check_one_ensemble(&client, server.as_deref()).await?;
        let ensemble = Ensemble::probe(&client, members, longest_session, short_session).await?;
        let context = Context {
            client,
            clock: clock.clone(),
            layout,
            realm,
            acls,
            tick: ensemble.tick,
            sessions: Sessions::new(),
            server_time: ServerTime::default(),
            lacks_ttl_nodes: Arc::default(),
            latest_zxid: Arc::default(),
            leftovers: Leftovers::new(clock),
        };
        Ok((context, ensemble))
    })
}

/// Returns the ACL for new nodes: the connection's user and the readers of the prefix if it is authenticated, and
/// otherwise everyone.
async fn node_acls(client: &Arc<Client>, path: &str) -> Result<Acls<'static>> {
    let has_login = client.config().login.is_some();
    let is_logged_in = (has_login || client.config().tls.is_some())
        && client.read_retrying(move |client| is_authenticated(client, has_login)).await?;
    if has_login && !is_logged_in {
        return Err(Error::refused(ErrorKind::Denied, "ZooKeeper did not authenticate this user"));
    }
    if !is_logged_in {
        tracing::warn!(path, "not logged in to ZooKeeper: any client can delete these locks");
        return Ok(Acls::anyone_all());
    }
    let own = path.to_owned();
    if matches!(client.read_retrying(|client| prefix_access(client, own)).await, Ok(PrefixAccess::Open)) {
        tracing::warn!(name: WEAKENED_EVENT, path,
            "any client can delete nodes under this ZooKeeper path, regardless of their own ACLs");
    }
    let own = path.to_owned();
    let readers = client.read_retrying(|client| readers_of(client, own)).await?;
    Ok(intern([&Acls::creator_all()[..], &readers].concat()))
}

/// Returns the entries of a node's ACL that let a user read and nothing else. ZooKeeper does not pass them on to new
/// nodes.
async fn readers_of(client: ZkClient, path: String) -> CallResult<Vec<Acl>> {
    let acl = match client.get_acl(&path).await {
        Err(ZkError::NoNode | ZkError::NoAuth) => return Ok(Vec::new()),
        acl => acl.reading("reading the ACL")?.0,
    };
    // A user without ADMIN sees `x` in place of each password hash.
    let is_user = |entry: &Acl| entry.scheme() != "world" && !entry.id().ends_with(":x");
    Ok(acl.into_iter().filter(|entry| entry.permission() == Permission::READ && is_user(entry)).collect())
}

/// Keeps an ACL for the life of the process, because requests borrow it and can outlive their store. Each distinct
/// ACL is kept once.
fn intern(acl: Vec<Acl>) -> Acls<'static> {
    static KEPT: Mutex<Vec<&'static [Acl]>> = Mutex::new(Vec::new());
    let mut kept = locked(&KEPT);
    if let Some(same) = kept.iter().copied().find(|kept| **kept == *acl) {
        return Acls::new(same);
    }
    let acl: &'static [Acl] = acl.leak();
    kept.push(acl);
    Acls::new(acl)
}
