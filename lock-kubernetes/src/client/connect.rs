//! The built-in client, configured by a kubeconfig or by the pod.

use std::sync::{Arc, Mutex};

use http::{Request, Response, StatusCode, header};
use kube_client::client::{AuthError, Body};
use lock_cas::on_background;
use lock_core::kit::{LastAccepted, Login, locked};
use lock_core::{Effect, Error, ErrorKind, Result, Tls};

use super::cluster::ClusterSource;
use super::login::{self, ConnectionSettings, Credentials};
use super::{Client, Transport, stack};
use crate::config::KubernetesConfig;
use crate::error::{BoxError, kube as error};

/// One for the current credentials, and one for those that were accepted last.
const MAX_POOLS: usize = 2;

impl Client {
    pub(crate) async fn configured(config: &KubernetesConfig) -> Result<Client> {
        let source = Arc::new(ClusterSource::open(config)?);
        // `kube` accepts no provider, and panics if the program has two and no default.
        Tls::install_provider()?;
        let server = source.server();
        let is_encrypted = source.is_encrypted();
        let timeout = config.login_timeout;
        let fetch = move |is_first: bool| {
            let source = source.clone();
            async move {
                let cluster = if is_first { source.last() } else { source.reload().await };
                login::log_in(cluster, is_first, timeout).await
            }
        };
        let login = Login::start(fetch).await?;
        let session = Arc::new(Session {
            server: server.clone(),
            is_encrypted,
            login,
            accepted: LastAccepted::default(),
            pools: Mutex::default(),
        });
        let first = session.clone();
        let resetting = session.clone();
        on_background(async move { first.route(first.login.credentials().await?.connection).await }).await?;
        let transport = Transport::new(session, Session::send).with_reset(move || resetting.reset());
        Ok(Client::new(transport, server, config.namespace.clone()))
    }
}

struct Session {
    server: String,
    is_encrypted: bool,
    login: Login<Credentials>,
    accepted: LastAccepted<Credentials>,
    /// The most recently used is first.
    pools: Mutex<Vec<Pool>>,
}

struct Pool {
    connections: kube_client::Client,
    settings: Arc<ConnectionSettings>,
    /// The next request tries a new pool.
    should_be_replaced: bool,
}

/// Which pool a request uses.
enum Choice {
    Open(kube_client::Client),
    /// A new one, because it is the first request after a reset.
    Trial,
    /// A new one, because there is none for its settings.
    Missing,
}

/// The connections on which a request is sent.
struct Route {
    connections: kube_client::Client,
    /// They are new, and replace the pool with the same settings once the server has answered on them.
    is_trial: bool,
}

impl Session {
    /// Makes the next request try new connections. The old ones are kept until it has an answer, because they may be
    /// the only ones that work, as at a load balancer that is full or draining.
    fn reset(&self) {
        for pool in locked(&self.pools).iter_mut() {
            pool.should_be_replaced = true;
        }
    }

    /// Sends the request with the current credentials, and after a refusal of access with the last accepted ones. A
    /// refused request has had no effect, so a write can be repeated.
    async fn send(self: Arc<Self>, request: Request<Vec<u8>>) -> Result<Response<Body>, BoxError> {
        let current = self.login.credentials().await?;
        let reply = self.send_with(current.clone(), request.clone()).await;
        if is_accepted(&reply) {
            self.accepted.accept(&self.server, current);
            return reply;
        }
        let Some(refusal) = self.refusal(&reply) else { return reply };
        let Some(previous) = self.accepted.fallbacks(&self.server, &current).pop() else { return reply };
        let second_reply = self.send_with(previous.clone(), request).await;
        if is_accepted(&second_reply) {
            self.accepted.accept_fallback(&self.server, previous, current, &refusal);
        }
        // A create that is forbidden to the previous credentials is repeated as an update, so that status must be kept.
        let is_rejected = second_reply.as_ref().is_ok_and(|response| response.status() == StatusCode::UNAUTHORIZED);
        if is_rejected { reply } else { second_reply }
    }

    /// Returns the error if the reply is a refusal of access.
    fn refusal(&self, reply: &Result<Response<Body>, BoxError>) -> Option<Error> {
        match reply.as_ref().map(Response::status) {
            Ok(status @ (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)) => {
                Some(Error::refused(ErrorKind::Denied, format!("{} answered {status}", self.server)))
            }
            Ok(_) => None,
            Err(error) => {
                let error = crate::error::of_client(&self.server, error, Effect::None);
                if error.kind() == ErrorKind::Denied { Some(error) } else { None }
            }
        }
    }

    async fn send_with(&self, credentials: Credentials, request: Request<Vec<u8>>) -> Result<Response<Body>, BoxError> {
        let Credentials { authorization, connection, is_from_plugin } = credentials;
        let mut request = request.map(Body::from);
        if let Some(authorization) = authorization {
            request.headers_mut().insert(header::AUTHORIZATION, authorization);
        }
        // The first settings were usable, so these may have been read in the middle of a rotation.
        let route = self.route(connection.clone()).await.map_err(|error| {
            self.login.refresh();
            Error::refused(ErrorKind::Denied, error.to_string())
        })?;
        let response = route.connections.send(request).await.map_err(|error| self.failure(error))?;
        if route.is_trial {
            self.keep(route.connections, connection);
        }
        if response.status() == StatusCode::UNAUTHORIZED && !self.is_encrypted {
            let server = &self.server;
            let text =
                format!("{server} requires a login, which is sent only over https; correct the kubeconfig's server");
            return Err(Error::refused(ErrorKind::Denied, text).into());
        }
        // An incomplete kubeconfig makes the requests anonymous, and those are forbidden. A plugin's output has been
        // checked, and running it for each missing privilege would be slow.
        let may_be_anonymous = response.status() == StatusCode::FORBIDDEN && !is_from_plugin;
        if response.status() == StatusCode::UNAUTHORIZED || may_be_anonymous {
            self.login.refresh();
        }
        Ok(response)
    }

    /// Renews the login if the request failed because of it, as with a refused certificate.
    fn failure(&self, error: kube_client::Error) -> kube_client::Error {
        let error = match error {
            // A failed refresh of an `auth-provider`, whose message quotes its output.
            kube_client::Error::Service(error) => error
                .downcast::<AuthError>()
                .map_or_else(kube_client::Error::Service, |it| kube_client::Error::Auth(*it)),
            other => other,
        };
        if error::of_client(&self.server, &error, Effect::None).kind() == ErrorKind::Denied {
            self.login.refresh();
        }
        error
    }

    /// Returns the connections for these settings. The tasks of a new pool run on the current runtime.
    async fn route(&self, settings: Arc<ConnectionSettings>) -> Result<Route> {
        let is_trial = match self.choose(&settings) {
            Choice::Open(connections) => return Ok(Route { connections, is_trial: false }),
            Choice::Trial => true,
            Choice::Missing => false,
        };
        let cluster = settings.cluster.clone();
        let built = tokio::task::spawn_blocking(move || stack::build(cluster)).await;
        let built =
            built.map_err(|_| Error::invalid_config("cannot build a Kubernetes client; check the kubeconfig"))?;
        let connections = built.map_err(|error| error::of_client(&self.server, &error, Effect::None))?;
        if !is_trial {
            self.keep(connections.clone(), settings);
        }
        Ok(Route { connections, is_trial })
    }

    fn choose(&self, settings: &Arc<ConnectionSettings>) -> Choice {
        let mut pools = locked(&self.pools);
        let Some(position) = pools.iter().position(|pool| pool.settings.has_identity_of(settings)) else {
            return Choice::Missing;
        };
        pools.swap(0, position);
        let pool = &mut pools[0];
        // The next comparison is then one of addresses.
        pool.settings = settings.clone();
        if pool.should_be_replaced {
            pool.should_be_replaced = false;
            return Choice::Trial;
        }
        Choice::Open(pool.connections.clone())
    }

    /// Makes these connections the pool for their settings.
    fn keep(&self, connections: kube_client::Client, settings: Arc<ConnectionSettings>) {
        let mut pools = locked(&self.pools);
        pools.retain(|pool| !pool.settings.has_identity_of(&settings));
        pools.insert(0, Pool { connections, settings, should_be_replaced: false });
        pools.truncate(MAX_POOLS);
    }
}

/// Only a success proves it, because a front end may send any other status without checking the credentials.
fn is_accepted(reply: &Result<Response<Body>, BoxError>) -> bool {
    reply.as_ref().is_ok_and(|response| response.status().is_success())
}
