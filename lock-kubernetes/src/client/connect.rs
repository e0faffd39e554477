//! The built-in client, configured by a kubeconfig or by the pod.

use std::sync::{Arc, Mutex};

use http::{Request, Response, StatusCode, header};
use kube_client::client::{AuthError, Body};
use lock_cas::on_background;
use lock_core::internal::Login;
use lock_core::kit::locked;
use lock_core::{Effect, Error, ErrorKind, Result, Tls};

use super::cluster::ClusterSource;
use super::login::{self, ConnectionSettings, Credentials};
use super::{Client, Transport};
use crate::config::KubernetesConfig;
use crate::error::{BoxError, kube as error};

impl Client {
    pub(crate) async fn configured(config: &KubernetesConfig) -> Result<Client> {
        let source = Arc::new(ClusterSource::open(config).await?);
        // `kube` accepts no provider, and panics if the program has two and no default.
        Tls::install_provider()?;
        let server = source.server();
        let timeout = config.login_timeout;
        let fetch = move |is_first: bool| {
            let source = source.clone();
            async move {
                let cluster = if is_first { source.last() } else { source.reload().await };
                login::log_in(cluster, is_first, timeout).await
            }
        };
        let login = Login::start(fetch).await?;
        let session = Arc::new(Session { server: server.clone(), login, pool: Mutex::default() });
        let (first, resetting) = (session.clone(), session.clone());
        on_background(async move { first.pool(first.login.credentials().await?.connection).await }).await?;
        let transport = Transport::new(session, Session::send).with_reset(move || *locked(&resetting.pool) = None);
        Ok(Client::new(transport, server, config.namespace.clone()))
    }
}

struct Session {
    server: String,
    login: Login<Credentials>,
    pool: Mutex<Option<Pool>>,
}

struct Pool {
    connections: kube_client::Client,
    settings: Arc<ConnectionSettings>,
}

impl Session {
    async fn send(self: Arc<Self>, mut request: Request<Body>) -> Result<Response<Body>, BoxError> {
        let Credentials { authorization, connection, is_from_plugin } = self.login.credentials().await?;
        if let Some(authorization) = authorization {
            request.headers_mut().insert(header::AUTHORIZATION, authorization);
        }
        // The first settings were usable, so these may have been read in the middle of a rotation.
        let pool = self.pool(connection).await.map_err(|error| {
            self.login.refresh();
            Error::refused(ErrorKind::Denied, error.to_string())
        })?;
        let response = pool.send(request).await.map_err(|error| self.failure(error))?;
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
    async fn pool(&self, settings: Arc<ConnectionSettings>) -> Result<kube_client::Client> {
        if let Some(pool) = &mut *locked(&self.pool)
            && (Arc::ptr_eq(&pool.settings, &settings) || pool.settings.identity == settings.identity)
        {
            pool.settings = settings;
            return Ok(pool.connections.clone());
        }
        let cluster = settings.cluster.clone();
        // This reads files, and may run an `auth-provider`.
        let built = tokio::task::spawn_blocking(move || kube_client::Client::try_from(cluster).map_err(Box::new)).await;
        let built =
            built.map_err(|_| Error::invalid_config("cannot build a Kubernetes client; check the kubeconfig"))?;
        let connections = built.map_err(|error| error::of_client(&self.server, &error, Effect::None))?;
        *locked(&self.pool) = Some(Pool { connections: connections.clone(), settings });
        Ok(connections)
    }
}
