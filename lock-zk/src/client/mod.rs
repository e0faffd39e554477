//! Sessions, connections and node operations. Nothing here knows about locks.

pub(crate) mod batch;
pub(crate) mod connect;
pub(crate) mod heartbeat;
pub(crate) mod nodes;
mod resolve;
pub(crate) mod server_time;
pub(crate) mod session;
#[cfg_attr(not(feature = "tls-aws-lc-rs"), path = "no_tls.rs")]
pub(crate) mod tls;

use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use lock_core::kit::{SingleFlight, locked};
use lock_core::{Clock, ErrorKind, Result, async_trait};
use tokio::sync::Semaphore;
use zookeeper_client::Client as ZkClient;

use self::connect::{Dialer, MAX_SESSION_TTL, OpenedSession, READ_SESSION_TTL};
use self::session::{Call, SessionClient, run_limited};
use crate::config::ZkConfig;
use crate::error::CallResult;

/// The shortest TTL that is requested. A busy machine cannot open a shorter session in time.
const MIN_REQUESTED_TTL: Duration = Duration::from_secs(1);
const MAX_CONCURRENT_OPENS: usize = 16;
/// The pause before a read is repeated.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// A check that each new session must pass before it is used.
#[async_trait]
pub(crate) trait SessionCheck: Send + Sync {
    async fn check(&self, client: &ZkClient) -> CallResult<()>;
}

/// Opens sessions, each with a dedicated connection, and keeps one for reads on which no lease depends.
///
/// Sessions live on the background runtime, because their leases can outlive the caller's runtime.
pub(crate) struct Client {
    dialer: Dialer,
    check: Arc<dyn SessionCheck>,
    open_permits: Arc<Semaphore>,
    reader: Mutex<Option<SessionClient>>,
    opening_reader: SingleFlight<SessionClient>,
}

impl Client {
    pub(crate) fn new(config: ZkConfig, clock: &Clock, check: Arc<dyn SessionCheck>) -> Result<Arc<Client>> {
        let (dialer, open_permits) = (Dialer::new(config, clock)?, Arc::new(Semaphore::new(MAX_CONCURRENT_OPENS)));
        let (reader, opening_reader) = Default::default();
        Ok(Arc::new(Client { dialer, check, open_permits, reader, opening_reader }))
    }

    pub(crate) fn config(&self) -> &ZkConfig {
        &self.dialer.config
    }

    /// Opens a session with the nearest TTL that the server grants. A detached one is not closed on drop, and
    /// lasts until it expires.
    pub(crate) async fn open(self: &Arc<Self>, ttl: Duration, is_detached: bool) -> Result<OpenedSession> {
        self.open_with(move |_| ttl, is_detached, |opened| ready(Ok(opened))).await
    }

    /// Opens a session and runs `then` on it, both within `connect_timeout`. `ttl` is given the number of
    /// attempts that have timed out.
    pub(crate) async fn open_with<T: Send + 'static, F: Call<T>>(
        self: &Arc<Self>,
        ttl: impl Fn(u32) -> Duration + Send + 'static,
        is_detached: bool,
        then: impl FnOnce(OpenedSession) -> F + Send + 'static,
    ) -> Result<T> {
        let this = self.clone();
        let opening = async move {
            let opened = this.dialer.open(ttl, is_detached).await?;
            this.check.check(&opened.client).await?;
            then(opened).await
        };
        self.run_opening(self.config().connect_timeout, opening).await
    }

    /// Makes a call on a temporary, unchecked session with one server.
    pub(crate) async fn call_at<T: Send + 'static, F: Call<T>>(
        self: &Arc<Self>,
        server: &str,
        limit: Duration,
        call: impl FnOnce(ZkClient) -> F + Send + 'static,
    ) -> Result<T> {
        let (this, server) = (self.clone(), server.to_owned());
        self.run_opening(limit, async move { call(this.dialer.connect_to(server, limit).await?).await }).await
    }

    async fn run_opening<T: Send + 'static>(self: &Arc<Self>, limit: Duration, work: impl Call<T>) -> Result<T> {
        let this = self.clone();
        let timed_out = move |_| Err(this.dialer.cannot_open("no server responded", &[]));
        let work = async move { tokio::time::timeout(limit, work).await.unwrap_or_else(timed_out) };
        Ok(run_limited(self.open_permits.clone(), work, ready).await?)
    }

    /// Returns the shortest session timeout that the servers grant, or a longer one if they are slow.
    pub(crate) async fn shortest_session(self: &Arc<Self>) -> Result<Duration> {
        // The client waits for a server for only a part of the timeout that it requests.
        let ttl = |timeouts: u32| MIN_REQUESTED_TTL * 2_u32.saturating_pow(timeouts.saturating_sub(1));
        self.open_with(ttl, false, |opened| ready(Ok(opened.ttl))).await
    }

    pub(crate) async fn longest_session(self: &Arc<Self>) -> Result<Duration> {
        Ok(self.open(MAX_SESSION_TTL, false).await?.ttl)
    }

    /// Returns the read session, opening it if there is none or it has ended.
    pub(crate) async fn reader(self: &Arc<Self>) -> Result<SessionClient> {
        let current = |this: &Client| locked(&this.reader).clone().filter(SessionClient::may_be_alive);
        if let Some(reader) = current(self) {
            return Ok(reader);
        }
        let this = self.clone();
        let open = move || async move {
            // Another opening may have just completed.
            if let Some(reader) = current(&this) {
                return Ok(reader);
            }
            let reader = SessionClient::new(this.open(READ_SESSION_TTL, false).await?.client);
            Ok(locked(&this.reader).insert(reader).clone())
        };
        Box::pin(self.opening_reader.run(open)).await
    }

    /// Makes a call on the read session, and repeats it on a new one if that has ended.
    pub(crate) async fn read<T: Send + 'static, F: Call<T>>(
        self: &Arc<Self>,
        call: impl FnOnce(ZkClient) -> F + Clone + Send + 'static,
    ) -> Result<T> {
        match self.reader().await?.call(call.clone()).await {
            Err(failed) if failed.session_is_gone => {
                locked(&self.reader).take();
                Ok(self.reader().await?.call(call).await?)
            }
            answer => Ok(answer?),
        }
    }

    /// Like [`read`](Client::read), but retries for up to `connect_timeout` while the connection is lost.
    pub(crate) async fn read_retrying<T: Send + 'static, F: Call<T>>(
        self: &Arc<Self>,
        call: impl FnOnce(ZkClient) -> F + Clone + Send + 'static,
    ) -> Result<T> {
        retry_unavailable(self.config().connect_timeout, move || self.read(call.clone())).await
    }
}

/// Repeats a read while the connection is lost. No attempt starts after `limit`.
pub(crate) async fn retry_unavailable<T, F: Future<Output = Result<T>>>(
    limit: Duration,
    read: impl Fn() -> F,
) -> Result<T> {
    let began = Instant::now();
    loop {
        match read().await {
            Err(error) if error.kind() == ErrorKind::Unavailable && began.elapsed() + RETRY_INTERVAL < limit => {}
            answer => return answer,
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
