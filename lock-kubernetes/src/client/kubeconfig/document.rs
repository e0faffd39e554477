//! [`Document`]: one YAML document of a kubeconfig.
//!
//! Go reads a missing value, null and `""` alike, and kubectl writes all three. The types of `kube` require some values,
//! so one unused entry could make them refuse the whole file. Here every value is optional, and only the entries in use
//! are converted. Going through a generic value instead would turn names such as `no` or `1.10` into other types.

use std::path::PathBuf;

use kube_client::config::Cluster;
use serde::Deserialize;

use super::user::User;
use super::values::{List, items};

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Document {
    /// Where its relative paths start.
    #[serde(skip)]
    pub(super) directory: PathBuf,
    pub(super) current_context: Option<String>,
    contexts: List<NamedContext>,
    clusters: List<NamedCluster>,
    users: List<NamedUser>,
}

#[derive(Deserialize)]
struct NamedContext {
    name: Option<String>,
    context: Option<Context>,
}

#[derive(Deserialize)]
struct NamedCluster {
    name: Option<String>,
    cluster: Option<Cluster>,
}

#[derive(Deserialize)]
struct NamedUser {
    name: Option<String>,
    user: Option<User>,
}

#[derive(Deserialize)]
pub(super) struct Context {
    pub(super) cluster: Option<String>,
    pub(super) user: Option<String>,
}

impl Document {
    pub(super) fn context(&self, name: &str) -> Option<&Context> {
        items(&self.contexts).find(|entry| entry.name.as_deref() == Some(name))?.context.as_ref()
    }

    pub(super) fn cluster(&self, name: &str) -> Option<&Cluster> {
        items(&self.clusters).find(|entry| entry.name.as_deref() == Some(name))?.cluster.as_ref()
    }

    pub(super) fn user(&self, name: &str) -> Option<&User> {
        items(&self.users).find(|entry| entry.name.as_deref() == Some(name))?.user.as_ref()
    }
}
