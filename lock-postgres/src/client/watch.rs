//! [`Wakeups`]: notifications of releases, for the waiters of this process.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::runtime::background;
use lock_core::{Effect, Error, Result};
use sqlx::postgres::{PgListener, PgPoolOptions};
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};

use crate::client::Client;
use crate::client::connect::check_server;
use crate::client::connection::{ConnectionKind, SEARCH_PATH, set_local};
use crate::client::failover::PrimaryCheck;
use crate::client::pool::{Pool, take_primary};
use crate::client::socket::{SharedListener, Socket};
use crate::client::tls::Endpoint;
use crate::error;
use crate::layout::queue::{DEPARTURE_MARK, END_MARK};
use crate::layout::statement::{Statement, Value};

/// The one connection on which this process receives notifications of releases, and its subscribers.
///
/// It is opened for the first waiter, and again after it broke. It then replaces a connection of the store's pool, so
/// that waiting takes no further connection. Beside a borrowed pool, it closes when nobody has waited for a while.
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

/// Requests to the task that listens. A stale one is harmless: it never pauses while there is a subscriber.
#[derive(Default)]
struct Requests {
    pause: Notify,
    resume: Notify,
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

/// The subscriptions by lock name.
#[derive(Default)]
struct Subscribers(Mutex<HashMap<String, WeakSender>>);

type WeakSender = std::sync::Weak<watch::Sender<Notifications>>;

/// The number of notifications for one name, and the origins of the latest. An empty origin stands for any.
#[derive(Default)]
struct Notifications {
    count: usize,
    origins: VecDeque<String>,
}

impl Notifications {
    const MAX_ORIGINS: usize = 64;

    fn add(&mut self, origin: &str) {
        self.count = self.count.wrapping_add(1);
        self.origins.truncate(Self::MAX_ORIGINS - 1);
        self.origins.push_front(origin.to_owned());
    }
}

/// A subscription to the releases of one lock.
pub(crate) struct Subscription {
    subscribers: Arc<Subscribers>,
    name: String,
    sender: Option<Arc<watch::Sender<Notifications>>>,
    notifications: watch::Receiver<Notifications>,
    /// The count when it began.
    seen: usize,
}

impl Subscribers {
    fn subscribe(self: &Arc<Self>, name: &str) -> Subscription {
        let mut senders = self.locked();
        let sender = senders.get(name).and_then(WeakSender::upgrade).unwrap_or_else(|| {
            let sender = Arc::new(watch::Sender::new(Notifications::default()));
            senders.insert(name.to_owned(), Arc::downgrade(&sender));
            sender
        });
        let notifications = sender.subscribe();
        let seen = notifications.borrow().count;
        Subscription { subscribers: self.clone(), name: name.to_owned(), sender: Some(sender), notifications, seen }
    }

    fn locked(&self) -> MutexGuard<'_, HashMap<String, WeakSender>> {
        locked(&self.0)
    }

    fn notify(&self, payload: &str) {
        let (name, origin) = payload.rsplit_once(DEPARTURE_MARK).unwrap_or((payload, ""));
        // In this order: `recv_from` subscribes to the second before it checks the first.
        for key in std::iter::once(name).chain((!origin.is_empty()).then(|| payload.trim_end_matches(END_MARK))) {
            self.notify_key(key, origin);
        }
    }

    fn notify_key(&self, key: &str, origin: &str) {
        let Some(sender) = self.locked().get(key).and_then(WeakSender::upgrade) else { return };
        sender.send_modify(|all| all.add(origin));
        // The woken subscriber may have left while this reference kept its entry.
        drop(sender);
        self.remove_if_unused(key);
    }

    fn remove_if_unused(&self, key: &str) {
        let mut senders = self.locked();
        if senders.get(key).is_some_and(|sender| sender.strong_count() == 0) {
            senders.remove(key);
        }
    }

    fn is_empty(&self) -> bool {
        self.locked().is_empty()
    }

    fn notify_all(&self) {
        let keys: Vec<_> = self.locked().keys().cloned().collect();
        keys.iter().for_each(|key| self.notify_key(key, ""));
    }
}

impl Wakeups {
    pub(crate) fn new(client: &Arc<Client>) -> Wakeups {
        Wakeups {
            client: client.clone(),
            subscribers: Arc::default(),
            requests: Arc::default(),
            listener: Mutex::default(),
        }
    }

    /// Subscribes to the releases of a lock; no notification is missed from now on.
    pub(crate) fn subscribe(&self, name: &str) -> Subscription {
        self.subscribers.subscribe(name)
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
    pub(crate) async fn ensure_listening(&self) -> Result<()> {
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
    }

    /// Returns the listener task's state, and starts the task if necessary.
    fn state(&self) -> Result<watch::Receiver<ListenerState>> {
        let mut listener = locked(&self.listener);
        if let Some(listener) = &*listener
            && match &*listener.state.borrow() {
                ListenerState::Connecting | ListenerState::Listening | ListenerState::Paused => {
                    !listener.task.is_finished()
                }
                ListenerState::Ended => false,
                ListenerState::Failed(_, at) => at.elapsed() < REOPEN_INTERVAL,
            }
        {
            return Ok(listener.state.clone());
        }
        let (sender, state) = watch::channel(ListenerState::Connecting);
        let task = listen(self.client.clone(), self.subscribers.clone(), self.requests.clone(), sender);
        let task = background()?.spawn(task).abort_handle();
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
    let (channel, limit) = (client.config().table.channel(), client.config().connect_timeout * 2);
    let late = || Error::no_answer(format_args!("{}: {ACTION}", client.config().location()), limit, Effect::None);
    match timeout(limit, open_listener(&client, &channel, &subscribers)).await.unwrap_or_else(|_| Err(late())) {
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
                let rows = timeout(client.config().response_timeout, listener.send(check.sql.clone(), None)).await;
                let row = rows.ok().and_then(|rows| rows.ok()?.pop());
                if !row.is_some_and(|row| matches!(check.update(&row), Ok(true))) {
                    return;
                }
                last_needed = Instant::now();
            }
            Err(_) if client.is_borrowed() && last_needed.elapsed() > Pool::IDLE_TIMEOUT => return,
            Err(_) => {}
        }
    }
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
        // The order matters: a later subscriber sees the pause, and an earlier one prevents it.
        state.send_replace(ListenerState::Paused);
        if subscribers.is_empty() {
            let Ok(Ok(_)) = run("unlisten").await else { return };
            requests.resume.notified().await;
            let Ok(Ok(_)) = run("listen").await else { return };
        }
        state.send_replace(ListenerState::Listening);
    }
}

const ACTION: &str = "listening for releases";

/// Opens a listening connection to the primary. The connection that it replaces stays open until it works.
async fn open_listener(
    client: &Client,
    channel: &str,
    subscribers: &Arc<Subscribers>,
) -> Result<(Arc<SharedListener>, PrimaryCheck)> {
    let (config, connector) = (client.config(), client.pool.connector());
    let mut pooled = client.pool.acquire().await?;
    let (model, _) = take_primary(&mut pooled).await?;
    let (endpoint, check) = (model.endpoint.clone(), model.backend.check.clone());
    let (server, mark) = (model.server.clone(), model.mark.clone());
    pooled.put_back(model);
    drop(pooled);
    let attempt = |endpoint| listen_at(endpoint, &server, channel, config.connect_timeout);
    let mut listener = connector.log_in(&server, &endpoint, attempt).await?;
    // A proxy may accept `listen` and forward nothing, so only a received notification proves that it works.
    client.run(&Statement::new(ACTION, "select pg_notify($1, '')"), &[Value::text(channel)]).await?;
    if !matches!(listener.try_recv().await, Ok(Some(_))) {
        return Err(Error::no_answer(format_args!("{server}: {ACTION}"), config.connect_timeout, Effect::None));
    }
    let subscribers = subscribers.clone();
    let listener = Arc::new(SharedListener::new(listener, move |payload| subscribers.notify(payload)));
    if !client.is_borrowed() {
        let socket = Socket::Listening(listener.clone());
        let mut connection = check_server(config, socket, endpoint, &server, ConnectionKind::Direct, &mark).await?;
        connection.register(&check.primary, check.primary.host()).await?;
        client.pool.acquire().await?.put_back(connection);
    }
    Ok((listener, check))
}

async fn listen_at(endpoint: Endpoint, server: &str, channel: &str, limit: Duration) -> Result<PgListener> {
    let failure = |failed| error::classify_connect(server, &failed);
    // sqlx can only listen on a pooled connection.
    let pool = PgPoolOptions::new().max_connections(1).max_lifetime(None).idle_timeout(None);
    let pool = pool.test_before_acquire(false).acquire_timeout(limit);
    let pool = endpoint.open(|options| pool.connect_with(options)).await.map_err(failure)?;
    let mut listener = PgListener::connect_with(&pool).await.map_err(failure)?;
    listener.eager_reconnect(false);
    listener.listen(channel).await.map_err(failure)?;
    Ok(listener)
}

impl Subscription {
    /// Waits for a notification.
    ///
    /// # Cancel safety
    ///
    /// No notification is lost when the future is dropped.
    pub(crate) async fn recv(&mut self) {
        // This cannot fail, because `self` keeps the sender alive.
        let _ = self.notifications.changed().await;
    }

    /// Waits for a notification that is, or may have been, from `holder`. Returns true if its lease has ended.
    pub(crate) async fn recv_from(self, holder: &str) -> bool {
        // A narrower subscription keeps the departures of others from waking the caller.
        let mut own = self.subscribers.subscribe(&format!("{}{DEPARTURE_MARK}{holder}", self.name));
        if let Some(has_ended) = self.received_from(holder) {
            return has_ended;
        }
        drop(self);
        own.recv().await;
        own.received_from(holder) == Some(true)
    }

    /// Returns true if the store has no other subscription.
    pub(crate) fn is_only_one(&self) -> bool {
        let is_shared = self.sender.as_ref().is_some_and(|sender| sender.receiver_count() > 1);
        !is_shared && self.subscribers.locked().len() == 1
    }

    /// The result of [`recv_from`](Subscription::recv_from), if that would not wait.
    pub(crate) fn received_from(&self, holder: &str) -> Option<bool> {
        let all = self.notifications.borrow();
        let new = all.count.wrapping_sub(self.seen);
        let found = all.origins.iter().take(new).find(|origin| origin.is_empty() || origin.starts_with(holder));
        found.map(|origin| origin.ends_with(END_MARK)).or((new > all.origins.len()).then_some(false))
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.sender = None;
        self.subscribers.remove_if_unused(&self.name);
    }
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
        f.debug_struct("Wakeups").field("names", &self.subscribers.locked().len()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn subscribers_are_notified_only_of_their_name() {
        let subscribers = Arc::new(Subscribers::default());
        let (mut a, mut also_a) = (subscribers.subscribe("a"), subscribers.subscribe("a"));
        let mut b = subscribers.subscribe("b");
        subscribers.notify("a");
        a.recv().await;
        also_a.recv().await;
        assert!(!b.notifications.has_changed().unwrap());
        subscribers.notify_all();
        b.recv().await;
        drop((a, also_a, b));
        assert!(subscribers.is_empty());
    }

    #[test]
    fn unsubscribing_during_notification_leaves_no_entry() {
        struct Leave(Mutex<Option<Subscription>>);
        impl std::task::Wake for Leave {
            fn wake(self: Arc<Self>) {
                locked(&self.0).take();
            }
        }
        let subscribers = Arc::new(Subscribers::default());
        let subscription = subscribers.subscribe("job");
        let mut notifications = subscription.notifications.clone();
        let waker = Arc::new(Leave(Mutex::new(Some(subscription)))).into();
        let mut changed = std::pin::pin!(notifications.changed());
        assert!(changed.as_mut().poll(&mut std::task::Context::from_waker(&waker)).is_pending());
        subscribers.notify("job");
        assert!(subscribers.is_empty());
    }

    #[tokio::test]
    async fn departure_notifies_only_the_successor() {
        let subscribers = Arc::new(Subscribers::default());
        for (origin, has_ended) in [("a", false), ("a!", true)] {
            let (early, late) = (subscribers.subscribe("\u{3}job"), subscribers.subscribe("\u{3}job"));
            let mut late = std::pin::pin!(late.recv_from("a"));
            subscribers.notify("\u{3}job\u{3}b!");
            assert!(timeout(Duration::ZERO, &mut late).await.is_err());
            subscribers.notify(&format!("{DEPARTURE_MARK}job{DEPARTURE_MARK}{origin}"));
            assert_eq!((early.recv_from("a").await, late.await), (has_ended, has_ended));
        }
        let lost = subscribers.subscribe("\u{3}job");
        subscribers.notify_all();
        assert!(!lost.recv_from("a").await, "a broken connection was reported as an ended lease");
    }
}
