//! Connecting to the servers, and logging in.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use lock_core::kit::{Backoff, LastAccepted, Reloading};
use lock_core::{Clock, Credentials, Error, ErrorKind, PendingSession, Result, Session, async_trait};
use zookeeper_client::{Client as ZkClient, Connector, Error as ZkError, SaslOptions};

use super::reconnect::ServerFinder;
use super::resolve::ServerResolver;
use super::target::Target;
use super::tls;
use crate::config::{Login, ZkConfig};
use crate::error::{CallError, CallResult, Reply as _};

/// The longest TTL that the protocol can express.
pub(crate) const MAX_SESSION_TTL: Duration = Duration::from_millis(i32::MAX.unsigned_abs() as u64);
/// The TTL of sessions that carry no lease.
pub(super) const READ_SESSION_TTL: Duration = Duration::from_secs(10);
/// Just below the shortest session of the sample configuration. A server raises a request to its minimum, so a longer
/// grant shows that minimum. A much shorter request would not do: the client waits for only a part of it.
pub(crate) const BELOW_USUAL_MIN_TTL: Duration = Duration::from_millis(3_900);
/// Each of a name's addresses has this fraction of the time limit to respond.
const ADDRESS_TIMEOUT_DIVISOR: u32 = 4;

/// The client chooses the server, so all of them share one entry among the accepted credentials.
const ANY_SERVER: &str = "";

const OPENING: &str = "opening a ZooKeeper session";

/// Returns the session timeout to request, given how many attempts have timed out.
///
/// The client waits for a server for only a part of that timeout. A caller that wants a very short session must therefore
/// raise it, or would never reach a slow server.
type TtlForAttempt<'a> = &'a (dyn Fn(u32) -> Duration + Sync);

/// A check that each new session must pass before it is used.
#[async_trait]
pub(crate) trait SessionCheck: Send + Sync {
    async fn check(&self, client: &ZkClient) -> CallResult<()>;
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SessionKind {
    /// It moves to another server when its connection fails, and is closed on drop.
    Ordinary,
    /// It is not closed on drop, and lasts until it expires.
    Detached,
    /// It stays with one server, so it is known whose data it shows.
    Pinned,
}

pub(crate) struct OpenedSession {
    pub(crate) client: ZkClient,
    /// Started before the request was sent.
    pub(crate) pending: PendingSession,
    /// The TTL that the server granted.
    pub(crate) ttl: Duration,
    /// The server of a pinned session.
    pub(crate) server: Option<String>,
}

/// Must not derive `Debug`, because the connector would show passwords.
pub(super) struct Dialer {
    pub(super) config: ZkConfig,
    resolver: ServerResolver,
    finder: Arc<ServerFinder>,
    /// Without the login.
    connector: Reloading<Connector>,
    accepted: LastAccepted<Option<Credentials>>,
    clock: Clock,
}

impl Dialer {
    pub(super) fn new(config: ZkConfig, clock: &Clock) -> Result<Dialer> {
        let resolver = ServerResolver::new(&config)?;
        let plain = ZkClient::connector().with_fail_eagerly();
        let connector = match &config.tls {
            Some(tls) => tls::configure(plain, tls)?,
            None => Reloading::fixed(plain),
        };
        let finder = Arc::new(ServerFinder::new(config.connect_timeout));
        Ok(Dialer { config, resolver, finder, connector, accepted: LastAccepted::default(), clock: clock.clone() })
    }

    /// Opens a session with the current credentials, or else with those that worked last.
    ///
    /// The check is part of the login, because a server accepts any digest password and only then denies access.
    pub(super) fn open<'a>(
        &'a self,
        ttl: TtlForAttempt<'a>,
        kind: SessionKind,
        check: Option<&'a dyn SessionCheck>,
    ) -> BoxFuture<'a, CallResult<OpenedSession>> {
        Box::pin(async move {
            let credentials = self.credentials().await?;
            let with_files = |connector: Connector| {
                self.accepted.log_in(ANY_SERVER, credentials.clone(), move |credentials| {
                    let connector = with_login(connector.clone(), self.config.login_with(credentials.as_ref()));
                    async move {
                        let opened = self.open_with(&connector, ttl, kind).await?;
                        if let Some(check) = check {
                            check.check(&opened.client).await?;
                        }
                        Ok(opened)
                    }
                })
            };
            self.connector.log_in(ANY_SERVER, with_files).await
        })
    }

    async fn credentials(&self) -> Result<Option<Credentials>> {
        let (Some(_), Some(provider)) = (&self.config.login, &self.config.credentials) else { return Ok(None) };
        provider.credentials(self.config.connect_timeout).await.map(Some)
    }

    /// The client tries each server once, for the response timeout. If one was silent rather than down, it may only be
    /// busy, so all are tried again.
    async fn open_with(
        &self,
        connector: &Connector,
        ttl: TtlForAttempt<'_>,
        kind: SessionKind,
    ) -> CallResult<OpenedSession> {
        let mut timeouts = 0;
        let mut backoff = Backoff::default();
        loop {
            let ttl = ttl(timeouts).min(MAX_SESSION_TTL);
            timeouts += 1;
            let resolved = self.resolver.resolve_all(self.config.connect_timeout / ADDRESS_TIMEOUT_DIVISOR).await;
            if resolved.failures.len() == self.config.servers.len() {
                return Err(self.cannot_open("no host name could be resolved", &resolved.failures));
            }
            let response_timeout = self.config.response_timeout_of(ttl);
            let target = self.target(connector.clone(), resolved.connect_string, ttl, response_timeout);
            let began = Instant::now();
            let failed = match self.connect(target, kind).await.reading(OPENING) {
                Ok(opened) => return Ok(opened),
                Err(failed) => failed,
            };
            if failed.error.is_retryable() && began.elapsed() >= response_timeout / 2 {
                tokio::time::sleep(backoff.next_jittered()).await;
                continue;
            }
            if failed.error.kind() == ErrorKind::Denied && matches!(self.config.login, Some(Login::Sasl(..))) {
                return Err(explain_sasl_refusal(failed));
            }
            // The client does not say why a handshake failed.
            let why = match self.config.tls {
                _ if failed.error.kind() != ErrorKind::Unavailable => return Err(failed),
                None => "the servers are unreachable or refused this client; check the address and maxClientCnxns",
                Some(_) => {
                    "the servers are unreachable or at maxClientCnxns, or a server or client certificate was rejected"
                }
            };
            return Err(self.cannot_open(why, &resolved.failures));
        }
    }

    /// Makes one attempt to open a session with one server. It requests [`BELOW_USUAL_MIN_TTL`].
    pub(super) async fn connect_to(&self, server: String, limit: Duration) -> CallResult<ZkClient> {
        let resolved = self.resolver.resolve(&[server], limit / ADDRESS_TIMEOUT_DIVISOR).await;
        let login = self.config.login_with(self.credentials().await?.as_ref());
        let connector = with_login(self.connector.current().await, login);
        // The client ignores a timeout above three fifths of the session's.
        let response_timeout = self.config.response_timeout_of(READ_SESSION_TTL).min(BELOW_USUAL_MIN_TTL * 3 / 5);
        let target = self.target(connector, resolved.connect_string, BELOW_USUAL_MIN_TTL, response_timeout);
        let session = target.open_only_at(&target.connect_string).await.reading(OPENING)?;
        Ok(session.start())
    }

    async fn connect(&self, target: Target, kind: SessionKind) -> Result<OpenedSession, ZkError> {
        let pending = Session::start(&self.clock);
        if kind == SessionKind::Pinned {
            let (client, server) = self.finder.open_pinned(&target).await?;
            return Ok(OpenedSession { ttl: client.session_timeout(), client, pending, server: Some(server) });
        }
        let client = self.finder.open(target, kind == SessionKind::Detached).await?;
        Ok(OpenedSession { ttl: client.session_timeout(), client, pending, server: None })
    }

    fn target(
        &self,
        connector: Connector,
        connect_string: String,
        ttl: Duration,
        response_timeout: Duration,
    ) -> Target {
        Target {
            connector: connector.with_session_timeout(ttl).with_connection_timeout(response_timeout),
            connect_string,
            // In a build without TLS, `Dialer::new` has refused such a configuration.
            #[cfg(feature = "tls-aws-lc-rs")]
            is_secure: self.config.tls.is_some(),
        }
    }

    pub(super) fn cannot_open(&self, why: &str, failures: &[String]) -> CallError {
        let servers = self.config.servers.join(",");
        let failures: String = failures.iter().map(|failure| format!("; {failure}")).collect();
        let text = format!("cannot open a ZooKeeper session at {servers}: {why}{failures}");
        Error::refused(ErrorKind::Unavailable, text).into()
    }
}

/// A server that does not offer DIGEST-MD5 answers as it does to a wrong password.
fn explain_sasl_refusal(failed: CallError) -> CallError {
    let text = format!(
        "{}; check the user and password; recent servers also refuse DIGEST-MD5 unless they run with \
         -Dzookeeper.fips-mode=false",
        failed.error
    );
    CallError { error: Error::refused(ErrorKind::Denied, text).with_causes_of(&failed.error), ..failed }
}

fn with_login(connector: Connector, login: Option<Login>) -> Connector {
    match login {
        None => connector,
        Some(Login::Digest(user, password)) => connector.with_auth("digest", format!("{user}:{password}").as_bytes()),
        Some(Login::Sasl(user, password)) => connector.with_sasl(SaslOptions::digest_md5(user, password)),
    }
}

/// Returns `true` if the servers have authenticated this connection's user.
pub(crate) async fn is_authenticated(client: ZkClient, has_login: bool) -> CallResult<bool> {
    match client.list_auth_users().await {
        // Servers before 3.7 have no such request, and close the connection after it.
        Err(ZkError::Unimplemented) => Ok(has_login),
        users => Ok(users.reading("connecting")?.iter().any(|user| !["ip", "world"].contains(&user.scheme()))),
    }
}
