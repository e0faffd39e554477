//! [`ClusterSource`]: finds the cluster and the user, in a kubeconfig or in the pod.

use std::sync::Mutex;

use http::Uri;
use kube_client::Config;
use kube_client::config::KubeConfigOptions;
use lock_core::kit::locked;
use lock_core::{Error, Result};
use tokio::runtime::Handle;

use super::kubeconfig;
use crate::config::KubernetesConfig;
use crate::error::kube as error;

/// The settings of one cluster, which can be read again for a rotated login.
///
/// A store stays with its first context and server. Otherwise `kubectl config use-context` would move its locks, or
/// send it the login of another cluster.
pub(super) struct ClusterSource {
    /// Its context is the one that was current at first.
    config: KubernetesConfig,
    /// The server in the kubeconfig or the pod.
    named_server: Uri,
    /// The server to connect to.
    server: Uri,
    last: Mutex<Config>,
}

impl ClusterSource {
    pub(super) async fn open(config: &KubernetesConfig) -> Result<ClusterSource> {
        let (cluster, context) = load(config).await?;
        let named_server = cluster.cluster_url.clone();
        let server = match &config.server {
            Some(server) => {
                let parsed = if server.starts_with("https://") { server.parse::<Uri>().ok() } else { None };
                parsed.ok_or_else(|| Error::invalid_config("invalid server=; use https://HOST:PORT"))?
            }
            None => named_server.clone(),
        };
        let config = KubernetesConfig { context, ..config.clone() };
        Ok(ClusterSource { config, named_server, server, last: Mutex::new(cluster) })
    }

    /// The host and port, for messages.
    pub(super) fn server(&self) -> String {
        let authority = self.server.authority().map_or("", |authority| authority.as_str());
        authority.rsplit('@').next().unwrap_or_default().to_owned()
    }

    /// The settings that were read last.
    pub(super) fn last(&self) -> Config {
        let mut cluster = locked(&self.last).clone();
        cluster.cluster_url = self.server.clone();
        cluster
    }

    /// Reads the settings again. The last ones stay in use while the files are invalid or name another server.
    pub(super) async fn reload(&self) -> Config {
        let config = self.config.clone();
        // A slow disk must not delay the renewals on this runtime.
        let loaded = tokio::task::spawn_blocking(move || Handle::current().block_on(load(&config))).await;
        if let Ok(Ok((cluster, _))) = loaded
            && cluster.cluster_url == self.named_server
        {
            *locked(&self.last) = cluster;
        }
        self.last()
    }
}

/// Returns the settings, and the name of their context if they are from a kubeconfig.
///
/// Unlike `Config::infer`, this never falls back from a broken kubeconfig to another cluster, where the same names
/// would be different locks.
async fn load(config: &KubernetesConfig) -> Result<(Config, Option<String>)> {
    if config.uses_service_account() {
        let cluster = Config::incluster().map_err(|error| {
            Error::invalid_config(format!(
                "cannot use the pod's service account ({error}); set automountServiceAccountToken, or kubeconfig="
            ))
        })?;
        return Ok((cluster, None));
    }
    let kubeconfig = kubeconfig::read(config.kubeconfig.as_deref())?;
    let clusters = kubeconfig.clusters.iter().filter_map(|named| named.cluster.as_ref());
    let proxies: Vec<Uri> = clusters.filter_map(|cluster| cluster.proxy_url.as_ref()?.parse().ok()).collect();
    let context = config.context.clone().or_else(|| kubeconfig.current_context.clone());
    let options = KubeConfigOptions { context: context.clone(), ..KubeConfigOptions::default() };
    let loaded = Config::from_custom_kubeconfig(kubeconfig, &options).await;
    let mut cluster = loaded.map_err(|error| error::of_kubeconfig(&error))?;
    // The client would apply HTTPS_PROXY without regard to NO_PROXY.
    cluster.proxy_url.take_if(|proxy| !proxies.contains(proxy));
    Ok((cluster, context))
}
