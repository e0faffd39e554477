//! [`ClusterSource`]: finds the cluster and the user, in a kubeconfig or in the pod.

use std::sync::Mutex;

use http::Uri;
use http::uri::Scheme;
use kube_client::Config;
use kube_client::config::AuthInfo;
use lock_core::kit::locked;
use lock_core::{Error, Result};

use super::kubeconfig;
use crate::config::KubernetesConfig;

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
    pub(super) fn open(config: &KubernetesConfig) -> Result<ClusterSource> {
        let (cluster, context) = load(config)?;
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

    pub(super) fn is_encrypted(&self) -> bool {
        self.server.scheme() == Some(&Scheme::HTTPS)
    }

    /// The settings that were read last. As in kubectl, they have no login unless the server uses TLS.
    pub(super) fn last(&self) -> Config {
        let mut cluster = locked(&self.last).clone();
        cluster.cluster_url = self.server.clone();
        if !self.is_encrypted() {
            let user = cluster.auth_info;
            // Impersonation is no secret. Without it, the requests would have all the privileges of `kubectl proxy`.
            cluster.auth_info = AuthInfo {
                impersonate: user.impersonate,
                impersonate_uid: user.impersonate_uid,
                impersonate_groups: user.impersonate_groups,
                impersonate_user_extra: user.impersonate_user_extra,
                ..AuthInfo::default()
            };
        }
        cluster
    }

    /// Reads the settings again. The last ones stay in use while the files are invalid or name another server.
    pub(super) async fn reload(&self) -> Config {
        let config = self.config.clone();
        // A slow disk must not delay the renewals on this runtime.
        let loaded = tokio::task::spawn_blocking(move || load(&config)).await;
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
fn load(config: &KubernetesConfig) -> Result<(Config, Option<String>)> {
    if config.uses_service_account() {
        let cluster = Config::incluster().map_err(|error| {
            Error::invalid_config(format!(
                "cannot use the pod's service account ({error}); set automountServiceAccountToken, or kubeconfig="
            ))
        })?;
        return Ok((cluster, None));
    }
    let (cluster, context) = kubeconfig::load(config.kubeconfig.as_deref(), config.context.as_deref())?;
    Ok((cluster, Some(context)))
}
