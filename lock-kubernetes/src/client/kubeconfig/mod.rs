//! Finds a context's cluster and user in the kubeconfig, by the rules of kubectl.
//!
//! The loader of `kube` cannot be used. It takes `""` for a value, fails on an `HTTPS_PROXY` that it cannot parse, and
//! applies that variable to every cluster. With the feature `http-proxy`, which any crate of the program can enable, it
//! does the same with `NO_PROXY`.

mod cluster;
mod document;
mod files;
mod user;
mod values;

use std::path::Path;

use kube_client::Config;
use lock_core::Result;

use self::values::non_empty;
use crate::error::kube::unusable_kubeconfig;

/// Returns the settings of this context, or else of the current one, and its name.
///
/// If several files have the same name or a current context, the first one wins.
pub(super) fn load(file: Option<&Path>, context: Option<&str>) -> Result<(Config, String)> {
    let documents = files::read(file)?;
    let current = documents.iter().find_map(|document| non_empty(&document.current_context));
    let Some(name) = context.map(str::to_owned).or(current) else {
        return Err(unusable_kubeconfig("it has no current context"));
    };
    let Some(context) = documents.iter().find_map(|document| document.context(&name)) else {
        return Err(unusable_kubeconfig(&format!("it has no context {name:?}")));
    };

    let cluster_name = context.cluster.as_deref().unwrap_or_default();
    let found = documents.iter().find_map(|document| Some((document.cluster(cluster_name)?, &document.directory)));
    let Some((cluster, directory)) = found else {
        return Err(unusable_kubeconfig(&format!("it has no cluster {cluster_name:?} for the context {name:?}")));
    };
    let cluster = cluster::resolve(cluster, directory)?;
    let mut config = cluster::to_config(&cluster)?;

    // Without a user, the requests are anonymous.
    let user_name = context.user.as_deref().unwrap_or_default();
    let found = documents.iter().find_map(|document| Some((document.user(user_name)?, &document.directory)));
    if let Some((user, directory)) = found {
        config.auth_info = user.to_auth_info(directory, &cluster)?;
    }
    Ok((config, name))
}
