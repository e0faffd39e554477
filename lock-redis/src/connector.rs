//! [`Connector`]: opens connections.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use lock_core::{CredentialsProvider, Effect, Error, ErrorKind, Result};
use redis::aio::MultiplexedConnection;
use redis::io::tcp::{TcpSettings, socket2::TcpKeepalive};
use redis::{
    AsyncConnectionConfig, Client, Cmd, ConnectionAddr, FromRedisValue, IntoConnectionInfo, ProtocolVersion,
    RedisConnectionInfo, RedisError, RedisResult,
};

use crate::config::RedisConfig;
use crate::endpoint::Endpoint;
use crate::error;
use crate::handle::Handle;
use crate::login::{EnvPassword, likely_mistake};
use crate::primary::Primary;
use crate::subscriptions::Subscriptions;
use crate::tls::TlsSettings;
use crate::topology::Topology;

/// Opens connections to one endpoint: address, login, TLS and time limit.
#[derive(Clone)]
pub(crate) struct Connector {
    endpoint: Endpoint,
    tls: Option<TlsSettings>,
    login: RedisConnectionInfo,
    sentinel_login: RedisConnectionInfo,
    /// Asked for the login at each new connection, in place of that above.
    credentials: Option<CredentialsProvider>,
    env_passwords: Vec<EnvPassword>,
    timeout: Duration,
    is_cluster: bool,
    durable: Option<bool>,
    /// Shared by all connectors of a store.
    primary: Arc<Primary>,
    /// A connection of the program, in place of new ones.
    #[cfg(feature = "redis-connection")]
    own: Option<Handle>,
}

impl Connector {
    /// A connector for a configuration. For a cluster it leads to the first seed.
    ///
    /// # Errors
    ///
    /// Invalid configuration if the certificates cannot be read.
    pub(crate) fn new(config: &RedisConfig) -> Result<Connector> {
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
        let login = |user: &Option<String>, password: &Option<String>| {
            let mut login = RedisConnectionInfo::default().set_protocol(ProtocolVersion::RESP3).set_skip_set_lib_name();
            if let Some(user) = user {
                login = login.set_username(user);
            }
            if let Some(password) = password {
                login = login.set_password(password);
            }
            login
        };
        Ok(Connector {
            endpoint,
            tls: TlsSettings::load(config)?,
            login: login(&config.user, &config.password).set_db(i64::from(config.database)),
            // A user without a password has never been sent to the sentinels.
            sentinel_login: login(
                &config.sentinel_password.as_ref().and(config.sentinel_user.clone()),
                &config.sentinel_password,
            ),
            credentials: config.credentials.clone(),
            env_passwords: config.env_passwords.clone(),
            timeout: config.connect_timeout,
            is_cluster: matches!(config.topology, Topology::Cluster(_)),
            durable: config.durable,
            primary: Arc::default(),
            #[cfg(feature = "redis-connection")]
            own: None,
        })
    }

    /// A connector that gives this connection of the program.
    #[cfg(feature = "redis-connection")]
    pub(crate) fn over(self, connection: Handle) -> Connector {
        Connector { own: Some(connection), ..self }
    }

    /// The same settings for another server.
    pub(crate) fn for_address(&self, host: &str, port: u16) -> Connector {
        self.for_endpoint(Endpoint::Address(host.to_owned(), port))
    }

    /// The same settings for another endpoint.
    pub(crate) fn for_endpoint(&self, endpoint: Endpoint) -> Connector {
        Connector { endpoint, ..self.clone() }
    }

    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    pub(crate) fn tls(&self) -> Option<&TlsSettings> {
        self.tls.as_ref()
    }

    /// Time limit for connecting.
    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// True if the servers are nodes of a cluster.
    pub(crate) fn is_cluster(&self) -> bool {
        self.is_cluster
    }

    /// The operator's declaration of durability.
    pub(crate) fn durable(&self) -> Option<bool> {
        self.durable
    }

    /// The master that all connections share; `None` on a cluster.
    pub(crate) fn primary(&self) -> Option<&Primary> {
        (!self.is_cluster).then_some(&self.primary)
    }

    /// Connects, and returns the endpoint that was reached: with sentinels the address of the
    /// master. The connect time-out covers all servers that are asked on the way.
    ///
    /// # Errors
    ///
    /// Unavailable, timed out, denied or invalid configuration.
    pub(crate) async fn connect(&self, subscriptions: Arc<Subscriptions>) -> Result<(Handle, Endpoint)> {
        #[cfg(feature = "redis-connection")]
        if let Some(own) = &self.own {
            return Ok((own.clone(), self.endpoint.clone()));
        }
        let connecting = async {
            let login = &*self.login().await?;
            let address = match &self.endpoint {
                Endpoint::Address(host, port) => self.address(host, *port),
                Endpoint::Socket(path) => ConnectionAddr::Unix(path.clone()),
                Endpoint::Master { sentinels, service } => {
                    return self.connect_to_master(sentinels, service, login, subscriptions).await;
                }
                Endpoint::Own => {
                    return Err(Error::invalid_config("no connection was provided; use RedisStore::from_connection"));
                }
            };
            Ok((self.open(address, login, subscriptions).await?, self.endpoint.clone()))
        };
        let answer = tokio::time::timeout(self.timeout, connecting).await;
        answer
            .unwrap_or_else(|_| {
                Err(Error::no_answer(format_args!("{}: connecting", self.endpoint), self.timeout, Effect::None))
            })
            .map(|(connection, endpoint)| (Handle::Multiplexed(connection), endpoint))
    }

    /// The login that is right now.
    async fn login(&self) -> Result<Cow<'_, RedisConnectionInfo>> {
        let Some(provider) = &self.credentials else { return Ok(Cow::Borrowed(&self.login)) };
        let credentials = provider.credentials(self.timeout).await?;
        let login = self.login.clone().set_password(credentials.password());
        Ok(Cow::Owned(match credentials.user() {
            Some(user) => login.set_username(user),
            None => login,
        }))
    }

    fn address(&self, host: &str, port: u16) -> ConnectionAddr {
        match &self.tls {
            None => ConnectionAddr::Tcp(host.to_owned(), port),
            Some(tls) => tls.address(host, port),
        }
    }

    /// Connects and logs in. A password from the environment may be meant for another server, so it is sent only
    /// if this server asks for one, or the login names a user.
    async fn open(
        &self,
        address: ConnectionAddr,
        login: &RedisConnectionInfo,
        subscriptions: Arc<Subscriptions>,
    ) -> Result<MultiplexedConnection> {
        let mut passwords = self.env_passwords.iter().filter(|_| login.password().is_none());
        let mut from_env = login.username().and_then(|_| passwords.next());
        loop {
            let login = from_env.map_or_else(|| login.clone(), |env| login.clone().set_password(&env.password));
            // Boxed, because the nested futures would exceed the compiler's recursion limit.
            let error = match self.open_as(address.clone(), &login, subscriptions.clone()).boxed().await {
                Ok(connection) => return Ok(connection),
                Err(error) => error,
            };
            match passwords.next() {
                Some(next) if error::needs_password(&error) || error::is_wrong_password(&error) => {
                    from_env = Some(next)
                }
                _ => return Err(self.explain(&error, &login, from_env)),
            }
            subscriptions.reopen();
        }
    }

    /// The error of connecting, with what the settings tell about its cause.
    fn explain(&self, error: &RedisError, login: &RedisConnectionInfo, from_env: Option<&EnvPassword>) -> Error {
        let failure = error::classify_connect(&self.endpoint.to_string(), error);
        let hint = match (error::tls_cause(error), from_env) {
            (Some(rustls::Error::InvalidCertificate(why)), _) => self.tls().and_then(|tls| tls.remedy(why)),
            _ if !error::is_wrong_password(error) => None,
            (_, Some(env)) => Some(format!("the password is from {}", env.variable)),
            (_, None) => likely_mistake(login).map(str::to_owned),
        };
        match hint {
            Some(hint) => Error::refused(failure.kind(), format!("{failure}; {hint}")),
            None => failure,
        }
    }

    async fn open_as(
        &self,
        address: ConnectionAddr,
        login: &RedisConnectionInfo,
        subscriptions: Arc<Subscriptions>,
    ) -> RedisResult<MultiplexedConnection> {
        // No Nagle delay for small messages; keepalive notices a host that vanished.
        let keepalive = TcpKeepalive::new().with_time(Duration::from_secs(5)).with_interval(Duration::from_secs(2));
        let tcp = TcpSettings::default().set_nodelay(true).set_keepalive(keepalive);
        let is_tls = matches!(address, ConnectionAddr::TcpTls { .. });
        let info = address.into_connection_info()?;
        let info = info.set_redis_settings(login.clone()).set_tcp_settings(tcp);
        let client = match &self.tls {
            Some(tls) if is_tls => tls.client(info),
            _ => Client::open(info),
        };
        // Each call sets its own deadline.
        let settings = AsyncConnectionConfig::new()
            .set_connection_timeout(None)
            .set_response_timeout(None)
            .set_push_sender(move |push| {
                subscriptions.on_push(&push);
                Ok::<(), ()>(())
            });
        client?.get_multiplexed_async_connection_with_config(&settings).await
    }

    /// Asks all sentinels at once for the master, and connects to the one that most of them name
    /// and that reports the role of a master itself. A sentinel can be behind, and a former
    /// master that comes back still takes itself for one.
    async fn connect_to_master(
        &self,
        sentinels: &[(String, u16)],
        service: &str,
        login: &RedisConnectionInfo,
        subscriptions: Arc<Subscriptions>,
    ) -> Result<(MultiplexedConnection, Endpoint)> {
        let (host, port) = self.nominated_master(sentinels, service).await?;
        let mut connection = self.open(self.address(&host, port), login, subscriptions).await?;
        let master = Endpoint::Address(host, port);
        if query_role(&mut connection).await.is_some_and(|role| role != "master") {
            let text = format!("{}: {master} is no longer the master", self.endpoint);
            return Err(Error::refused(ErrorKind::Unavailable, text));
        }
        Ok((connection, master))
    }

    /// The master that a majority of the responding sentinels names. Polling stops when more than half of all
    /// sentinels agree, or after half of the connect time-out, since one may be gone.
    async fn nominated_master(&self, sentinels: &[(String, u16)], service: &str) -> Result<(String, u16)> {
        let unavailable = |why: &str| Error::refused(ErrorKind::Unavailable, format!("{}: {why}", self.endpoint));
        let mut last = unavailable("no sentinel knows this service");
        let mut queries = tokio::task::JoinSet::new();
        for (host, port) in sentinels {
            let (sentinel, service) = (self.for_address(host, *port), service.to_owned());
            queries.spawn(async move { sentinel.ask_sentinel::<Option<(String, u16)>>(&master_query(&service)).await });
        }
        let mut votes: Vec<((String, u16), usize)> = Vec::new();
        let polling = async {
            while let Some(answer) = queries.join_next().await {
                match answer {
                    Ok(Ok(Some(master))) => match votes.iter_mut().find(|(other, _)| *other == master) {
                        Some((_, count)) => *count += 1,
                        None => votes.push((master, 1)),
                    },
                    Ok(Err(error)) => last = error,
                    Ok(Ok(None)) | Err(_) => {}
                }
                if votes.iter().any(|(_, count)| *count > sentinels.len() / 2) {
                    break;
                }
            }
        };
        // On a time-out the votes that have arrived count.
        let _ = tokio::time::timeout(self.timeout / 2, polling).await;
        let total: usize = votes.iter().map(|(_, count)| count).sum();
        match votes.into_iter().find(|(_, count)| *count > total / 2) {
            Some((master, _)) => Ok(master),
            None if total > 0 => Err(unavailable("the sentinels disagree about the master")),
            None => Err(last),
        }
    }

    /// The answer of the sentinel at this address, over a connection of its own.
    ///
    /// # Errors
    ///
    /// As [`connect`](Connector::connect).
    pub(crate) async fn ask_sentinel<T: FromRedisValue>(&self, query: &Cmd) -> Result<T> {
        let answer = query.query_async(&mut self.open_sentinel(Arc::default()).await?).await;
        answer.map_err(|error| error::classify_connect(&self.endpoint.to_string(), &error))
    }

    /// Connects to the sentinel at this address.
    pub(crate) async fn open_sentinel(&self, subscriptions: Arc<Subscriptions>) -> Result<MultiplexedConnection> {
        let Endpoint::Address(host, port) = &self.endpoint else {
            return Err(Error::invalid_config(format!("{} is not a sentinel address", self.endpoint)));
        };
        self.open(self.address(host, *port), &self.sentinel_login, subscriptions).await
    }
}

/// Asks a sentinel for the address of a service's master.
pub(crate) fn master_query(service: &str) -> Cmd {
    let mut query = redis::cmd("SENTINEL");
    query.arg("get-master-addr-by-name").arg(service);
    query
}

/// The role that a server reports; `None` if this user may not ask. The first write then fails on
/// a replica.
pub(crate) async fn query_role(connection: &mut MultiplexedConnection) -> Option<String> {
    let role: Vec<redis::Value> = redis::cmd("ROLE").query_async(connection).await.ok()?;
    redis::from_redis_value(role.into_iter().next()?).ok()
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connector").field("endpoint", &self.endpoint).finish_non_exhaustive()
    }
}
