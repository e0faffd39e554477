//! Opening a connection to a member, with TLS and logins.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use etcd_client::{Client as Etcd, ConnectOptions};
use lock_core::internal::{FirstConnection, LastAccepted, Reloading, SharedConnection};
use lock_core::kit::SingleFlight;
use lock_core::{CredentialsProvider, Error, Result, Tls};
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::config::EtcdConfig;
use crate::error::{Failure, classify, no_answer};

/// The maximum number of calls of one kind in flight: enough to saturate a server that is 40 ms away (3,200 calls a
/// second). More would not be faster: etcd applies calls sequentially, and with more than 5,000 pending from all
/// clients it rejects further ones, including renewals. On a busy machine, twice this limit made a holder lose its
/// lock.
pub(crate) const MAX_IN_FLIGHT: usize = 128;

/// Keepalive interval. etcd refuses clients that ping more often than every five seconds.
const PING_INTERVAL: Duration = Duration::from_secs(6);

/// The purpose of a call. Each kind has its own permits and queue, so that none waits behind
/// another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallKind {
    /// Acquiring, waiting and administrative calls.
    Request,
    /// Releases.
    Release,
    /// Renewals, which prefer a dedicated connection.
    Heartbeat,
}

/// Opens connections.
pub(super) struct Dialer {
    /// They follow the TLS files.
    options: Reloading<Arc<ConnectOptions>>,
    /// Called for each login.
    credentials: Option<CredentialsProvider>,
    accepted: LastAccepted<Option<(String, String)>>,
    has_tls: bool,
    has_login: bool,
    response_timeout: Duration,
}

/// A new client.
struct Dialed {
    etcd: Arc<Etcd>,
    /// Without the provider's login.
    options: Arc<ConnectOptions>,
}

/// One connection to a member. The client reopens its socket when needed, on the runtime that created it.
#[derive(Default)]
pub(super) struct Connection {
    etcd: OnceLock<Arc<Etcd>>,
    /// The options with which the client was created, unless it is the application's.
    options: OnceLock<Arc<ConnectOptions>>,
    dialing: SingleFlight<Result<Arc<Etcd>, Failure>>,
    /// The latest call that ended got a reply.
    is_open: AtomicBool,
    /// The number of renewed logins.
    login_generation: AtomicU64,
    login_mutex: Mutex<()>,
}

impl Dialer {
    pub(super) fn new(config: &EtcdConfig) -> Result<Dialer> {
        Ok(Dialer {
            options: options(config)?,
            credentials: config.credentials.clone(),
            accepted: LastAccepted::default(),
            has_tls: config.tls.is_some(),
            has_login: config.login.is_some() || config.credentials.is_some(),
            response_timeout: config.response_timeout,
        })
    }

    /// The user and password from the credentials provider, if there is one.
    async fn login(&self) -> Result<Option<(String, String)>> {
        let Some(provider) = &self.credentials else { return Ok(None) };
        let credentials = provider.credentials(self.response_timeout).await?;
        let missing = || Error::invalid_config("the credentials provider returned no user name, which etcd requires");
        Ok(Some((credentials.user().ok_or_else(missing)?.to_owned(), credentials.password().to_owned())))
    }

    /// Creates a client on the current runtime, with the current credentials or else those that worked last. Without a
    /// login or TLS, it connects only at its first call.
    async fn dial(&self, endpoint: &str) -> Result<Dialed, Failure> {
        let login = self.login().await?;
        let with_files = |options: Arc<ConnectOptions>| {
            self.accepted.log_in(endpoint, login.clone(), move |login| self.dial_as(endpoint, options.clone(), login))
        };
        self.options.log_in(endpoint, with_files).await
    }

    async fn dial_as(
        &self,
        endpoint: &str,
        options: Arc<ConnectOptions>,
        login: Option<(String, String)>,
    ) -> Result<Dialed, Failure> {
        let mut with_login = ConnectOptions::clone(&options);
        if let Some((user, password)) = login {
            with_login = with_login.with_user(user, password);
        }
        // Callers time out sooner. The login continues for their next attempt.
        let limit = self.response_timeout.max(FirstConnection::TIMEOUT);
        let etcd = match timeout(limit, Etcd::connect([endpoint], Some(with_login))).await {
            Ok(Ok(etcd)) => Arc::new(etcd),
            Ok(Err(failure)) => return Err(classify("connecting", endpoint, &failure)),
            Err(_) => return Err(no_answer("connecting", endpoint, limit)),
        };
        // Only a reply shows that the TLS files work.
        if self.has_tls && !self.has_login {
            ping(&etcd, "connecting", endpoint, limit).await?;
        }
        Ok(Dialed { etcd, options })
    }

    /// Opens a connection on the current runtime, and returns it once the member has replied on it.
    pub(super) async fn open(self: Arc<Self>, endpoint: String) -> Result<Arc<Connection>> {
        let Dialed { etcd, options } = self.dial(&endpoint).await?;
        let connection = Connection { options: OnceLock::from(options), ..Connection::of(etcd) };
        connection.ping(&endpoint, self.response_timeout.max(FirstConnection::TIMEOUT)).await?;
        Ok(Arc::new(connection))
    }
}

impl SharedConnection for Connection {
    fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Relaxed)
    }
}

impl Connection {
    pub(super) fn of(etcd: Arc<Etcd>) -> Connection {
        Connection { etcd: OnceLock::from(etcd), ..Connection::default() }
    }

    /// The client, unless it has to be [dialed](Connection::dial) first.
    pub(super) fn etcd(&self) -> Option<&Arc<Etcd>> {
        self.etcd.get()
    }

    /// Creates the client on the background runtime, once for all callers.
    pub(super) async fn dial(self: &Arc<Self>, dialer: &Arc<Dialer>, endpoint: &str) -> Result<Arc<Etcd>, Failure> {
        let dial = || {
            let connection = self.clone();
            let dialer = dialer.clone();
            let endpoint = endpoint.to_owned();
            async move {
                // A call that has just finished may have created it.
                if let Some(etcd) = connection.etcd() {
                    return Ok(Ok(etcd.clone()));
                }
                let Dialed { etcd, options } = match dialer.dial(&endpoint).await {
                    Ok(dialed) => dialed,
                    Err(failure) => return Ok(Err(failure)),
                };
                connection.options.get_or_init(|| options);
                // With TLS the member has replied. A closed connection with previous files would be replaced at once.
                connection.set_open(dialer.has_tls);
                Ok(Ok(connection.etcd.get_or_init(|| etcd).clone()))
            }
        };
        self.dialing.run(dial).await?
    }

    /// Returns true if the client does not have the current TLS files. It would reconnect without trying them.
    pub(super) async fn is_outdated(&self, dialer: &Dialer) -> bool {
        let Some(options) = self.options.get() else { return false };
        !Arc::ptr_eq(options, &dialer.options.current().await)
    }

    /// Records whether a call got a reply, which may be an error.
    pub(super) fn set_open(&self, has_reply: bool) {
        self.is_open.store(has_reply, Ordering::Relaxed);
    }

    /// Checks that the member replies, and records the result.
    pub(super) async fn ping(&self, endpoint: &str, limit: Duration) -> Result<()> {
        let Some(etcd) = self.etcd() else { return Ok(()) };
        let pinged = ping(etcd, "pinging", endpoint, limit).await;
        self.set_open(pinged.is_ok());
        Ok(pinged?)
    }

    /// The generation of the login that calls use now.
    pub(super) fn login_generation(&self) -> u64 {
        self.login_generation.load(Ordering::Acquire)
    }

    /// Logs in again, unless another call has done so since `generation` was found to have expired.
    pub(super) async fn log_in_again(
        &self,
        dialer: &Dialer,
        etcd: &Etcd,
        generation: u64,
        action: &str,
        endpoint: &str,
    ) -> Result<(), Failure> {
        let _guard = self.login_mutex.lock().await;
        if self.login_generation() != generation {
            return Ok(());
        }
        let attempt = |login| async move {
            let logged_in = match login {
                None => etcd.refresh_token().await,
                // Clones share their login.
                login => etcd.clone().update_user(login).await,
            };
            logged_in.map_err(|failure| classify(action, endpoint, &failure))
        };
        dialer.accepted.log_in(endpoint, dialer.login().await?, attempt).await?;
        self.login_generation.fetch_add(1, Ordering::AcqRel);
        Ok(())
    }
}

/// Makes a cheap call. It fails only if the member does not reply.
async fn ping(etcd: &Etcd, action: &str, endpoint: &str, limit: Duration) -> Result<(), Failure> {
    let failure = match timeout(limit, etcd.cluster_client().member_list()).await {
        Ok(Ok(_)) => return Ok(()),
        Ok(Err(failure)) => classify(action, endpoint, &failure),
        Err(_) => no_answer(action, endpoint, limit),
    };
    if failure.is_reply { Ok(()) } else { Err(failure) }
}

fn options(config: &EtcdConfig) -> Result<Reloading<Arc<ConnectOptions>>> {
    // The client's call timeout is not set, because each call has its own. Neither is its automatic token refresh,
    // which recognizes only one of the errors for an expired login.
    let mut options = ConnectOptions::new()
        .with_connect_timeout(config.connect_timeout)
        .with_keep_alive(PING_INTERVAL, config.response_timeout)
        .with_keep_alive_while_idle(false)
        .with_tcp_keepalive(PING_INTERVAL)
        .with_require_leader(true);
    if let Some((user, password)) = &config.login {
        options = options.with_user(user, password);
    }
    match &config.tls {
        Some(tls) => with_tls(options, tls),
        None => Ok(Reloading::fixed(Arc::new(options))),
    }
}

#[cfg(any(feature = "tls-ring", feature = "tls-aws-lc-rs"))]
fn with_tls(options: ConnectOptions, tls: &Tls) -> Result<Reloading<Arc<ConnectOptions>>> {
    let build = move |files: &lock_core::TlsFiles| -> Result<Arc<ConnectOptions>> {
        // The client's feature for the system's CAs would also change which CAs the application's gRPC clients trust.
        let mut tls = etcd_client::TlsOptions::new().trust_anchors(files.roots()?.roots);
        if let Some((certificate, key)) = &files.identity {
            tls = tls.identity(etcd_client::Identity::from_pem(certificate.bytes(), key.bytes()));
        }
        Ok(Arc::new(options.clone().with_tls(tls)))
    };
    let first = build(&tls.load_files()?)?;
    Ok(tls.reloading(first, build))
}

#[cfg(not(any(feature = "tls-ring", feature = "tls-aws-lc-rs")))]
fn with_tls(_: ConnectOptions, _: &Tls) -> Result<Reloading<Arc<ConnectOptions>>> {
    Err(Tls::not_compiled_in())
}
