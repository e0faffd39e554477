//! The conformance suite on Consul: with one server, and with three. The shared servers have ACLs, and
//! their clients have exactly the documented privileges.

use std::process::ExitCode;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use lock_conformance::{Deployment, Factory, Failure, async_trait};
use lock_consul::{ConsulConfig, ConsulStore};
use lock_core::{Clock, Fault, Faults, LockStore};
use lock_testkit::Consul;

#[path = "consul/privileges.rs"]
mod privileges;

/// A datacenter with `count` servers, shared by the cases that inject no faults. Each case has a separate prefix.
struct Datacenter {
    count: usize,
    /// `None` for the default, which is as long as the TTL.
    lock_delay: Option<Duration>,
    /// The servers, and a token for them.
    shared: OnceLock<(Arc<Mutex<Consul>>, String)>,
    cases: AtomicU32,
}

struct Prefix {
    consul: Arc<Mutex<Consul>>,
    token: Option<String>,
    prefix: String,
    lock_delay: Option<Duration>,
}

impl Datacenter {
    fn factory(count: usize, lock_delay: Option<Duration>) -> Arc<dyn Factory> {
        Arc::new(Datacenter { count, lock_delay, shared: OnceLock::new(), cases: AtomicU32::new(0) })
    }

    fn prefix(&self, consul: Arc<Mutex<Consul>>, token: Option<String>) -> Arc<dyn Deployment> {
        let prefix = format!("app/case{}/", self.cases.fetch_add(1, Ordering::Relaxed));
        Arc::new(Prefix { consul, token, prefix, lock_delay: self.lock_delay })
    }
}

#[async_trait]
impl Factory for Datacenter {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        let (consul, token) = self.shared.get_or_init(|| {
            let consul = Consul::start_with_acl(self.count);
            let token = consul.create_token(&privileges::documented());
            (Arc::new(Mutex::new(consul)), token)
        });
        Ok(self.prefix(consul.clone(), Some(token.clone())))
    }

    async fn deploy_for(&self, _fault: Fault) -> Result<Arc<dyn Deployment>, Failure> {
        Ok(self.prefix(Arc::new(Mutex::new(Consul::start(self.count))), None))
    }

    fn ttl(&self) -> Duration {
        Duration::from_secs(2)
    }

    fn finding_codes(&self) -> &'static [&'static str] {
        ConsulStore::FINDING_CODES
    }

    fn faults(&self) -> Faults {
        let any = Faults::of(&[Fault::Crash, Fault::Pause]);
        if self.count < 3 { any } else { any | Faults::of(&[Fault::FailOver, Fault::MinorityLoss]) }
    }

    /// The default lock-delay equals the long TTL of these cases, which is too long to wait for.
    fn ends_sessions(&self) -> bool {
        self.lock_delay.is_some()
    }
}

#[async_trait]
impl Deployment for Prefix {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        let mut config = ConsulConfig::new(locked(&self.consul).endpoints()).prefix(&self.prefix);
        config.lock_delay = self.lock_delay;
        config.token.clone_from(&self.token);
        // Generous, for a busy machine.
        config.response_timeout = Duration::from_secs(10);
        Ok(Arc::new(ConsulStore::connect(config, &Clock::system()).await?))
    }

    async fn inflict(&self, fault: Fault) -> Result<(), Failure> {
        let consul = self.consul.clone();
        Ok(tokio::task::spawn_blocking(move || inflict(&mut locked(&consul), fault)).await?)
    }

    async fn end_sessions(&self) -> Result<(), Failure> {
        let (consul, prefix) = (self.consul.clone(), self.prefix.clone());
        Ok(tokio::task::spawn_blocking(move || end_sessions(&locked(&consul), &prefix)).await?)
    }
}

fn locked(consul: &Mutex<Consul>) -> std::sync::MutexGuard<'_, Consul> {
    consul.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Ends the sessions that have keys with this prefix.
fn end_sessions(consul: &Consul, prefix: &str) {
    let server = consul.server(0);
    let (_, keys) =
        server.http("GET", &format!("/v1/kv/{prefix}?recurse&consistent"), "").expect("Consul should respond");
    let mut ended = Vec::new();
    for (_, rest) in keys.match_indices("\"Session\"").map(|(at, sign)| keys.split_at(at + sign.len())) {
        let session = rest.split('"').nth(1).expect("a session has an id").to_owned();
        if !ended.contains(&session) {
            server.http("PUT", &format!("/v1/session/destroy/{session}"), "").expect("Consul should respond");
            ended.push(session);
        }
    }
}

fn inflict(consul: &mut Consul, fault: Fault) {
    // Restart the servers that earlier faults stopped, so that each fault hits a healthy datacenter.
    consul.start_all();
    let leader = consul.leader();
    match fault {
        Fault::FailOver => {
            consul.server_mut(leader).kill();
            consul.leader_other_than(leader);
        }
        Fault::MinorityLoss => consul.server_mut((leader + 1) % 3).kill(),
        Fault::Pause => {
            consul.server(leader).process().pause();
            // With several servers, the pause lasts until the leader is deposed.
            match consul.endpoints().len() {
                1 => std::thread::sleep(Duration::from_secs(1)),
                _ => _ = consul.leader_other_than(leader),
            }
            consul.server(leader).process().resume();
            consul.start_all();
        }
        _ => {
            consul.kill_all();
            consul.start_all();
        }
    }
}

fn main() -> ExitCode {
    let brief = Some(Duration::from_millis(500));
    let mut deployments = vec![("one", Datacenter::factory(1, brief))];
    if lock_testkit::is_full_tier() {
        deployments.push(("three", Datacenter::factory(3, None)));
    }
    lock_conformance::run_each(deployments)
}
