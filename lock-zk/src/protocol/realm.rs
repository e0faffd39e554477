//! [`RealmNode`]: the realm of the tokens, and the check that every session sees the same data.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::BoxFuture;
use lock_core::kit::erased::join_all;
use lock_core::kit::locked;
use lock_core::{Error, ErrorExt as _, ErrorKind, Realm, Result, async_trait};
use zookeeper_client::{Acls, Client as ZkClient, CreateMode, Error as ZkError};

use crate::client::nodes::{MAX_CREATE_ATTEMPTS, cannot_create, make_prefix, read_synced};
use crate::client::{Client, SessionCheck};
use crate::error::{CallResult, Reply as _};
use crate::layout::keys::Layout;

/// How long one server has to report its realm. It may be down.
const ENSEMBLE_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// The node that stores the realm of the tokens.
///
/// It is read when the store is opened, and **again on every later session**, before any other request. If the address
/// now leads to another ensemble, or to different data, that session is refused for both grants and reads. An existing
/// session never moves to other data: an ensemble that does not know it reports it as expired, and one that is behind
/// what the session has seen, as after a restore, rejects it.
///
/// A restored backup has the same realm. It is detected only until the ensemble has made as many transactions as it
/// lost, and each connection counts as two.
#[derive(Debug)]
pub(crate) struct RealmNode {
    path: String,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    /// `None` until it was read for the first time.
    current: Option<Realm>,
    /// The new realm that this handle is writing now.
    pending: Option<Realm>,
}

impl RealmNode {
    pub(crate) fn new(layout: &Layout) -> RealmNode {
        RealmNode { path: layout.realm_path(), known: Mutex::default() }
    }

    /// The realm of this handle.
    pub(crate) fn realm(&self) -> Realm {
        locked(&self.known).current.clone().expect("BUG: the realm is read when the store is opened")
    }

    /// Reads the realm when the store is opened, creating it if there is none.
    pub(crate) async fn load_or_create(
        &self,
        client: &ZkClient,
        base: &str,
        acls: Acls<'static>,
        must_exist: bool,
    ) -> Result<()> {
        for _ in 0..MAX_CREATE_ATTEMPTS {
            let found = match self.read(client).await? {
                Some(found) => Some(found),
                None if must_exist => return Err(Error::unused_store()),
                None => self.create(client, base, acls).await?,
            };
            if let Some(found) = found {
                // A call that was abandoned with its session may end after the store has opened.
                locked(&self.known).current.get_or_insert(found);
                return Ok(());
            }
        }
        Err(Error::refused(ErrorKind::Unavailable, "the realm node in ZooKeeper was deleted repeatedly"))
    }

    /// Creates the node. Returns `None` if another client created it concurrently, or its empty parent was deleted.
    async fn create(&self, client: &ZkClient, base: &str, acls: Acls<'static>) -> CallResult<Option<Realm>> {
        make_prefix(client, base, acls).await?;
        let fresh = Realm::fresh("zk");
        match client.create(&self.path, fresh.as_str().as_bytes(), &CreateMode::Persistent.with_acls(acls)).await {
            Ok(_) => Ok(Some(fresh)),
            Err(ZkError::NodeExists | ZkError::NoNode) => Ok(None),
            Err(failure) => Err(cannot_create(&self.path, failure)),
        }
    }

    /// Reads the realm as a quorum knows it; `None` if there is no node.
    pub(crate) fn read<'a>(&'a self, client: &'a ZkClient) -> BoxFuture<'a, CallResult<Option<Realm>>> {
        Box::pin(async move {
            let Some(data) = read_synced(client, &self.path).await.reading("reading the realm")? else {
                return Ok(None);
            };
            let invalid = |_| Error::unexpected_reply("the realm node in ZooKeeper is not valid UTF-8");
            Ok(Some(Realm::new(String::from_utf8(data).map_err(invalid)?)))
        })
    }

    /// Checks that all reachable servers belong to one ensemble. Processes that reached different ones would
    /// not exclude each other. The server from which the realm was `loaded` is not asked again.
    ///
    /// Returns the timeout that was granted to one of its sessions, if any opened.
    pub(crate) async fn check_one_ensemble(
        self: &Arc<Self>,
        client: &Arc<Client>,
        loaded: Option<&str>,
    ) -> Result<Option<Duration>> {
        let config = client.config();
        if config.servers.len() < 2 {
            return Ok(None);
        }
        let mut realms = Vec::new();
        let mut others = Vec::new();
        for server in &config.servers {
            if Some(server.as_str()) == loaded {
                realms.push((server, Some(self.realm())));
            } else {
                others.push(server);
            }
        }

        let limit = ENSEMBLE_CHECK_TIMEOUT.min(config.connect_timeout);
        let node = self.clone();
        let read = |client: ZkClient| async move { Ok((node.read(&client).await?, client.session_timeout())) };
        let answers = join_all(others.iter().map(|server| client.call_at(server, limit, read.clone()))).await;
        let mut granted = None;
        for (server, answer) in others.into_iter().zip(answers) {
            let Ok((realm, ttl)) = answer else { continue };
            realms.push((server, realm));
            granted = Some(ttl);
        }

        let Some((first, realm)) = realms.first() else { return Ok(granted) };
        let Some((other, differs)) = realms.iter().find(|(_, other)| other != realm) else { return Ok(granted) };
        let [realm, differs] = [realm, differs].map(|realm| realm.as_ref().map_or("none", Realm::as_str));
        Err(Error::invalid_config(format!(
            "{first} and {other} belong to different ZooKeeper ensembles (realms {realm} and {differs}); list servers \
             of one ensemble only"
        )))
    }

    /// Starts a new realm, which this handle's tokens have from now on.
    pub(crate) async fn replace(self: &Arc<Self>, client: &Arc<Client>) -> Result<Realm> {
        let node = self.clone();
        let fresh = Realm::fresh("zk");
        let write = |client: ZkClient| async move {
            // A session that is opened meanwhile may find either realm.
            locked(&node.known).pending = Some(fresh.clone());
            let written = client.set_data(&node.path, fresh.as_str().as_bytes(), None).await;
            let mut known = locked(&node.known);
            known.pending = None;
            written.writing("starting a realm")?;
            Ok(known.current.insert(fresh).clone())
        };
        Ok(client.reader().await?.call(write).await?)
    }
}

#[async_trait]
impl SessionCheck for RealmNode {
    /// Refuses a session that shows another realm, or none.
    async fn check(&self, client: &ZkClient) -> CallResult<()> {
        if locked(&self.known).current.is_none() {
            return Ok(());
        }
        let found = self.read(client).await?;
        let known = locked(&self.known);
        if found.is_some() && (found == known.current || found == known.pending) {
            return Ok(());
        }
        let ours = known.current.as_ref().map(Realm::as_str).unwrap_or_default();
        let text = match found {
            None => format!(
                "this ZooKeeper was replaced or emptied: it has no realm at {}, but this handle expects {ours}; \
                 reconnect",
                self.path
            ),
            Some(other) => format!(
                "this ZooKeeper was replaced, or a new realm was started: its realm is {other}, but this handle \
                 expects {ours}; reconnect"
            ),
        };
        Err(Error::invalid_config(text).into())
    }
}

/// The error for an ensemble whose data is older than what this process has seen.
pub(crate) fn stale_data() -> Error {
    let text = "this ZooKeeper has older data than this handle has already seen, as after a restore from backup; \
         start a new realm (`leasehold realm --new`) and reconnect";
    Error::invalid_config(text)
}
