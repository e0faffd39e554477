//! Converts a cluster of a kubeconfig to the settings of a connection.

use std::fs;
use std::path::Path;

use http::Uri;
use kube_client::Config;
use kube_client::config::{Cluster, ExecAuthCluster};
use lock_core::Result;

use super::values::{non_empty, path_in, unwrapped};
use crate::error::kube::{of_kubeconfig, unusable_kubeconfig};

const MAX_CA_BYTES: u64 = 1024 * 1024;

/// Drops the empty settings, and reads the CA. A credential plugin gets the cluster in this form too.
pub(super) fn resolve(cluster: &Cluster, directory: &Path) -> Result<ExecAuthCluster> {
    let cluster = Cluster {
        server: non_empty(&cluster.server),
        certificate_authority: path_in(directory, &cluster.certificate_authority),
        certificate_authority_data: unwrapped(&cluster.certificate_authority_data),
        proxy_url: non_empty(&cluster.proxy_url),
        tls_server_name: non_empty(&cluster.tls_server_name),
        ..cluster.clone()
    };
    // `kube` would read a file of any size.
    if cluster.certificate_authority_data.is_none()
        && let Some(path) = &cluster.certificate_authority
        && fs::metadata(path).is_ok_and(|file| file.len() > MAX_CA_BYTES)
    {
        let limit = MAX_CA_BYTES / 1024;
        return Err(unusable_kubeconfig(&format!("its certificate-authority exceeds the limit of {limit} KiB")));
    }
    ExecAuthCluster::try_from(&cluster).map_err(|error| of_kubeconfig(&error))
}

/// Returns the settings for anonymous requests to the cluster.
pub(super) fn to_config(cluster: &ExecAuthCluster) -> Result<Config> {
    let server = cluster.server.as_deref().ok_or_else(|| unusable_kubeconfig("its cluster has no server"))?;
    let mut config = Config::new(server_url(server)?);
    config.tls_server_name.clone_from(&cluster.tls_server_name);
    if let Some(proxy) = &cluster.proxy_url {
        config.proxy_url = Some(proxy.parse().map_err(|_| unusable_kubeconfig("its proxy-url is not a URL"))?);
    }
    config.accept_invalid_certs = cluster.insecure_skip_tls_verify == Some(true);
    if config.accept_invalid_certs {
        // Without a list, `kube` would load the system's CAs, and fail if there are none.
        config.root_cert = Some(Vec::new());
    } else if let Some(bundle) = &cluster.certificate_authority_data {
        config.root_cert = Some(certificates(bundle)?);
    }
    Ok(config)
}

fn server_url(server: &str) -> Result<Uri> {
    let url = if server.contains("://") { server.to_owned() } else { format!("https://{server}") };
    match url.parse::<Uri>() {
        Ok(url) if matches!(url.scheme_str(), Some("http" | "https")) => Ok(url),
        // It is not quoted, because it may have a password.
        _ => Err(unusable_kubeconfig("its server is not of the form https://HOST:PORT")),
    }
}

fn certificates(bundle: &[u8]) -> Result<Vec<Vec<u8>>> {
    let sections =
        pem::parse_many(bundle).map_err(|_| unusable_kubeconfig("its certificate-authority is not valid PEM"))?;
    Ok(sections.into_iter().filter(|section| section.tag() == "CERTIFICATE").map(pem::Pem::into_contents).collect())
}
