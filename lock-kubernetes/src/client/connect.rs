//! The built-in client, which finds the cluster and the credentials.

use std::env;

use kube_client::Config;
use kube_client::config::{KubeConfigOptions, Kubeconfig};
use lock_core::{Effect, Error, Result, Tls};

use super::{Client, Transport};
use crate::config::KubernetesConfig;
use crate::error::kube as error;

impl Client {
    /// Builds a client whose tasks run on the current runtime.
    pub(crate) async fn configured(config: KubernetesConfig) -> Result<Client> {
        let cluster = cluster(&config).await?;
        // `kube` accepts no provider, and panics if the program has two and no default.
        Tls::install_provider()?;
        let authority = cluster.cluster_url.authority().map_or("", |authority| authority.as_str());
        let server = authority.rsplit('@').next().unwrap_or_default().to_owned();
        let name = server.clone();
        // This may run a credential plugin.
        let build = move || cluster.try_into().map_err(|error| error::of_client(&name, &error, Effect::None));
        let interrupted = |_| Error::invalid_config("cannot build a Kubernetes client; check the kubeconfig");
        let client: kube_client::Client = tokio::task::spawn_blocking(build).await.map_err(interrupted)??;
        let transport = Transport::new(client, |client, request| async move { client.send(request).await });
        Ok(Client::new(transport, server, config.namespace))
    }
}

async fn cluster(config: &KubernetesConfig) -> Result<Config> {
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
    let is_set = |name: &str| env::var_os(name).is_some_and(|value| !value.is_empty());
    let kubeconfig = match &config.kubeconfig {
        Some(path) => Kubeconfig::read_from(path),
        None if config.context.is_none() && !is_set("KUBECONFIG") && is_set("KUBERNETES_SERVICE_HOST") => {
            return Config::incluster().map_err(|error| {
                Error::invalid_config(format!(
                    "cannot use the pod's service account ({error}); set automountServiceAccountToken, or kubeconfig="
                ))
            });
        }
        None => Kubeconfig::read(),
    };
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
