//! [`User`]: a user of a kubeconfig, and its conversion to the type of `kube`.

use std::collections::HashMap;
use std::path::Path;

use http::HeaderValue;
use kube_client::config::{AuthInfo, AuthProviderConfig, ExecAuthCluster, ExecConfig, ExecInteractiveMode};
use lock_core::Result;
use serde::Deserialize;

use super::values::{List, items, non_empty, path_in, texts, unwrapped};
use crate::error::kube::unusable_kubeconfig;

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct User {
    username: Option<String>,
    password: Option<String>,
    token: Option<String>,
    #[serde(rename = "tokenFile")]
    token_file: Option<String>,
    client_certificate: Option<String>,
    client_certificate_data: Option<String>,
    client_key: Option<String>,
    client_key_data: Option<String>,
    #[serde(rename = "as")]
    as_user: Option<String>,
    as_uid: Option<String>,
    as_groups: List<String>,
    as_user_extra: Option<HashMap<String, List<String>>>,
    auth_provider: Option<Provider>,
    exec: Option<Plugin>,
}

#[derive(Deserialize)]
struct Provider {
    name: Option<String>,
    config: Option<HashMap<String, Option<String>>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Plugin {
    api_version: Option<String>,
    command: Option<String>,
    args: List<String>,
    env: List<Variable>,
    interactive_mode: Option<String>,
    provide_cluster_info: Option<bool>,
}

#[derive(Deserialize)]
struct Variable {
    name: Option<String>,
    value: Option<String>,
}

impl User {
    pub(super) fn to_auth_info(&self, directory: &Path, cluster: &ExecAuthCluster) -> Result<AuthInfo> {
        let extra = self.as_user_extra.iter().flatten().map(|(key, values)| (key.clone(), texts(values)));
        Ok(AuthInfo {
            username: non_empty(&self.username),
            password: self.password.clone().map(Into::into),
            token: token("token", &self.token)?.map(Into::into),
            token_file: path_in(directory, &self.token_file),
            client_certificate: path_in(directory, &self.client_certificate),
            client_certificate_data: unwrapped(&self.client_certificate_data),
            client_key: path_in(directory, &self.client_key),
            client_key_data: unwrapped(&self.client_key_data).map(Into::into),
            impersonate: non_empty(&self.as_user),
            impersonate_uid: non_empty(&self.as_uid),
            impersonate_groups: Some(texts(&self.as_groups)),
            impersonate_user_extra: Some(extra.collect()),
            auth_provider: self.auth_provider.as_ref().map(Provider::to_config).transpose()?,
            exec: self.exec.as_ref().map(|plugin| plugin.to_config(cluster)),
            ..AuthInfo::default()
        })
    }
}

impl Provider {
    fn to_config(&self) -> Result<AuthProviderConfig> {
        let mut config = HashMap::new();
        for (key, value) in self.config.iter().flatten() {
            let value = if key.ends_with("-token") { token(key, value)? } else { non_empty(value) };
            if let Some(value) = value {
                config.insert(key.clone(), value);
            }
        }
        Ok(AuthProviderConfig { name: self.name.clone().unwrap_or_default(), config, ..AuthProviderConfig::default() })
    }
}

impl Plugin {
    fn to_config(&self, cluster: &ExecAuthCluster) -> ExecConfig {
        let mut env = Vec::new();
        for variable in items(&self.env) {
            let Some(name) = non_empty(&variable.name) else { continue };
            let value = variable.value.clone().unwrap_or_default();
            env.push(HashMap::from([("name".to_owned(), name), ("value".to_owned(), value)]));
        }
        let interactive_mode = match self.interactive_mode.as_deref() {
            Some("Never") => ExecInteractiveMode::Never,
            _ => ExecInteractiveMode::IfAvailable,
        };
        ExecConfig {
            api_version: non_empty(&self.api_version),
            command: non_empty(&self.command),
            args: Some(texts(&self.args)),
            env: Some(env),
            interactive_mode: Some(interactive_mode),
            provide_cluster_info: self.provide_cluster_info == Some(true),
            cluster: Some(cluster.clone()),
            ..ExecConfig::default()
        }
    }
}

/// Returns a token without its final line end. `kube` panics on one that does not fit into a header.
fn token(key: &str, setting: &Option<String>) -> Result<Option<String>> {
    let token = setting.as_deref().unwrap_or_default().trim();
    if token.is_empty() {
        return Ok(None);
    }
    if HeaderValue::from_str(token).is_err() {
        return Err(unusable_kubeconfig(&format!("its {} has a line end or a control character", key.escape_debug())));
    }
    Ok(Some(token.to_owned()))
}
