//! The conformance suite on etcd: with one member, with three, and over a client of the program.

use std::collections::HashSet;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use etcd_client::{Client, GetOptions};
use futures_util::future::BoxFuture;
use lock_conformance::{Deployment, Factory, Failure, async_trait};
use lock_core::{Clock, Fault, Faults, LockStore};
use lock_etcd::{EtcdConfig, EtcdStore};
use lock_testkit::{Etcd, until};

/// A cluster with this number of members, which the cases share that do not disturb it. Each case
/// has its own prefix.
struct Cluster {
    members: usize,
    open: Open,
    etcd: OnceLock<Arc<Mutex<Etcd>>>,
    cases: AtomicU32,
}

struct Prefix {
    etcd: Arc<Mutex<Etcd>>,
    open: Open,
    prefix: String,
}

/// Opens a store at these endpoints, with this prefix.
type Open = fn(Vec<String>, String) -> BoxFuture<'static, lock_core::Result<EtcdStore>>;

fn directly(endpoints: Vec<String>, prefix: String) -> BoxFuture<'static, lock_core::Result<EtcdStore>> {
    let config = EtcdConfig::new(endpoints).prefix(prefix);
    Box::pin(async { EtcdStore::connect(config, &Clock::system()).await })
}

#[cfg(feature = "etcd-client")]
fn over_client(endpoints: Vec<String>, prefix: String) -> BoxFuture<'static, lock_core::Result<EtcdStore>> {
    Box::pin(async move {
        let client = Client::connect(endpoints, None).await;
        let client = client.map_err(|error| lock_core::Error::invalid_config(error.to_string()))?;
        EtcdStore::from_client(client, EtcdConfig::default().prefix(prefix), &Clock::system()).await
    })
}

#[async_trait]
impl Factory for Cluster {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        let etcd = self.etcd.get_or_init(|| Arc::new(Mutex::new(Etcd::start(self.members)))).clone();
        let prefix = format!("case{}/", self.cases.fetch_add(1, Ordering::Relaxed));
        Ok(Arc::new(Prefix { etcd, open: self.open, prefix }))
    }

    async fn deploy_for(&self, _fault: Fault) -> Result<Arc<dyn Deployment>, Failure> {
        let etcd = Arc::new(Mutex::new(Etcd::start(self.members)));
        Ok(Arc::new(Prefix { etcd, open: self.open, prefix: "case/".to_owned() }))
    }

    fn ttl(&self) -> Duration {
        Duration::from_secs(2)
    }

    fn finding_codes(&self) -> &'static [&'static str] {
        EtcdStore::FINDING_CODES
    }

    fn faults(&self) -> Faults {
        let any = Faults::of(&[Fault::Crash, Fault::Pause]);
        if self.members < 3 { any } else { any | Faults::of(&[Fault::FailOver, Fault::MinorityLoss]) }
    }

    fn ends_sessions(&self) -> bool {
        true
    }
}

#[async_trait]
impl Deployment for Prefix {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        Ok(Arc::new((self.open)(self.endpoints(), self.prefix.clone()).await?))
    }

    async fn inflict(&self, fault: Fault) -> Result<(), Failure> {
        let etcd = self.etcd.clone();
        let inflict = move || inflict(&mut etcd.lock().unwrap_or_else(PoisonError::into_inner), fault);
        Ok(tokio::task::spawn_blocking(inflict).await?)
    }

    async fn end_sessions(&self) -> Result<(), Failure> {
        let client = Client::connect(self.endpoints(), None).await?;
        let keys = client.kv_client().get(self.prefix.as_str(), Some(GetOptions::new().with_prefix())).await?;
        // The mark of the realm is on no lease.
        let leases: HashSet<i64> = keys.kvs().iter().map(|kv| kv.lease()).filter(|lease| *lease != 0).collect();
        for lease in leases {
            client.lease_client().revoke(lease).await?;
        }
        Ok(())
    }
}

impl Prefix {
    fn endpoints(&self) -> Vec<String> {
        self.etcd.lock().unwrap_or_else(PoisonError::into_inner).endpoints()
    }
}

fn inflict(etcd: &mut Etcd, fault: Fault) {
    // Lost members come back first: a fault hits a whole cluster.
    etcd.start_all();
    let leader = etcd.leader();
    match fault {
        Fault::FailOver => {
            etcd.member_mut(leader).kill();
            etcd.leader_other_than(leader);
        }
        Fault::MinorityLoss => etcd.member_mut((leader + 1) % 3).kill(),
        Fault::Pause => {
            etcd.member(leader).process().pause();
            // With other members, the pause lasts until it is deposed.
            match etcd.endpoints().len() {
                1 => std::thread::sleep(Etcd::ELECTION_TIMEOUT),
                _ => _ = etcd.leader_other_than(leader),
            }
            etcd.member(leader).process().resume();
            until("all members", || etcd.is_healthy().then_some(()));
        }
        _ => {
            etcd.kill_all();
            etcd.start_all();
        }
    }
}

fn main() -> ExitCode {
    let of = |members, open: Open| {
        Arc::new(Cluster { members, open, etcd: OnceLock::new(), cases: AtomicU32::new(0) }) as Arc<dyn Factory>
    };
    let mut deployments = vec![("one", of(1, directly))];
    if lock_testkit::is_full_tier() {
        deployments.push(("three", of(3, directly)));
        #[cfg(feature = "etcd-client")]
        deployments.push(("own client", of(1, over_client)));
    }
    lock_conformance::run_each(deployments)
}
