//! Opening connections: address, login, TLS, and finding the master through sentinels.

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::BoxFuture;
use lock_core::kit::erased::TaskSet;
use lock_core::kit::{FirstConnection, LastAccepted, ServerFailures};
use lock_core::{Credentials, Effect, Error, ErrorExt as _, ErrorKind, Result};
use redis::io::tcp::{TcpSettings, socket2::TcpKeepalive};
use redis::{
    AsyncConnectionConfig, Client, Cmd, ConnectionAddr, FromRedisValue, IntoConnectionInfo, Pipeline, ProtocolVersion,
    RedisConnectionInfo, RedisError, RedisResult,
};
use tokio_rustls::TlsConnector;

use super::advice;
use super::connection::{Handle, Multiplexed};
use super::endpoint::Endpoint;
use super::primary::Primary;
use super::tls::{self, TlsSettings};
use super::watch::Subscriptions;
use crate::config::{EnvPassword, RedisConfig, Topology};
use crate::error;

/// Opens connections to one endpoint.
#[derive(Clone)]
pub(crate) struct Connector {
    pub(crate) config: Arc<RedisConfig>,
    pub(super) endpoint: Endpoint,
    pub(crate) tls: Option<TlsSettings>,
    /// Shared by all connectors of a store; `None` on a cluster.
    pub(super) primary: Option<Arc<Primary>>,
    pub(super) accepted: Arc<LastAccepted<Option<Credentials>>>,
    pub(super) first: Arc<FirstConnection>,
    /// The application's connection, which is used instead of new ones.
    pub(super) own: Option<Handle>,
    /// Set for good when any connection of the store cannot receive pushes. That includes the application's
    /// connection, whose pushes go to the application.
    ///
    /// So if an address moves from Kvrocks to Redis, the waiters keep polling until the program restarts.
    pub(crate) must_poll: Arc<AtomicBool>,
    /// Commands without effect, which the next connection sends with its own queries. It then loads the scripts only
    /// if one of these commands lacks its script.
    pub(crate) opening_queries: Arc<Mutex<Option<Pipeline>>>,
}

impl Connector {
    /// Loads the certificates. On a cluster, the endpoint is the first seed.
    pub(crate) fn new(config: Arc<RedisConfig>) -> Result<Connector> {
        let endpoint = match &config.topology {
            Topology::Server(host, port) => Endpoint::Address(host.clone(), *port),
            Topology::Socket(path) => Endpoint::Socket(path.clone()),
            Topology::Sentinels { hosts, service } => {
                Endpoint::Master { sentinels: hosts.clone(), service: service.clone() }
            }
            Topology::Cluster(hosts) => {
                let Some((host, port)) = hosts.first() else {
                    return Err(Error::invalid_config("a cluster needs at least one host"));
                };
                Endpoint::Address(host.clone(), *port)
            }
            Topology::OwnConnection => Endpoint::Own,
        };
        let tls = TlsSettings::load(&config)?;
        let primary = (!config.is_cluster()).then(Arc::default);
        let is_own = config.topology == Topology::OwnConnection;
        let first = Arc::new(FirstConnection::new(is_own || config.has_explicit_connect_timeout()));
        Ok(Connector {
            config,
            endpoint,
            tls,
            primary,
            accepted: Arc::default(),
            first,
            own: None,
            must_poll: Arc::default(),
            opening_queries: Arc::default(),
        })
    }

    /// The same settings for another server.
    pub(crate) fn for_address(&self, host: &str, port: u16) -> Connector {
        Connector { endpoint: Endpoint::Address(host.to_owned(), port), ..self.clone() }
    }

    /// Connects, and returns the endpoint that was reached, which with sentinels is the master's address. `limit`
    /// covers all servers that this involves.
    pub(super) async fn connect(
        &self,
        subscriptions: Arc<Subscriptions>,
        limit: Duration,
    ) -> Result<(Handle, Endpoint)> {
        if let Some(own) = &self.own {
            return Ok((own.clone(), self.endpoint.clone()));
        }
        let connecting = async {
            let credentials = match &self.config.credentials {
                Some(provider) => Some(provider.credentials(limit).await?),
                None => None,
            };
            let address = match &self.endpoint {
                Endpoint::Address(host, port) => ConnectionAddr::Tcp(host.clone(), *port),
                Endpoint::Socket(path) => ConnectionAddr::Unix(path.clone()),
                Endpoint::Master { sentinels, service } => {
                    return self.connect_to_master(sentinels, service, credentials, subscriptions, limit).await;
                }
                Endpoint::Own => {
                    return Err(Error::invalid_config("no connection was provided; use RedisStore::from_connection"));
                }
            };
            Ok((self.log_in(address, credentials, subscriptions).await?, self.endpoint.clone()))
        };
        let timed_out = |_| Error::no_answer(format_args!("{}: connecting", self.endpoint), limit, Effect::None);
        let (connection, endpoint) = tokio::time::timeout(limit, connecting).await.map_err(timed_out)??;
        Ok((Handle::Multiplexed(connection), endpoint))
    }

    /// Connects with the provider's current credentials, if there are any, or else with those that worked last.
    async fn log_in(
        &self,
        address: ConnectionAddr,
        credentials: Option<Credentials>,
        subscriptions: Arc<Subscriptions>,
    ) -> Result<Multiplexed> {
        let attempt = |credentials: Option<Credentials>| {
            self.open(address.clone(), self.login(credentials.as_ref()), subscriptions.clone())
        };
        self.accepted.log_in(&address.to_string(), credentials, attempt).await
    }

    fn login(&self, credentials: Option<&Credentials>) -> RedisConnectionInfo {
        let RedisConfig { user, password, database, .. } = &*self.config;
        let login = match credentials {
            Some(provided) => login_as(provided.user().or(user.as_deref()), Some(provided.password())),
            None => login_as(user.as_deref(), password.as_deref()),
        };
        login.set_db(i64::from(*database))
    }

    /// Connects with the current TLS files, if there are any, or else with those that worked last.
    fn open(
        &self,
        address: ConnectionAddr,
        login: RedisConnectionInfo,
        subscriptions: Arc<Subscriptions>,
    ) -> BoxFuture<'_, Result<Multiplexed>> {
        Box::pin(async move {
            let attempt = |connector| self.open_over(connector, address.clone(), &login, subscriptions.clone());
            match &self.tls {
                Some(tls) => tls.connector.log_in(&address.to_string(), |connector| attempt(Some(connector))).await,
                None => attempt(None).await,
            }
        })
    }

    /// Connects and logs in. A password from the environment may be meant for another server, so it is sent only
    /// if this server asks for one, or the login names a user.
    fn open_over<'a>(
        &'a self,
        connector: Option<TlsConnector>,
        address: ConnectionAddr,
        login: &'a RedisConnectionInfo,
        subscriptions: Arc<Subscriptions>,
    ) -> BoxFuture<'a, Result<Multiplexed>> {
        Box::pin(async move {
            let candidates: &[EnvPassword] = if login.password().is_none() { &self.config.env_passwords } else { &[] };
            let mut passwords = candidates.iter();
            let mut from_env = if login.username().is_some() { passwords.next() } else { None };
            loop {
                let login = from_env.map_or_else(|| login.clone(), |env| login.clone().set_password(&env.password));
                let error = match self.open_as(connector.as_ref(), address.clone(), &login, subscriptions.clone()).await
                {
                    Ok(connection) => return Ok(connection),
                    Err(error) => error,
                };
                subscriptions.reopen();
                match passwords.next() {
                    Some(next) if error.code() == Some("NOAUTH") || error::is_wrong_password(&error) => {
                        from_env = Some(next)
                    }
                    _ => return Err(self.explain(&error, &login, from_env)),
                }
            }
        })
    }

    /// Classifies a connection error, and adds the likely cause that the settings suggest.
    fn explain(&self, error: &RedisError, login: &RedisConnectionInfo, from_env: Option<&EnvPassword>) -> Error {
        let failure = error::classify_connect(&self.endpoint.to_string(), error, login.password());
        let hint = match (error::tls_cause(error), from_env) {
            (Some(rustls::Error::InvalidCertificate(why)), _) => self.tls.as_ref().and_then(|tls| tls.remedy(why)),
            _ if error.code() == Some("NOAUTH") => Some(advice::missing_password(&self.config, &self.endpoint)),
            (None, _) if error::is_closed_by_server(error) => Some(advice::closed_connection(&self.config)),
            _ if !error::is_wrong_password(error) => None,
            (_, Some(env)) => Some(format!("the password is from {}", env.variable)),
            (_, None) => self.likely_mistake(login),
        };
        match hint {
            Some(hint) => failure.reworded(format!("{failure}; {hint}")),
            None => failure,
        }
    }

    /// The likely mistake in a login that the server has refused.
    fn likely_mistake(&self, login: &RedisConnectionInfo) -> Option<String> {
        match login.password()? {
            "" => Some("the password is empty".to_owned()),
            password if password.trim() != password => {
                Some("the password starts or ends with whitespace or a line end".to_owned())
            }
            _ if login.username().is_none() => Some(advice::missing_user(&self.config, &self.endpoint)),
            _ => None,
        }
    }

    async fn open_as(
        &self,
        connector: Option<&TlsConnector>,
        address: ConnectionAddr,
        login: &RedisConnectionInfo,
        subscriptions: Arc<Subscriptions>,
    ) -> RedisResult<Multiplexed> {
        // Each call sets its own deadline.
        let settings = AsyncConnectionConfig::new()
            .set_connection_timeout(None)
            .set_response_timeout(None)
            .set_push_sender(move |push| {
                subscriptions.on_push(&push);
                Ok::<(), ()>(())
            });
        // No Nagle delay for small messages; keepalive notices a host that vanished.
        let keepalive = TcpKeepalive::new().with_time(Duration::from_secs(5)).with_interval(Duration::from_secs(2));
        if let (Some(connector), ConnectionAddr::Tcp(host, port)) = (connector, &address) {
            let stream = tls::connect(connector, host, *port, &keepalive).await?;
            return Multiplexed::over(Box::pin(stream), login, settings).await;
        }
        let tcp = TcpSettings::default().set_nodelay(true).set_keepalive(keepalive);
        let info = address.into_connection_info()?.set_redis_settings(login.clone()).set_tcp_settings(tcp);
        Client::open(info)?.get_multiplexed_async_connection_with_config(&settings).await.map(Multiplexed::from)
    }

    /// Connects to the master that most sentinels name, provided that it reports the master role itself. Both checks
    /// are needed: a sentinel can lag, and a restarted former master still reports that role.
    async fn connect_to_master(
        &self,
        sentinels: &[(String, u16)],
        service: &str,
        credentials: Option<Credentials>,
        subscriptions: Arc<Subscriptions>,
        limit: Duration,
    ) -> Result<(Multiplexed, Endpoint)> {
        let (host, port) = self.nominated_master(sentinels, service, limit / 2).await?;
        let mut connection = self.log_in(ConnectionAddr::Tcp(host.clone(), port), credentials, subscriptions).await?;
        let master = Endpoint::Address(host, port);
        if query_role(&mut connection).await.is_some_and(|role| role != "master") {
            let text = format!("{}: {master} is no longer the master", self.endpoint);
            return Err(Error::refused(ErrorKind::Unavailable, text));
        }
        Ok((connection, master))
    }

    /// The master that a majority of the responding sentinels names. Polling stops when more than half of all
    /// sentinels agree, or after `limit`, since one may be down.
    async fn nominated_master(
        &self,
        sentinels: &[(String, u16)],
        service: &str,
        limit: Duration,
    ) -> Result<(String, u16)> {
        let unavailable = |why: &str| Error::refused(ErrorKind::Unavailable, format!("{}: {why}", self.endpoint));
        let mut failures = ServerFailures::default();
        let mut queries = TaskSet::default();
        for (host, port) in sentinels {
            let sentinel = self.for_address(host, *port);
            let service = service.to_owned();
            queries.spawn(async move { sentinel.ask_sentinel::<Option<(String, u16)>>(&master_query(&service)).await });
        }
        let mut votes: HashMap<(String, u16), usize> = HashMap::new();
        let polling = async {
            while let Some(answer) = queries.join_next().await {
                match answer {
                    Ok(Ok(Some(master))) => *votes.entry(master).or_default() += 1,
                    Ok(Err(error)) => failures.add(error),
                    Ok(Ok(None)) | Err(_) => {}
                }
                if votes.values().any(|count| *count > sentinels.len() / 2) {
                    break;
                }
            }
        };
        // After a timeout, the votes received so far decide.
        let has_timed_out = tokio::time::timeout(limit, polling).await.is_err();
        if has_timed_out && votes.is_empty() {
            return Err(Error::no_answer(format_args!("{}: asking the sentinels", self.endpoint), limit, Effect::None));
        }
        let total: usize = votes.values().sum();
        match votes.into_iter().find(|(_, count)| *count > total / 2) {
            Some((master, _)) => Ok(master),
            None if total > 0 => Err(unavailable("the sentinels disagree about the master")),
            None => Err(failures.into_error().unwrap_or_else(|| unavailable("no sentinel knows this service"))),
        }
    }

    /// Queries the sentinel at this address over a dedicated connection.
    pub(crate) async fn ask_sentinel<T: FromRedisValue>(&self, query: &Cmd) -> Result<T> {
        let answer = query.query_async(&mut *self.open_sentinel(Arc::default()).await?).await;
        answer.map_err(|error| {
            let failure = error::classify_connect(&self.endpoint.to_string(), &error, None);
            if !error::is_unsupported(&error) {
                return failure;
            }
            let text = format!("{} rejected the command SENTINEL; give the addresses of the sentinels", self.endpoint);
            Error::refused(failure.kind(), text).with_source(error)
        })
    }

    /// Connects to the sentinel at this address.
    pub(super) async fn open_sentinel(&self, subscriptions: Arc<Subscriptions>) -> Result<Multiplexed> {
        let Endpoint::Address(host, port) = &self.endpoint else {
            return Err(Error::invalid_config(format!("{} is not a sentinel address", self.endpoint)));
        };
        // A user name without a password is not sent to sentinels.
        let password = self.config.sentinel_password.as_deref();
        let login = login_as(password.and(self.config.sentinel_user.as_deref()), password);
        self.open(ConnectionAddr::Tcp(host.clone(), *port), login, subscriptions).await
    }
}

/// Asks a sentinel for the address of a service's master.
pub(crate) fn master_query(service: &str) -> Cmd {
    let mut query = redis::cmd("SENTINEL");
    query.arg("get-master-addr-by-name").arg(service);
    query
}

/// Returns the server's role, or `None` if this user may not run `ROLE`. A replica is then detected by the first write.
async fn query_role(connection: &mut Multiplexed) -> Option<String> {
    let role: Vec<redis::Value> = redis::cmd("ROLE").query_async(&mut **connection).await.ok()?;
    redis::from_redis_value(role.into_iter().next()?).ok()
}

fn login_as(user: Option<&str>, password: Option<&str>) -> RedisConnectionInfo {
    let mut login = RedisConnectionInfo::default().set_protocol(ProtocolVersion::RESP3).set_skip_set_lib_name();
    if let Some(user) = user {
        login = login.set_username(user);
    }
    if let Some(password) = password {
        login = login.set_password(password);
    }
    login
}
