//! [`Field`]: a running store and the workers that connect to it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::contender::{Contender, Reason};
use crate::cpu::ServerCpu;
use crate::delay::DelayProxy;
use crate::deployment::{Deployment, Endpoint};
use crate::options::Options;
use crate::store::{BASELINE, Client, LEASEHOLD, Program, Store};
use crate::turns::Schedule;

pub(crate) const ROUND_TRIP: Duration = Duration::from_millis(1);

pub(crate) struct Field {
    pub(crate) store: &'static Store,
    pub(crate) clients: Vec<Client>,
    pub(crate) schedule: Schedule,
    pub(crate) versions: BTreeMap<&'static str, String>,
    /// One worker per client that is kept between workloads, so that a JVM has to warm up only once.
    warm: BTreeMap<&'static str, Contender>,
    baseline: Option<PathBuf>,
    /// The server's address, through the delay proxy if the store has a server.
    pub(crate) endpoint: Endpoint,
    /// The delay that the proxy was measured to add.
    pub(crate) round_trip: Option<Duration>,
    proxy: Option<DelayProxy>,
    pub(crate) cpu: ServerCpu,
    pub(crate) deployment: Deployment,
}

impl Field {
    pub(crate) fn new(store: &'static Store, options: &Options, schedule: Schedule) -> Field {
        let takes_part = |client: &Client| {
            if options.is_alone {
                client.name == LEASEHOLD.name
            } else {
                options.peers || client.program == Program::This
            }
        };
        let clients = store.clients.iter().copied().filter(takes_part);
        let deployment = (store.start)();
        Field {
            store,
            clients: clients.chain(options.baseline.as_ref().map(|_| BASELINE)).collect(),
            schedule,
            versions: BTreeMap::new(),
            warm: BTreeMap::new(),
            baseline: options.baseline.clone(),
            endpoint: deployment.endpoint.clone(),
            round_trip: None,
            proxy: None,
            cpu: ServerCpu::of_children(),
            deployment,
        }
    }

    /// Puts a delay proxy in front of the server, for the workers that start from now on.
    pub(crate) fn delay(&mut self, round_trip: Duration) -> std::io::Result<()> {
        let Some(port) = self.deployment.port else { return Ok(()) };
        let proxy = DelayProxy::start(port, round_trip)?;
        self.endpoint = self.deployment.endpoint.clone();
        for text in [&mut self.endpoint.url, &mut self.endpoint.address] {
            *text = text.replace(&format!(":{port}"), &format!(":{}", proxy.port));
        }
        self.round_trip = Some(proxy.measured);
        self.proxy = Some(proxy);
        Ok(())
    }

    /// Runs a step that is not measured.
    pub(crate) fn without_delay<T>(&self, step: impl FnOnce() -> T) -> T {
        match &self.proxy {
            Some(proxy) => proxy.without_delay(step),
            None => step(),
        }
    }

    /// The round trips in sequence so far, if there is a proxy.
    pub(crate) fn round_trips(&self) -> Option<u64> {
        self.proxy.as_ref().map(DelayProxy::round_trips)
    }

    /// The executable that has the client's worker.
    pub(crate) fn program_of(&self, client: Client) -> Result<PathBuf, Reason> {
        Ok(match client.program {
            Program::This => std::env::current_exe().map_err(|error| error.to_string())?,
            Program::Baseline => self.baseline.clone().ok_or("no baseline is given")?,
            Program::Peer | Program::Jvm => Path::new(env!("CARGO_MANIFEST_DIR")).join("peers/start"),
        })
    }

    /// The TTL of cycles and fleets. A trial must also work on a busy machine.
    pub(crate) fn ttl(&self) -> Duration {
        if self.schedule.is_trial { Duration::from_secs(30) } else { self.deployment.ttl }
    }

    /// Starts `count` workers concurrently, and waits until they are connected to `endpoint`.
    pub(crate) fn start_many(
        &mut self,
        client: Client,
        count: usize,
        endpoint: &Endpoint,
        ttl: Duration,
    ) -> Result<Vec<Contender>, Reason> {
        let mut command = Command::new(self.program_of(client)?);
        match client.program {
            Program::Peer | Program::Jvm => command.args([client.name, &endpoint.address]),
            Program::This if client.name != LEASEHOLD.name => command.args(["worker", client.name, &endpoint.address]),
            Program::This | Program::Baseline => command.args(["worker", LEASEHOLD.name, &endpoint.url]),
        };
        command.arg(ttl.as_secs().to_string());
        let mut contenders = (0..count).map(|_| Contender::spawn(&mut command)).collect::<Result<Vec<_>, _>>()?;
        for contender in &mut contenders {
            self.versions.insert(client.name, contender.ready()?);
        }
        Ok(contenders)
    }

    /// Starts a worker that connects directly.
    pub(crate) fn start(&mut self, client: Client, ttl: Duration) -> Result<Contender, Reason> {
        Ok(self.start_many(client, 1, &self.deployment.endpoint.clone(), ttl)?.remove(0))
    }

    /// Takes the client's warm worker, or starts one. Also returns the least time to warm it up for a new workload.
    pub(crate) fn take(&mut self, client: Client) -> Result<(Contender, Duration), Reason> {
        let warm = self.warm.remove(client.name);
        let warm_up = match (client.program, &warm) {
            (Program::Jvm, None) => Duration::from_secs(20),
            (Program::Jvm, Some(_)) => Duration::from_secs(2),
            _ => Duration::ZERO,
        };
        let start = || Ok(self.start_many(client, 1, &self.endpoint.clone(), self.ttl())?.remove(0));
        warm.map_or_else(start, Ok).map(|contender| (contender, warm_up))
    }

    /// Keeps a worker for the next [`take`](Field::take).
    pub(crate) fn keep(&mut self, client: Client, contender: Contender) {
        self.warm.insert(client.name, contender);
    }
}
