//! The worker process, which takes locks.

use std::fmt;
use std::io::{Read as _, Write as _};
use std::iter::repeat_n;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use leasehold::Locks;
use leasehold::fencing::Sequencer;
use leasehold::inspecting::Share;
use lock_conformance::Random;
use lock_conformance::contention::{ALL_SHARES, Client, Held, Observation, Witness};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use crate::resource_client::ResourceClient;
use crate::time::now;

/// The variable that makes a program a worker. It contains a [`WorkerConfig`] as JSON.
pub(crate) const CONFIG_VARIABLE: &str = "LEASEHOLD_TORTURE_WORKER";

/// Number of clients in one process, which share its connections.
const CLIENTS: usize = 2;
/// The clients' pauses are scaled to the TTL divided by this.
const PACE_DIVISOR: u32 = 40;

/// A worker's settings. The URL may contain a password.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct WorkerConfig {
    pub(crate) url: String,
    pub(crate) number: usize,
    pub(crate) seed: u64,
    pub(crate) ttl: Duration,
    pub(crate) names: Vec<String>,
    /// The port of the resource.
    pub(crate) resource: u16,
}

/// Returns true if this process was started as a worker. Its `main` function must then only call [`run_worker`].
pub fn is_worker() -> bool {
    std::env::var_os(CONFIG_VARIABLE).is_some()
}

/// The `main` function of a worker. It takes locks until it is killed or its parent exits.
pub fn run_worker() -> ExitCode {
    let config = std::env::var(CONFIG_VARIABLE).ok().and_then(|config| serde_json::from_str(&config).ok());
    let (Some(config), Ok(runtime)) = (config, tokio::runtime::Builder::new_current_thread().enable_all().build())
    else {
        eprintln!("{CONFIG_VARIABLE} is reserved for the workers of `leasehold torture`; unset it");
        return ExitCode::FAILURE;
    };
    std::thread::spawn(|| {
        // Nothing is written to this pipe, so the read returns when the parent exits.
        drop(std::io::stdin().read(&mut [0]));
        std::process::exit(0);
    });
    runtime.block_on(work(config));
    ExitCode::SUCCESS
}

async fn work(config: WorkerConfig) {
    let locks = connect(&config).await;
    let offers = locks.guarantees().offers;
    let offered = ALL_SHARES.iter().filter(|share| offers.contains(share.needs()));
    // Favour exclusive modes, because only they update the resource.
    let shares: Vec<_> = offered.flat_map(|share| repeat_n(*share, if share.is_exclusive() { 3 } else { 1 })).collect();
    let names: Vec<&'static str> = config.names.iter().map(|name| &*name.clone().leak()).collect();
    let (shares, names): (&'static [Share], &'static [&'static str]) = (shares.leak(), names.leak());
    let mut random = Random::new(config.seed);
    let clients: Vec<_> = (0..CLIENTS)
        .map(|_| {
            let pace = config.ttl / PACE_DIVISOR;
            let witness = Arc::new(Reporter { config: config.clone(), pace, resource: Mutex::default() });
            let (locks, random) = (locks.clone(), Random::new(random.next_u64()));
            let mut client = Client { witness, locks, random, names, shares, pace };
            tokio::spawn(async move { client.run(u64::MAX).await })
        })
        .collect();
    for client in clients {
        if client.await.is_err() {
            // The panic message has already been printed.
            std::process::exit(1);
        }
    }
}

/// Connects to the store, retrying during faults.
async fn connect(config: &WorkerConfig) -> Locks {
    loop {
        match leasehold::connect(&*config.url).ttl(config.ttl).await {
            Ok(locks) => return locks,
            // The run has connected with this URL before. A restarting API server refuses everybody for a while.
            Err(error) if error.is_retryable() || error.kind() == leasehold::ErrorKind::Denied => {
                tokio::time::sleep(config.ttl / PACE_DIVISOR).await;
            }
            Err(error) => {
                eprintln!("{error}");
                std::process::exit(1);
            }
        }
    }
}

/// Prints a client's observations, and increments the resource's counters.
struct Reporter {
    config: WorkerConfig,
    pace: Duration,
    resource: Mutex<Option<ResourceClient>>,
}

impl fmt::Debug for Reporter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reporter").field("worker", &self.config.number).finish_non_exhaustive()
    }
}

#[async_trait]
impl Witness for Reporter {
    fn time(&self) -> Duration {
        now()
    }

    fn note(&self, observation: &Observation) {
        let line = serde_json::to_string(observation).expect("BUG: an observation is plain data") + "\n";
        // This fails only if the parent is gone, and then this process is about to exit.
        drop(std::io::stdout().write_all(line.as_bytes()));
    }

    fn expects_denials(&self) -> bool {
        // A restarted API server refuses everybody until it has loaded its roles. If a privilege is really missing, the
        // run ends with too few leases.
        self.config.url.starts_with("kubernetes:")
    }

    async fn access(&self, held: &Held, share: Share, random: &mut Random) {
        // Occasionally hold the lock for long enough that faults hit a holder.
        let longest = if random.one_in(6) { self.config.ttl / 2 } else { self.pace / 2 };
        let think_time = random.duration_below(longest);
        // Only an exclusive holder may increment.
        if share.is_exclusive() && held.is_valid() {
            let sequencer = Sequencer::new(held.name().clone(), held.token(), held.holder());
            if self.count(&sequencer, think_time).await.is_err() {
                *self.resource.lock().await = None;
            }
        } else {
            tokio::time::sleep(think_time).await;
        }
    }
}

impl Reporter {
    /// Reads the counters, pauses, and writes the next values. It does not check the lease again, because no program
    /// can check it atomically with a write.
    async fn count(&self, sequencer: &Sequencer, think_time: Duration) -> std::io::Result<()> {
        let mut resource = self.resource.lock().await;
        let client = match &mut *resource {
            Some(client) => client,
            none => none.insert(ResourceClient::connect(self.config.resource, self.config.number).await?),
        };
        let numbers = client.read(sequencer).await?;
        tokio::time::sleep(think_time).await;
        client.write_next(sequencer, numbers).await
    }
}
