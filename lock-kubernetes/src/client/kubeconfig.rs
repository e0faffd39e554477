//! Finds the cluster and the user, in a kubeconfig or in the pod.

use std::env;
use std::path::PathBuf;

use kube_client::Config;
use kube_client::config::{KubeConfigOptions, Kubeconfig, KubeconfigError};
use lock_core::{Error, Result};

use crate::config::KubernetesConfig;
use crate::error::kube as error;

pub(super) async fn cluster(config: &KubernetesConfig) -> Result<Config> {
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
