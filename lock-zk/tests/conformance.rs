//! The conformance suite on ZooKeeper: with one server, and with an ensemble of three.

use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use lock_conformance::{Deployment, Factory, Failure, async_trait};
use lock_core::{Clock, LockStore};
use lock_testkit::ZooKeeper;
use lock_zk::{Login, ZkConfig, ZkStore};
use tokio::sync::{OwnedRwLockReadGuard, RwLock};
use zookeeper_client::{Acl, Acls, AuthId, Client, CreateMode, Permission};

/// An ensemble shared by all cases, each with its own path. With three servers, one is killed halfway, between two
/// cases. The cases log in as a user who owns that path and can only read its parent.
struct Ensemble {
    count: usize,
    zookeeper: OnceLock<Arc<Mutex<ZooKeeper>>>,
    deployed: AtomicUsize,
    /// Read-locked during every case, and write-locked to kill a server.
    cases: Arc<RwLock<()>>,
}

struct Path {
    zookeeper: Arc<Mutex<ZooKeeper>>,
    path: String,
    _case: OwnedRwLockReadGuard<()>,
}

/// The case before which a server is killed.
const KILL_BEFORE_CASE: usize = 60;

#[async_trait]
impl Factory for Ensemble {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        let start = || Arc::new(Mutex::new(ZooKeeper::start(self.count)));
        let zookeeper = self.zookeeper.get_or_init(start).clone();
        let case = self.deployed.fetch_add(1, Ordering::Relaxed);
        if case == KILL_BEFORE_CASE && self.count > 1 {
            let _none_runs = self.cases.write().await;
            let mut zookeeper = locked(&zookeeper);
            let follower = (zookeeper.leader() + 1) % self.count;
            zookeeper.server_mut(follower).kill();
        }
        let running = self.cases.clone().read_owned().await;
        let (path, endpoints) = (format!("/case{case}"), locked(&zookeeper).endpoints());
        let admin = connect(&endpoints, "admin:secret").await?;
        let parent = [Acl::new(Permission::ALL, AuthId::authed()), Acl::new(Permission::READ, AuthId::anyone())];
        admin.set_acl("/", &parent, None).await?;
        let own = [Acl::new(Permission::ALL, AuthId::new("digest", "app:F6Y+U5gIoCbNNoLQExmvxRFeatA="))];
        admin.create(&path, b"", &CreateMode::Persistent.with_acls(Acls::new(&own))).await?;
        Ok(Arc::new(Path { zookeeper, path, _case: running }))
    }

    /// Six ticks: a renewal takes one, and a case lets two renewals fail before one that must succeed in time.
    fn ttl(&self) -> Duration {
        ZooKeeper::TICK * 6
    }

    fn finding_codes(&self) -> &'static [&'static str] {
        ZkStore::FINDING_CODES
    }

    fn ends_sessions(&self) -> bool {
        true
    }
}

#[async_trait]
impl Deployment for Path {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        let mut config = ZkConfig::new(locked(&self.zookeeper).endpoints(), &self.path);
        config.tick = Some(ZooKeeper::TICK);
        config.login = Some(Login::Digest("app".to_owned(), "secret".to_owned()));
        Ok(Arc::new(ZkStore::connect(config, &Clock::system()).await?))
    }

    async fn end_sessions(&self) -> Result<(), Failure> {
        let endpoints = locked(&self.zookeeper).endpoints();
        let client = connect(&endpoints, "app:secret").await?;
        for session in client.list_children(&format!("{}/%sessions", self.path)).await? {
            locked(&self.zookeeper).end_session(u64::from_str_radix(&session, 16)? as i64);
        }
        Ok(())
    }
}

async fn connect(endpoints: &[String], login: &str) -> Result<Client, Failure> {
    let connector = Client::connector().with_session_timeout(Duration::from_secs(30));
    Ok(connector.with_auth("digest", login.as_bytes()).connect(&endpoints.join(",")).await?)
}

fn locked(zookeeper: &Mutex<ZooKeeper>) -> MutexGuard<'_, ZooKeeper> {
    zookeeper.lock().unwrap_or_else(PoisonError::into_inner)
}

fn main() -> ExitCode {
    let of = |count| {
        let (zookeeper, deployed, cases) = Default::default();
        Arc::new(Ensemble { count, zookeeper, deployed, cases }) as Arc<dyn Factory>
    };
    let mut deployments = vec![("one", of(1))];
    if lock_testkit::is_full_tier() {
        deployments.push(("three", of(3)));
    }
    lock_conformance::run_each(deployments)
}
