//! [`Servers`]: keeps one connection to one of the URL's servers.
//!
//! Any server forwards requests to the bucket's leader. One that is cut off from the others still accepts clients, so a
//! new connection always starts with the next server.
//!
//! Calls wait for one attempt to connect at a time. Each silent address of a host name costs one `connect_timeout`, and so does
//! a proxy that accepts connections but never answers them. A holder then survives only a shorter outage.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use lock_core::Result;
use lock_core::kit::{ServerFailures, SingleFlight, TimeoutHint, locked};
use tokio::time::{Instant, timeout};

use super::connection::Connection;
use super::login::Login;
use crate::config::Config;

/// How long a server has to answer before the next one is tried beside it.
const HEAD_START: Duration = Duration::from_millis(250);
/// Calls that were stuck on the previous connection must not cause a new one to be replaced at once.
const MIN_CONNECTION_AGE: Duration = Duration::from_millis(500);

pub(super) struct Servers {
    pub(super) addresses: Vec<String>,
    pub(super) timeout_hint: TimeoutHint,
    login: Arc<Login>,
    current: Mutex<Option<Current>>,
    connecting: SingleFlight<Arc<Connection>>,
}

struct Current {
    connection: Arc<Connection>,
    server: usize,
    opened: Instant,
    should_be_replaced: bool,
}

impl Servers {
    pub(super) fn new(config: &Config) -> Result<Servers> {
        Ok(Servers {
            addresses: config.servers.clone(),
            timeout_hint: TimeoutHint::register(),
            login: Arc::new(Login::new(config)?),
            current: Mutex::default(),
            connecting: SingleFlight::default(),
        })
    }

    /// The same login, for one server.
    pub(super) fn only(&self, address: &str) -> Servers {
        Servers {
            addresses: vec![address.to_owned()],
            timeout_hint: TimeoutHint::default(),
            login: self.login.clone(),
            current: Mutex::default(),
            connecting: SingleFlight::default(),
        }
    }

    /// Makes the next call try a new connection. The old one stays in use until that has opened.
    pub(super) fn reset(&self) {
        if let Some(current) = &mut *locked(&self.current)
            && current.opened.elapsed() >= MIN_CONNECTION_AGE
        {
            current.should_be_replaced = true;
        }
    }

    pub(super) async fn connection(self: &Arc<Self>) -> Result<Arc<Connection>> {
        let mut old = None;
        if let Some(current) = &mut *locked(&self.current)
            && current.connection.is_open()
        {
            if !current.should_be_replaced {
                return Ok(current.connection.clone());
            }
            current.should_be_replaced = false;
            old = Some(current.connection.clone());
        }
        match self.connecting.run(|| self.clone().connect()).await {
            Ok(connection) => Ok(connection),
            Err(error) => old.ok_or(error),
        }
    }

    async fn connect(self: Arc<Self>) -> Result<Arc<Connection>> {
        let first = locked(&self.current).as_ref().map_or(0, |current| current.server + 1);
        let count = self.addresses.len();
        let mut untried = first..first + count;
        let mut attempts = FuturesUnordered::new();
        let mut failures = ServerFailures::default();
        loop {
            if let Some(position) = untried.next() {
                attempts.push(self.connect_to(position % count));
            }
            let Ok(ended) = timeout(HEAD_START, attempts.next()).await else { continue };
            match ended {
                Some(Ok(current)) => {
                    let connection = current.connection.clone();
                    *locked(&self.current) = Some(current);
                    return Ok(connection);
                }
                Some(Err(error)) => failures.add(error),
                None => return Err(failures.into_error().expect("BUG: a URL has at least one server")),
            }
        }
    }

    async fn connect_to(&self, server: usize) -> Result<Current> {
        let connection = self.login.connect(&self.addresses[server]).await?;
        connection.check_version()?;
        self.timeout_hint.set("check the network, and the NATS servers that hold the bucket's replicas");
        Ok(Current { connection: Arc::new(connection), server, opened: Instant::now(), should_be_replaced: false })
    }
}
