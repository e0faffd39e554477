//! [`ServerFinder`]: reaches a working server quickly, which the client alone does not.
//!
//! The client gives a silent server the whole response timeout. A new session therefore starts at the server that
//! answered last. If that is slow, the servers are probed, and a second attempt starts at one that answers.
//!
//! The client also doubles its pause after each failed round of reconnecting, without a limit, so an outage can count
//! twice. Its task is therefore suspended while probes fail. The client still does the reconnecting, so the order of
//! requests, the watches and its check for older data are kept.
//!
//! A probe is a temporary session with one server. That is a quorum write, so the sessions of a store share their probes.
//!
//! A process that gets no answer makes about one attempt a second. An abandoned attempt still costs the server its
//! work, so enough processes can keep an ensemble overloaded. Longer pauses would help little, because each attempt is
//! abandoned after the response timeout, and they would delay the way past a dead server.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use lock_core::kit::{Backoff, locked};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use zookeeper_client::{Client as ZkClient, Error as ZkError, SessionState, StateWatcher};

use super::rotation::{Rotation, opening_pauses};
use super::target::{Target, Tasks, Unstarted};

/// How long the client tries to reconnect before the servers are probed. Its pauses are still short then.
const UNAIDED_TIME: Duration = Duration::from_secs(1);
const FIRST_PROBE_PAUSE: Duration = Duration::from_millis(250);
/// The time in which the probes ask every server once. With jitter it stays below a second, because leases wait for them.
const PROBE_ROUND: Duration = Duration::from_millis(600);
/// The longest wait for the session of a probe to close.
const MAX_PROBE_CLOSE_WAIT: Duration = Duration::from_millis(250);

/// Opens the sessions of one store, and helps them to reconnect.
pub(super) struct ServerFinder {
    connect_timeout: Duration,
    last_answer: Mutex<Option<Answer>>,
    /// Held by the one caller that probes for all.
    probing: tokio::sync::Mutex<()>,
    probe_failed: Notify,
}

#[derive(Clone)]
struct Answer {
    server: String,
    at: Instant,
}

impl ServerFinder {
    pub(super) fn new(connect_timeout: Duration) -> ServerFinder {
        ServerFinder {
            connect_timeout,
            last_answer: Mutex::default(),
            probing: tokio::sync::Mutex::default(),
            probe_failed: Notify::new(),
        }
    }

    /// Opens a session that stays with the first server that answers, and returns that server too.
    pub(super) async fn open_pinned(&self, target: &Target) -> Result<(ZkClient, String), ZkError> {
        let servers = self.ordered(target);
        let count = servers.len();
        let mut rotation = Rotation::new(servers, opening_pauses(count, self.connect_timeout));
        let mut failures = 0;
        loop {
            let (server, outcome) = rotation.next(|server| target.open_only_at(server)).await;
            let failure = match outcome {
                Ok(session) => {
                    self.note_answer(server);
                    return Ok((session.start(), server.to_owned()));
                }
                Err(failure @ (ZkError::NoHosts | ZkError::Timeout)) => failure,
                Err(refusal) => return Err(refusal),
            };
            failures += 1;
            if failures < count {
                rotation.skip_pause();
            } else if !rotation.has_unanswered() {
                return Err(failure);
            }
        }
    }

    /// Opens a session that can move between the servers. It runs on the current runtime.
    pub(super) async fn open(self: &Arc<Self>, target: Target, is_detached: bool) -> Result<ZkClient, ZkError> {
        let servers = self.ordered(&target);
        let Unstarted { client, tasks } = tokio::select! {
            biased;
            // This attempt tries every server, so its failure is final.
            outcome = target.open_from(servers[0], is_detached) => outcome?,
            session = self.open_elsewhere(&target, is_detached), if servers.len() > 1 => session,
        };
        tokio::spawn(self.clone().run_session(target, tasks, client.state_watcher(), client.session_timeout()).boxed());
        Ok(client)
    }

    /// After a pause, opens a session at a server that has just answered a probe.
    async fn open_elsewhere(&self, target: &Target, is_detached: bool) -> Unstarted {
        let mut pauses = opening_pauses(target.servers().len(), self.connect_timeout);
        loop {
            sleep(pauses.next_jittered()).await;
            let server = self.find_serving(target, pauses.clone()).await;
            if let Ok(session) = target.open_from(&server, is_detached).await {
                return session;
            }
        }
    }

    /// Runs the tasks of a session until it ends, except during outages.
    async fn run_session(self: Arc<Self>, target: Target, tasks: Tasks, mut states: StateWatcher, ttl: Duration) {
        let mut running = pin!(tasks.run());
        loop {
            // Connected, or reconnecting unaided.
            let is_disconnected = states.state() == SessionState::Disconnected;
            tokio::select! {
                biased;
                () = &mut running => return,
                _ = states.changed() => continue,
                () = sleep(UNAIDED_TIME), if is_disconnected => {}
            }

            // Probing. The client still runs, because its server may only be slow.
            // A single address may be a proxy for several servers, so it is asked twice per round.
            let max_pause = PROBE_ROUND.div_f64(target.servers().len().max(2) as f64);
            let mut finding = self.find_serving(&target, Backoff::new(FIRST_PROBE_PAUSE, max_pause));
            tokio::select! {
                biased;
                () = &mut running => return,
                _ = states.changed() => continue,
                () = self.probe_failed.notified() => {}
                _ = &mut finding => continue,
            }

            // Suspended.
            if timeout(ttl, finding).await.is_ok() {
                continue;
            }

            // The leases have ended. The client has to run, so that it can expire the session and fail its calls.
            tokio::select! {
                () = &mut running => return,
                _ = states.changed() => {}
            }
        }
    }

    /// Waits until a server answers a probe, which may be another caller's, and returns that server.
    fn find_serving<'a>(&'a self, target: &'a Target, pauses: Backoff) -> BoxFuture<'a, String> {
        Box::pin(async move {
            let began = Instant::now();
            let _probing = self.probing.lock().await;
            if let Some(answer) = self.last_answer()
                && answer.at > began
            {
                return answer.server;
            }
            let mut servers = self.ordered(target);
            // The caller is probably waiting for the first, or has just lost it.
            servers.rotate_left(1);
            let mut rotation = Rotation::new(servers, pauses);
            loop {
                let (server, is_serving) = rotation.next(|server| probe(target, server)).await;
                if is_serving {
                    self.note_answer(server);
                    return server.to_owned();
                }
                self.probe_failed.notify_waiters();
            }
        })
    }

    /// Returns the server that answered last, and then the others in random order, which spreads the processes.
    fn ordered<'a>(&self, target: &'a Target) -> Vec<&'a str> {
        let mut servers = target.servers();
        fastrand::Rng::with_seed(lock_core::random::bits128() as u64).shuffle(&mut servers);
        if let Some(answer) = self.last_answer()
            && let Some(position) = servers.iter().position(|server| *server == answer.server)
        {
            servers.swap(0, position);
        }
        servers
    }

    fn last_answer(&self) -> Option<Answer> {
        locked(&self.last_answer).clone()
    }

    fn note_answer(&self, server: &str) {
        *locked(&self.last_answer) = Some(Answer { server: server.to_owned(), at: Instant::now() });
    }
}

/// Returns true if the server opens a temporary session, or refuses its login.
async fn probe(target: &Target, server: &str) -> bool {
    match target.open_only_at(server).await {
        Ok(Unstarted { client, tasks }) => {
            // Closed first, because the server may have room for only one connection.
            drop(client);
            _ = timeout(MAX_PROBE_CLOSE_WAIT, tasks.run()).await;
            true
        }
        Err(failure) => failure == ZkError::AuthFailed,
    }
}
