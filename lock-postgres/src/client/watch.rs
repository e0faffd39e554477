//! [`Wakeups`]: notifications of releases, for the waiters of this process.
//!
//! A store without waiters stops listening after a few notifications, because each one wakes every listening backend of
//! the database. Its next wait listens again, and can take a round trip or two more. A holder listens for 3 s after its
//! wait, so that the release of a short hold does not wait behind `unlisten`. A release just at that moment still can.
//!
//! Pgpool-II 4.3 deadlocks if it reads a notification after a statement's `Bind` and before its `Sync`: it waits for a
//! reply to messages that it has not finished forwarding. Simple messages are not affected, so the manual asks for
//! `pooler=true`. Sending them on every listening connection would make all direct users plan each statement again. A
//! borrowed pool is not affected, because its listener prepares nothing.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::runtime::background;
use lock_core::{Effect, Error, ErrorExt as _, Result};
use lock_sql::{BoxFuture, spawn_on};
use sqlx::postgres::{PgListener, PgPoolOptions};
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};

use crate::client::Client;
use crate::client::connect::check_server;
use crate::client::connection::{ConnectionKind, SEARCH_PATH, set_local};
use crate::client::execution::take_primary;
use crate::client::failover::PrimaryCheck;
use crate::client::pool::Pool;
use crate::client::socket::{SharedListener, Socket};
use crate::client::sqlx_calls;
use crate::client::subscribers::{Subscribers, Subscription, Topic};
use crate::client::tls::Endpoint;
use crate::error;
use crate::layout::statement::{Statement, Value};

/// The one connection on which this process receives notifications of releases, and its subscribers.
///
/// It is opened for the first waiter, and again after it broke. It then replaces a connection of the store's pool, so
/// that waiting takes no further connection. Beside a borrowed pool, it closes when nobody has waited for a while.
///
/// Each notification wakes every listening backend of the database. So a store without subscribers soon stops
/// listening, and starts again with its next wait.
pub(crate) struct Wakeups {
    client: Arc<Client>,
    subscribers: Arc<Subscribers>,
    requests: Arc<Requests>,
    listener: Mutex<Option<Listener>>,
}

/// The task that listens.
struct Listener {
    state: watch::Receiver<ListenerState>,
    task: AbortHandle,
}

impl Listener {
    fn needs_restart(&self) -> bool {
        match &*self.state.borrow() {
            ListenerState::Connecting | ListenerState::Listening | ListenerState::Paused => self.task.is_finished(),
            ListenerState::Ended => true,
            ListenerState::Failed(_, at) => at.elapsed() >= REOPEN_INTERVAL,
        }
    }
}

/// Requests to the task that listens. A stale one loses no notification: it never pauses while there is a subscriber.
#[derive(Default)]
struct Requests {
    pause: Notify,
    resume: Notify,
    /// The number of notifications that have found no subscriber since the last wait began.
    unwanted: AtomicU64,
    /// When a notification last found a subscriber.
    last_wanted: Mutex<Option<Instant>>,
}

impl Requests {
    fn note_wanted(&self) {
        *locked(&self.last_wanted) = Some(Instant::now());
    }

    /// Counts a notification that found no subscriber, and requests a pause at the limit.
    fn count_unwanted(&self, may_hold_lease: bool) {
        let has_just_waited = locked(&self.last_wanted).is_some_and(|at| at.elapsed() < SHORT_HOLD);
        if may_hold_lease && has_just_waited {
            return;
        }
        let count = self.unwanted.fetch_add(1, Ordering::Relaxed) + 1;
        if count >= MAX_UNWANTED_NOTIFICATIONS {
            self.pause.notify_one();
        }
    }
}

/// Discards a request that is pending.
fn discard(request: &Notify) {
    pin!(request.notified()).enable();
}

#[derive(Debug)]
enum ListenerState {
    Connecting,
    Listening,
    /// The connection is open, but does not listen.
    Paused,
    /// The connection broke or was closed.
    Ended,
    /// The connection could not be opened at that time.
    Failed(Error, Instant),
}

/// How often a silent connection is checked while there are waiters. A dead connection looks the same as an idle one.
const LIVENESS_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// How long waiters poll after a listening connection was refused, before the next attempt.
const REOPEN_INTERVAL: Duration = Duration::from_secs(15);

/// A store without subscribers stops listening after this many notifications. A pause costs two statements and can
/// delay the next wait by a round trip or two, so a process that waits often should not pause between its waits.
const MAX_UNWANTED_NOTIFICATIONS: u64 = 16;

/// A holder keeps listening for this long after its wait. On a busy table, the release of a short hold would otherwise
/// wait behind `unlisten`, which adds a round trip to each handover. Beside a longer hold, that round trip is negligible.
const SHORT_HOLD: Duration = Duration::from_secs(3);

impl Wakeups {
    pub(crate) fn new(client: &Arc<Client>) -> Wakeups {
        Wakeups {
            client: client.clone(),
            subscribers: Arc::default(),
            requests: Arc::default(),
            listener: Mutex::default(),
        }
    }

    /// Subscribes to a topic; no notification is missed from now on.
    pub(crate) fn subscribe(&self, topic: Topic) -> Subscription {
        self.subscribers.subscribe(topic)
    }

    /// Returns true if the connection listens now.
    pub(crate) fn is_listening(&self) -> bool {
        let listener = locked(&self.listener);
        listener.as_ref().is_some_and(|listener| matches!(*listener.state.borrow(), ListenerState::Listening))
    }

    /// Stops listening until the next call of [`ensure_listening`](Wakeups::ensure_listening), unless there is a
    /// subscriber.
    pub(crate) fn pause(&self) {
        self.requests.pause.notify_one();
    }

    /// Waits until the connection listens. When it ends later, all subscribers are notified.
    ///
    /// # Cancel safety
    ///
    /// The connection attempt continues for other waiters.
    pub(crate) fn ensure_listening(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.requests.unwanted.store(0, Ordering::Relaxed);
            let mut state = self.state()?;
            loop {
                match &*state.borrow_and_update() {
                    ListenerState::Connecting => {}
                    ListenerState::Paused => self.requests.resume.notify_one(),
                    // If it ended just now, this subscription was notified.
                    ListenerState::Listening | ListenerState::Ended => return Ok(()),
                    ListenerState::Failed(error, _) => return Err(error.clone()),
                }
                state.changed().await.map_err(|_| error::runtime_ended())?;
            }
        })
    }

    /// Returns the listener task's state, and starts the task if necessary.
    fn state(&self) -> Result<watch::Receiver<ListenerState>> {
        let mut listener = locked(&self.listener);
        if let Some(listener) = &*listener
            && !listener.needs_restart()
        {
            return Ok(listener.state.clone());
        }
        let (sender, state) = watch::channel(ListenerState::Connecting);
        let task = listen(self.client.clone(), self.subscribers.clone(), self.requests.clone(), sender);
        let task = spawn_on(&background()?, Box::pin(task)).abort_handle();
        *listener = Some(Listener { state: state.clone(), task });
        Ok(state)
    }
}

/// Listens for releases and notifies subscribers, until the connection ends.
async fn listen(
    client: Arc<Client>,
    subscribers: Arc<Subscribers>,
    requests: Arc<Requests>,
    state: watch::Sender<ListenerState>,
) {
    let channel = client.config().table.channel();
    let limit = client.config().connect_timeout * 2;
    let late = || Error::no_answer(format_args!("{}: {ACTION}", client.config().location()), limit, Effect::None);
    let opening = open_listener(&client, &channel, &subscribers, &requests);
    match timeout(limit, opening).await.unwrap_or_else(|_| Err(late())) {
        Ok((listener, mut check)) => {
            // Listening again changes nothing, and keeps the connection recognisable in `pg_stat_activity`.
            check.sql = format!("listen {channel}; {}; {}", set_local(SEARCH_PATH), check.sql).into();
            state.send_replace(ListenerState::Listening);
            tokio::select! {
                () = forward(&client, &listener, check, &subscribers) => {}
                () = pause_and_resume(&client, &listener, &subscribers, &requests, &state) => {}
            }
            listener.close();
            // The order matters: later subscribers start a new listener, and earlier ones are notified.
            state.send_replace(ListenerState::Ended);
            subscribers.notify_all();
        }
        Err(error) => drop(state.send_replace(ListenerState::Failed(error, Instant::now()))),
    }
}

/// Passes notifications on to the subscribers, while the server is the primary.
async fn forward(client: &Client, listener: &SharedListener, mut check: PrimaryCheck, subscribers: &Subscribers) {
    let mut last_needed = Instant::now();
    while check.is_current() {
        match timeout(LIVENESS_CHECK_INTERVAL, listener.receive()).await {
            Ok(true) => {}
            Ok(false) => return,
            Err(_) if !subscribers.is_empty() => {
                if !is_still_primary(client, listener, &mut check).await {
                    return;
                }
                last_needed = Instant::now();
            }
            Err(_) if client.is_borrowed() && last_needed.elapsed() > Pool::IDLE_TIMEOUT => return,
            Err(_) => {}
        }
    }
}

/// Returns true if the listening connection answers, and its server is the primary.
async fn is_still_primary(client: &Client, listener: &SharedListener, check: &mut PrimaryCheck) -> bool {
    let asking = listener.send(check.sql.clone(), None);
    let Ok(Ok(mut rows)) = timeout(client.config().response_timeout, asking).await else { return false };
    let Some(row) = rows.pop() else { return false };
    matches!(check.update(&row), Ok(true))
}

/// Stops and resumes listening on request. Returns if the connection fails.
async fn pause_and_resume(
    client: &Client,
    listener: &SharedListener,
    subscribers: &Subscribers,
    requests: &Requests,
    state: &watch::Sender<ListenerState>,
) {
    let config = client.config();
    let channel = config.table.channel();
    let run = |verb: &str| timeout(config.response_timeout, listener.send(format!("{verb} {channel}").into(), None));
    loop {
        requests.pause.notified().await;
        // Two tasks that start waiting together both ask to resume, and the second request would end this pause at once.
        // It is discarded before the state changes, because a task that sees this pause must still be able to end it.
        discard(&requests.resume);
        // The order matters: a later subscriber sees the pause, and an earlier one prevents it.
        state.send_replace(ListenerState::Paused);
        if subscribers.is_empty() {
            let Ok(Ok(_)) = run("unlisten").await else { return };
            requests.resume.notified().await;
            let Ok(Ok(_)) = run("listen").await else { return };
            // Notifications that were on their way have asked for the pause again, which would interrupt this wait.
            discard(&requests.pause);
        }
        state.send_replace(ListenerState::Listening);
    }
}

const ACTION: &str = "listening for releases";

/// Opens a listening connection to the primary. The connection that it replaces stays open until it works.
async fn open_listener(
    client: &Arc<Client>,
    channel: &str,
    subscribers: &Arc<Subscribers>,
    requests: &Arc<Requests>,
) -> Result<(Arc<SharedListener>, PrimaryCheck)> {
    let config = client.config();
    let connector = client.pool.connector();
    let mut pooled = client.acquire().await?;
    let model = take_primary(&mut pooled).await?;
    let endpoint = model.endpoint.clone();
    let check = model.backend.check.clone();
    let server = model.server.clone();
    let mark = model.mark.clone();
    pooled.put_back(model);
    drop(pooled);
    let attempt = |endpoint| listen_at(endpoint, &server, channel, config.connect_timeout);
    let mut listener = connector.log_in(&server, &endpoint, attempt).await?;
    // A proxy may accept `listen` and forward nothing, so only a received notification proves that it works.
    client.run(&Statement::new(ACTION, "select pg_notify($1, '')"), &[Value::text(channel)]).await?;
    if !matches!(sqlx_calls::try_recv(&mut listener).await, Ok(Some(_))) {
        return Err(Error::no_answer(format_args!("{server}: {ACTION}"), config.connect_timeout, Effect::None));
    }
    let subscribers = subscribers.clone();
    let requests = requests.clone();
    // Weak, because the client's pool will own this connection.
    let owner = Arc::downgrade(client);
    let deliver = move |payload: &str| {
        if subscribers.is_empty() {
            requests.count_unwanted(owner.upgrade().is_some_and(|client| client.usage.has_users()));
        } else {
            requests.note_wanted();
        }
        subscribers.notify(payload);
    };
    let listener = Arc::new(SharedListener::new(listener, deliver));
    if !client.is_borrowed() {
        let socket = Socket::Listening(listener.clone());
        let checked = check_server(config, socket, endpoint, &server, ConnectionKind::Direct, &mark).await;
        let mut connection = checked.map_err(lock_sql::reconnect_error)?;
        connection.register(&check.primary, check.primary.host()).await?;
        client.acquire().await?.put_back(connection);
    }
    Ok((listener, check))
}

fn listen_at<'a>(
    endpoint: Endpoint,
    server: &'a str,
    channel: &'a str,
    limit: Duration,
) -> BoxFuture<'a, Result<PgListener>> {
    Box::pin(async move {
        let failure = |failed| error::classify_connect(server, &failed);
        // sqlx can only listen on a pooled connection.
        let pool = PgPoolOptions::new().max_connections(1).max_lifetime(None).idle_timeout(None);
        let pool = pool.test_before_acquire(false).acquire_timeout(limit);
        let pool = endpoint.open(|options| sqlx_calls::open_pool(pool, options)).await.map_err(failure)?;
        sqlx_calls::listen(&pool, channel).await.map_err(failure)
    })
}

impl Drop for Wakeups {
    fn drop(&mut self) {
        if let Some(listener) = &*locked(&self.listener) {
            listener.task.abort();
        }
    }
}

impl std::fmt::Debug for Wakeups {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Wakeups").field("names", &self.subscribers.topic_count()).finish_non_exhaustive()
    }
}
