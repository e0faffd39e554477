//! The built-in client, configured by a kubeconfig or by the pod.

use std::env;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::{Request, Response, StatusCode, header};
use kube_client::Config;
use kube_client::client::{AuthError, Body};
use kube_client::config::{KubeConfigOptions, Kubeconfig, KubeconfigError};
use lock_cas::on_background;
use lock_core::internal::Login;
use lock_core::kit::locked;
use lock_core::{Effect, Error, Result, Tls};

use super::login::{self, Certificate, Credentials};
use super::{Client, Transport};
use crate::config::KubernetesConfig;
use crate::error::{BoxError, kube as error};

impl Client {
    pub(crate) async fn configured(config: &KubernetesConfig) -> Result<Client> {
        let mut cluster = find_cluster(config).await?;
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

/// Finds the cluster and the user, in a kubeconfig or in the pod.
async fn find_cluster(config: &KubernetesConfig) -> Result<Config> {
    let mut cluster = load(config).await?;
    if let Some(server) = &config.server {
        let parsed = server.parse().ok().filter(|_| server.starts_with("https://"));
        cluster.cluster_url = parsed.ok_or_else(|| Error::invalid_config("invalid server=; use https://HOST:PORT"))?;
    }
    Ok(cluster)
}

/// Unlike `Config::infer`, this never falls back from a broken kubeconfig to another cluster, where the same names
/// would be different locks.
async fn load(config: &KubernetesConfig) -> Result<Config> {
    if config.uses_service_account() {
        return Config::incluster().map_err(|error| {
            Error::invalid_config(format!(
                "cannot use the pod's service account ({error}); set automountServiceAccountToken, or kubeconfig="
            ))
        });
    }
    let kubeconfig = config.kubeconfig.as_ref().map_or_else(read_default, Kubeconfig::read_from);
    let kubeconfig = kubeconfig.map_err(|error| error::of_kubeconfig(&error))?;
    let clusters = kubeconfig.clusters.iter().filter_map(|named| named.cluster.as_ref());
    let proxies: Vec<http::Uri> = clusters.filter_map(|cluster| cluster.proxy_url.as_ref()?.parse().ok()).collect();
    let options = KubeConfigOptions { context: config.context.clone(), ..KubeConfigOptions::default() };
    let loaded = Config::from_custom_kubeconfig(kubeconfig, &options).await;
    let mut cluster = loaded.map_err(|error| error::of_kubeconfig(&error))?;
    // The client would apply HTTPS_PROXY without regard to NO_PROXY.
    cluster.proxy_url.take_if(|proxy| !proxies.contains(proxy));
    Ok(cluster)
}

/// Skips the missing files of `KUBECONFIG`, as kubectl does, unless all are missing.
fn read_default() -> Result<Kubeconfig, KubeconfigError> {
    let list = env::var_os("KUBECONFIG").unwrap_or_default();
    let files: Vec<PathBuf> = env::split_paths(&list).filter(|path| path.try_exists().unwrap_or(true)).collect();
    if files.is_empty() {
        return Kubeconfig::read();
    }
    files.iter().try_fold(Kubeconfig::default(), |merged, file| merged.merge(Kubeconfig::read_from(file)?))
}
