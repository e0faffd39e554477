//! Opening a connection to a member, with TLS and logins.
//!
//! A login is etcd's most expensive call. So it is sent only after the member has answered on that connection, and it
//! continues when its caller gives up.
//!
//! Operators give their clients a login before they turn authentication on. A connection then stays anonymous, and logs
//! in when etcd first denies one of its calls.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use etcd_client::{Client as Etcd, ConnectOptions};
use futures_util::future::BoxFuture;
#[cfg(any(feature = "tls-ring", feature = "tls-aws-lc-rs"))]
use lock_core::TlsExt as _;
use lock_core::kit::{FirstConnection, LastAccepted, Reloading, SharedConnection, SingleFlight};
use lock_core::{CredentialsProvider, Error, ErrorKind, Result, Tls};
use tokio::time::timeout;

use crate::config::EtcdConfig;
use crate::error::{Failure, classify, is_authentication_off, no_answer};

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
    /// The configured user and password, unless `credentials` replaces them.
    login: Option<(String, String)>,
    /// Called for each login.
    credentials: Option<CredentialsProvider>,
    accepted: LastAccepted<Option<(String, String)>>,
    /// New connections stay anonymous, because the login may be meant for another cluster. Cleared once etcd has asked
    /// for it, and accepted it.
    defers_login: AtomicBool,
    has_tls: bool,
    pub(super) response_timeout: Duration,
}

/// A new client.
pub(super) struct Dialed {
    etcd: Arc<Etcd>,
    options: Arc<ConnectOptions>,
}

/// What became of the store's login on one connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LoginUse {
    /// etcd has accepted it, or the store has none.
    Settled,
    /// etcd has not asked for it yet.
    Pending,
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
    /// See [`LoginUse::Pending`].
    has_pending_login: AtomicBool,
    /// The number of renewed logins.
    login_generation: AtomicU64,
    logging_in: SingleFlight<Result<(), Failure>>,
}

impl Dialer {
    pub(super) fn new(config: &EtcdConfig) -> Result<Dialer> {
        Ok(Dialer {
            options: options(config)?,
            login: config.login.clone(),
            credentials: config.credentials.clone(),
            accepted: LastAccepted::default(),
            defers_login: AtomicBool::new(config.defers_login),
            has_tls: config.tls.is_some(),
            response_timeout: config.response_timeout,
        })
    }

    /// True if the store has a login, even a deferred one.
    pub(super) fn has_login(&self) -> bool {
        self.login.is_some() || self.credentials.is_some()
    }

    /// True if new connections log in.
    pub(super) fn sends_login(&self) -> bool {
        self.has_login() && !self.defers_login.load(Ordering::Relaxed)
    }

    /// The current user and password, if there are any.
    async fn login(&self) -> Result<Option<(String, String)>> {
        let Some(provider) = &self.credentials else { return Ok(self.login.clone()) };
        let credentials = provider.credentials(self.response_timeout).await?;
        let missing = || Error::invalid_config("the credentials provider returned no user name, which etcd requires");
        Ok(Some((credentials.user().ok_or_else(missing)?.to_owned(), credentials.password().to_owned())))
    }

    /// The timeout of a first reply or a login. Callers time out sooner, and the step continues for their next attempt.
    fn step_timeout(&self) -> Duration {
        self.response_timeout.max(FirstConnection::TIMEOUT)
    }

    /// Creates a client on the current runtime. Without a login or TLS, it connects only at its first call.
    async fn dial(&self, endpoint: &str) -> Result<(Dialed, LoginUse), Failure> {
        if !self.sends_login() && !self.has_tls {
            let dialed = Dialed::new(endpoint, self.options.current().await).await?;
            return Ok((dialed, self.without_login()));
        }
        let login = self.login().await?;
        let reached = self.reach(endpoint).await?;
        let login_use = self.log_in_first(&reached.etcd, login, endpoint).await?;
        Ok((reached, login_use))
    }

    /// The state of a new connection that has sent no login.
    fn without_login(&self) -> LoginUse {
        if self.has_login() { LoginUse::Pending } else { LoginUse::Settled }
    }

    /// Logs in on a new connection, unless the login is deferred.
    async fn log_in_first(
        &self,
        etcd: &Etcd,
        login: Option<(String, String)>,
        endpoint: &str,
    ) -> Result<LoginUse, Failure> {
        if !self.sends_login() {
            return Ok(self.without_login());
        }
        self.log_in(etcd, login, "connecting", endpoint).await
    }

    /// Connects without a login, and waits for a reply. It uses the current TLS files, or else those that worked last.
    pub(super) async fn reach(&self, endpoint: &str) -> Result<Dialed, Failure> {
        self.options.log_in(endpoint, |options| self.reach_with(endpoint, options)).await
    }

    async fn reach_with(&self, endpoint: &str, options: Arc<ConnectOptions>) -> Result<Dialed, Failure> {
        let dialed = Dialed::new(endpoint, options).await?;
        match ping(&dialed.etcd, "connecting", endpoint, self.step_timeout()).await {
            Ok(()) => Ok(dialed),
            // A gateway may deny an anonymous call in its own words. Unlike a refused certificate, that is a reply.
            Err(failure) if failure.error.kind() == ErrorKind::Denied && !failure.fail_over => Ok(dialed),
            Err(failure) => Err(failure),
        }
    }

    /// Logs in with these credentials, or else with those that worked last.
    fn log_in<'a>(
        &'a self,
        etcd: &'a Etcd,
        login: Option<(String, String)>,
        action: &'a str,
        endpoint: &'a str,
    ) -> BoxFuture<'a, Result<LoginUse, Failure>> {
        Box::pin(async move {
            let limit = self.step_timeout();
            let attempt = |login| async move {
                match timeout(limit, authenticate(etcd, login)).await {
                    Ok(Ok(())) => Ok(LoginUse::Settled),
                    Ok(Err(failure)) if is_authentication_off(&failure) => Ok(LoginUse::Pending),
                    Ok(Err(failure)) => Err(classify(action, endpoint, &failure)),
                    Err(_) => Err(no_answer(action, endpoint, limit)),
                }
            };
            self.accepted.log_in(endpoint, login, attempt).await
        })
    }

    /// Opens a connection on the current runtime, and returns it once the member has replied on it.
    pub(super) async fn open(self: Arc<Self>, endpoint: String) -> Result<Arc<Connection>> {
        let reached = self.reach(&endpoint).await?;
        self.finish_opening(reached, &endpoint).await
    }

    /// Logs in on a client that has [reached](Dialer::reach) its member.
    pub(super) fn finish_opening<'a>(
        &'a self,
        reached: Dialed,
        endpoint: &'a str,
    ) -> BoxFuture<'a, Result<Arc<Connection>>> {
        Box::pin(async move {
            let Dialed { etcd, options } = reached;
            let login = self.login().await?;
            let login_use = self.log_in_first(&etcd, login, endpoint).await?;
            let connection = Connection { options: OnceLock::from(options), ..Connection::of(etcd) };
            connection.set_login_use(login_use);
            connection.set_open(true);
            Ok(Arc::new(connection))
        })
    }
}

impl Dialed {
    /// Creates a client, which sends nothing yet.
    async fn new(endpoint: &str, options: Arc<ConnectOptions>) -> Result<Dialed, Failure> {
        match Etcd::connect([endpoint], Some(ConnectOptions::clone(&options))).await {
            Ok(etcd) => Ok(Dialed { etcd: Arc::new(etcd), options }),
            Err(failure) => Err(classify("connecting", endpoint, &failure)),
        }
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
                let (Dialed { etcd, options }, login_use) = match dialer.dial(&endpoint).await {
                    Ok(dialed) => dialed,
                    Err(failure) => return Ok(Err(failure)),
                };
                connection.options.get_or_init(|| options);
                connection.set_login_use(login_use);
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

    /// True if the store has a login that this connection does not use yet.
    pub(super) fn has_pending_login(&self) -> bool {
        self.has_pending_login.load(Ordering::Acquire)
    }

    fn set_login_use(&self, login_use: LoginUse) {
        self.has_pending_login.store(login_use == LoginUse::Pending, Ordering::Release);
    }

    /// The generation of the login that calls use now.
    pub(super) fn login_generation(&self) -> u64 {
        self.login_generation.load(Ordering::Acquire)
    }

    /// Logs in again, unless another call has done so since a call of `generation` was denied.
    pub(super) async fn log_in_again(
        self: &Arc<Self>,
        dialer: &Arc<Dialer>,
        etcd: &Arc<Etcd>,
        generation: u64,
        endpoint: &str,
    ) -> Result<(), Failure> {
        if self.login_generation() != generation {
            return Ok(());
        }
        let log_in = || {
            let connection = self.clone();
            let dialer = dialer.clone();
            let etcd = etcd.clone();
            let endpoint = endpoint.to_owned();
            async move {
                // Another login may have just finished.
                if connection.login_generation() != generation {
                    return Ok(Ok(()));
                }
                let login = dialer.login().await?;
                let logged_in = dialer.log_in(&etcd, login, "logging in", &endpoint).await;
                if let Ok(login_use) = logged_in {
                    if login_use == LoginUse::Settled {
                        dialer.defers_login.store(false, Ordering::Relaxed);
                    }
                    connection.set_login_use(login_use);
                    connection.login_generation.fetch_add(1, Ordering::AcqRel);
                }
                Ok(logged_in.map(drop))
            }
        };
        self.logging_in.run(log_in).await?
    }
}

async fn authenticate(etcd: &Etcd, login: Option<(String, String)>) -> Result<(), etcd_client::Error> {
    match login {
        // The application's client may have its own login. Any other client sends nothing.
        None => etcd.refresh_token().await,
        // Clones share their login.
        login => etcd.clone().update_user(login).await,
    }
}

/// Makes a cheap call. It fails only if the member does not reply.
fn ping<'a>(etcd: &'a Etcd, action: &'a str, endpoint: &'a str, limit: Duration) -> BoxFuture<'a, Result<(), Failure>> {
    Box::pin(async move {
        let failure = match timeout(limit, etcd.cluster_client().member_list()).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(failure)) => classify(action, endpoint, &failure),
            Err(_) => no_answer(action, endpoint, limit),
        };
        if failure.is_reply { Ok(()) } else { Err(failure) }
    })
}

fn options(config: &EtcdConfig) -> Result<Reloading<Arc<ConnectOptions>>> {
    // The client's call timeout is not set, because each call has its own. Neither is its automatic token refresh,
    // which recognizes only one of the errors for an expired login.
    let options = ConnectOptions::new()
        .with_connect_timeout(config.connect_timeout)
        .with_keep_alive(PING_INTERVAL, config.response_timeout)
        .with_keep_alive_while_idle(false)
        .with_tcp_keepalive(PING_INTERVAL)
        .with_require_leader(true);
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
