//! Reaches a working server quickly, which the client alone does not.
//!
//! The client doubles its pause after each failed round of attempts, without a limit, so an outage can count twice. Its
//! task is therefore suspended while no server accepts sessions, and it makes no attempt that would lengthen the pause.
//! The client still does the reconnecting, so the order of requests, the watches and its check for older data are kept.
//!
//! It also tries the servers in random order, and gives a silent one the whole response timeout. A slow attempt to open
//! a session is therefore joined by others.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use spawns_core::{Spawn, Task};
use tokio::time::{sleep, timeout};
use zookeeper_client::{Client as ZkClient, Connector, Error as ZkError, SessionState, StateWatcher};

/// The time between two probes, and between the starts of extra attempts.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(250);
/// Limits the connections of extra attempts to four.
const EXTRA_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the client tries to reconnect before the servers are probed. Its pauses are still short then.
const UNAIDED_TIME: Duration = Duration::from_secs(1);

/// The servers and settings of one session.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) connector: Connector,
    pub(super) connect_string: String,
    #[cfg(feature = "tls-aws-lc-rs")]
    pub(super) is_secure: bool,
}

/// A new session, whose tasks have not started.
struct Unstarted {
    client: ZkClient,
    tasks: Vec<Task>,
}

/// Collects tasks instead of running them.
#[derive(Default)]
struct TaskCollector(RefCell<Vec<Task>>);

impl Spawn for TaskCollector {
    fn spawn(&self, task: Task) {
        self.0.borrow_mut().push(task);
    }
}

impl Target {
    /// Opens a session, which runs on the current runtime.
    pub(super) async fn open(self, is_detached: bool) -> Result<ZkClient, ZkError> {
        let Unstarted { client, tasks } = self.connect(is_detached).await?;
        tokio::spawn(self.run_session(tasks, client.state_watcher(), client.session_timeout()));
        Ok(client)
    }

    /// Returns the first session that opens, or the failure of the first attempt, which tries every server. The
    /// session of an abandoned attempt has no nodes, and expires.
    async fn connect(&self, is_detached: bool) -> Result<Unstarted, ZkError> {
        let has_several_servers = self.connect_string.contains(',');
        let mut first = Box::pin(self.attempt(is_detached));
        let mut extras = FuturesUnordered::new();
        let mut next_start = pin!(sleep(ATTEMPT_INTERVAL));
        loop {
            tokio::select! {
                biased;
                outcome = &mut first => return outcome,
                Some(outcome) = extras.next() => {
                    if let Ok(Ok(session)) = outcome {
                        return Ok(session);
                    }
                }
                () = &mut next_start, if has_several_servers => {
                    extras.push(timeout(EXTRA_ATTEMPT_TIMEOUT, self.attempt(is_detached)));
                    next_start.set(sleep(ATTEMPT_INTERVAL));
                }
            }
        }
    }

    async fn attempt(&self, is_detached: bool) -> Result<Unstarted, ZkError> {
        let connector = self.connector.clone();
        let connector = if is_detached { connector.with_detached() } else { connector };
        let mut connecting = pin!(async {
            #[cfg(feature = "tls-aws-lc-rs")]
            if self.is_secure {
                return connector.secure_connect(&self.connect_string).await;
            }
            connector.connect(&self.connect_string).await
        });
        let mut tasks = Vec::new();
        let collecting = poll_fn(|context| {
            let collector = TaskCollector::default();
            let _scope = spawns_core::enter(&collector);
            let polled = connecting.as_mut().poll(context);
            tasks.extend(collector.0.take());
            polled
        });
        let client = collecting.await?;
        Ok(Unstarted { client, tasks })
    }

    /// Runs the tasks of a session until it ends, except during outages.
    async fn run_session(self, tasks: Vec<Task>, mut states: StateWatcher, ttl: Duration) {
        let mut running = pin!(run(tasks));
        loop {
            tokio::select! {
                biased;
                () = &mut running => return,
                () = self.until_outage(&mut states) => {}
            }
            if timeout(ttl, self.until_serving()).await.is_err() {
                // The leases have ended. The client has to run, so that it can expire the session and fail its calls.
                tokio::select! {
                    () = &mut running => return,
                    _ = states.changed() => {}
                }
            }
        }
    }

    /// Completes when the session is disconnected, and no server accepts a new one either.
    async fn until_outage(&self, states: &mut StateWatcher) {
        loop {
            let is_disconnected = states.state() == SessionState::Disconnected;
            let probe = async {
                sleep(UNAIDED_TIME).await;
                self.is_serving().await
            };
            tokio::select! {
                biased;
                _ = states.changed() => {}
                is_serving = probe, if is_disconnected => {
                    if !is_serving {
                        return;
                    }
                }
            }
        }
    }

    async fn until_serving(&self) {
        loop {
            let next_start = sleep(ATTEMPT_INTERVAL);
            if self.is_serving().await {
                return;
            }
            next_start.await;
        }
    }

    /// Returns true if a server opens a temporary session, or refuses its login.
    async fn is_serving(&self) -> bool {
        let is_detached = false;
        match self.connect(is_detached).await {
            Ok(Unstarted { client, tasks }) => {
                // Closed first, because the server may have room for only one connection.
                drop(client);
                _ = timeout(ATTEMPT_INTERVAL, run(tasks)).await;
                true
            }
            Err(failure) => failure == ZkError::AuthFailed,
        }
    }
}

async fn run(tasks: Vec<Task>) {
    let mut futures = Vec::new();
    for task in tasks {
        futures.push(Box::into_pin(task.future));
    }
    join_all(futures).await;
}
