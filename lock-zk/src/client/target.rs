//! [`Target`]: one attempt to open a session, with control over the client's first server and over its tasks.

use std::cell::RefCell;
use std::future::poll_fn;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use lock_core::kit::erased::join_all;
use lock_core::random;
use spawns_core::{Spawn, Task};
use zookeeper_client::{Client as ZkClient, Connector, Error as ZkError};

/// The servers and settings of one session.
pub(super) struct Target {
    pub(super) connector: Connector,
    pub(super) connect_string: String,
    #[cfg(feature = "tls-aws-lc-rs")]
    pub(super) is_secure: bool,
}

/// A new session, whose tasks have not started. If it is dropped, it expires at the server.
pub(super) struct Unstarted {
    pub(super) client: ZkClient,
    pub(super) tasks: Tasks,
}

/// Collects the client's tasks instead of running them.
#[derive(Default)]
pub(super) struct Tasks(RefCell<Vec<Task>>);

impl Spawn for Tasks {
    fn spawn(&self, task: Task) {
        self.0.borrow_mut().push(task);
    }
}

impl Tasks {
    /// Runs until the session has ended.
    pub(super) async fn run(self) {
        let mut futures = Vec::new();
        for task in self.0.into_inner() {
            futures.push(Box::into_pin(task.future));
        }
        join_all(futures).await;
    }
}

impl Unstarted {
    /// Runs the session on the current runtime, and leaves reconnecting to the client.
    pub(super) fn start(self) -> ZkClient {
        tokio::spawn(self.tasks.run().boxed());
        self.client
    }
}

impl Target {
    pub(super) fn servers(&self) -> Vec<&str> {
        self.connect_string.split(',').collect()
    }

    /// Opens a session that only ever connects to this server.
    pub(super) async fn open_only_at(&self, server: &str) -> Result<Unstarted, ZkError> {
        self.attempt(self.connector.clone(), server, None).await
    }

    /// Opens a session that can move to any server. The client tries `first`, and then each of the others once.
    pub(super) async fn open_from(&self, first: &str, is_detached: bool) -> Result<Unstarted, ZkError> {
        let mut connector = self.connector.clone();
        if is_detached {
            connector = connector.with_detached();
        }
        let seed = seed_that_starts_at(first, &self.servers());
        self.attempt(connector, &self.connect_string, seed).await
    }

    fn attempt<'a>(
        &'a self,
        connector: Connector,
        servers: &'a str,
        mut seed: Option<u64>,
    ) -> BoxFuture<'a, Result<Unstarted, ZkError>> {
        Box::pin(async move {
            let mut connecting = Box::pin(async {
                #[cfg(feature = "tls-aws-lc-rs")]
                if self.is_secure {
                    return connector.secure_connect(servers).await;
                }
                connector.connect(servers).await
            });
            let mut tasks = Tasks::default();
            let collector = &mut tasks;
            let collecting = poll_fn(move |context| {
                // The client shuffles the servers when it is first polled. The seed is itself random, so it can stay.
                if let Some(seed) = seed.take() {
                    fastrand::seed(seed);
                }
                let _scope = spawns_core::enter(&*collector);
                connecting.as_mut().poll(context)
            });
            let client = collecting.await?;
            Ok(Unstarted { client, tasks })
        })
    }
}

/// Returns a seed with which the client's shuffle puts `first` first, or `None` if that is not among the servers.
///
/// The client has no setting for the order, and a shorter list would keep the session from moving to the other servers.
/// Only speed depends on this: a client that shuffles differently starts at a random server.
fn seed_that_starts_at(first: &str, servers: &[&str]) -> Option<u64> {
    if !servers.contains(&first) {
        return None;
    }
    loop {
        let seed = random::bits128() as u64;
        let mut order = servers.to_vec();
        fastrand::Rng::with_seed(seed).shuffle(&mut order);
        if order[0] == first {
            return Some(seed);
        }
    }
}
