//! The built-in client.

use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::{Request, Response, StatusCode, header};
use kube_client::Config;
use kube_client::client::{AuthError, Body};
use lock_cas::on_background;
use lock_core::internal::Login;
use lock_core::kit::locked;
use lock_core::{Effect, Error, Result, Tls};

use super::login::{self, Certificate, Credentials};
use super::{Client, Transport, kubeconfig};
use crate::config::KubernetesConfig;
use crate::error::{BoxError, kube as error};

impl Client {
    pub(crate) async fn configured(config: &KubernetesConfig) -> Result<Client> {
        let mut cluster = kubeconfig::cluster(config).await?;
        // `kube` accepts no provider, and panics if the program has two and no default.
        Tls::install_provider()?;
        let authority = cluster.cluster_url.authority().map_or("", |authority| authority.as_str());
        let server = authority.rsplit('@').next().unwrap_or_default().to_owned();
        let login = login::take(&mut cluster.auth_info, config.login_timeout).await?;
        let session = Arc::new(Session { cluster, server: server.clone(), login, pool: Mutex::default() });
        let (first, resetting) = (session.clone(), session.clone());
        on_background(async move { first.pool(first.credentials().await?.certificate).await }).await?;
        let transport = Transport::new(session, Session::send).with_reset(move || *locked(&resetting.pool) = None);
        Ok(Client::new(transport, server, config.namespace.clone()))
    }
}

struct Session {
    cluster: Config,
    server: String,
    login: Option<Login<Credentials>>,
    /// The connections, and the plugin's certificate that they present.
    pool: Mutex<Option<(kube_client::Client, Option<Certificate>)>>,
}

impl Session {
    async fn send(self: Arc<Self>, mut request: Request<Body>) -> Result<Response<Body>, BoxError> {
        let Credentials { authorization, certificate } = self.credentials().await?;
        if let Some(authorization) = authorization {
            request.headers_mut().insert(header::AUTHORIZATION, authorization);
        }
        let response = self.pool(certificate).await?.send(request).await.map_err(|error| match error {
            // A failed refresh of an `auth-provider`, whose message quotes its output.
            kube_client::Error::Service(error) => error
                .downcast::<AuthError>()
                .map_or_else(kube_client::Error::Service, |it| kube_client::Error::Auth(*it)),
            other => other,
        })?;
        if let (StatusCode::UNAUTHORIZED, Some(login)) = (response.status(), &self.login) {
            login.refresh();
        }
        Ok(response)
    }

    async fn credentials(&self) -> Result<Credentials> {
        match &self.login {
            Some(login) => login.credentials().await,
            None => Ok(Credentials::default()),
        }
    }

    /// Returns the connections for this certificate. The tasks of a new pool run on the current runtime.
    async fn pool(&self, certificate: Option<Certificate>) -> Result<kube_client::Client> {
        if let Some((pool, _)) = locked(&self.pool).as_ref().filter(|(_, presented)| *presented == certificate) {
            return Ok(pool.clone());
        }
        let mut cluster = self.cluster.clone();
        if let Some(Certificate { chain, key }) = &certificate {
            cluster.auth_info.client_certificate_data = Some(BASE64_STANDARD.encode(chain));
            cluster.auth_info.client_key_data = Some(BASE64_STANDARD.encode(key).into());
        }
        // This reads files, and may run an `auth-provider`.
        let built = tokio::task::spawn_blocking(move || kube_client::Client::try_from(cluster).map_err(Box::new)).await;
        let built =
            built.map_err(|_| Error::invalid_config("cannot build a Kubernetes client; check the kubeconfig"))?;
        let pool = built.map_err(|error| error::of_client(&self.server, &error, Effect::None))?;
        *locked(&self.pool) = Some((pool.clone(), certificate));
        Ok(pool)
    }
}
