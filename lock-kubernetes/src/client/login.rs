//! The credentials that change while a client lives: those of a credential plugin or a token file.
//!
//! `kube` would run a plugin three times per client, never renew its certificate, and quote its output in errors.

use std::process::Command;
use std::time::{Duration, SystemTime};

use http::HeaderValue;
use kube_client::config::{AuthInfo, ExecConfig, ExecInteractiveMode};
use lock_core::internal::{CredentialHelper, Login, Renewal};
use lock_core::{Error, ErrorKind, Result};
use serde_json::{Value, json};

#[derive(Clone, Default)]
pub(super) struct Credentials {
    pub(super) authorization: Option<HeaderValue>,
    pub(super) certificate: Option<Certificate>,
}

/// A client certificate and its key, in PEM.
#[derive(Clone, PartialEq)]
pub(super) struct Certificate {
    pub(super) chain: String,
    pub(super) key: String,
}

/// Takes the token file and the plugin out of `user`, and logs in with the one that `kube` would have used.
pub(super) async fn take(user: &mut AuthInfo, timeout: Duration) -> Result<Option<Login<Credentials>>> {
    let has_password = user.username.is_some() && user.password.is_some();
    let is_fixed = user.auth_provider.is_some() || has_password || user.token.is_some();
    match (user.token_file.take(), user.exec.take()) {
        _ if is_fixed => Ok(None),
        (Some(path), _) => Login::start(move |_| std::future::ready(read_token(&path))).await.map(Some),
        (None, Some(plugin)) => Login::start(move |is_first| run(plugin.clone(), is_first, timeout)).await.map(Some),
        (None, None) => Ok(None),
    }
}

fn read_token(path: &str) -> Result<(Credentials, Renewal)> {
    let refused = |why: String| {
        Error::refused(ErrorKind::Denied, format!("cannot use the token file {path:?} ({why}); check the file"))
    };
    let token = std::fs::read_to_string(path).map_err(|error| refused(error.to_string()))?;
    let authorization = bearer(&token).ok_or_else(|| refused("it does not hold one token".to_owned()))?;
    Ok((Credentials { authorization: Some(authorization), certificate: None }, Renewal::Polled))
}

async fn run(plugin: ExecConfig, is_first: bool, timeout: Duration) -> Result<(Credentials, Renewal)> {
    let missing = || Error::invalid_config("the credential plugin has no command; check the kubeconfig");
    let mut command = Command::new(plugin.command.ok_or_else(missing)?);
    command.args(plugin.args.unwrap_or_default());
    command.envs(plugin.env.iter().flatten().filter_map(|entry| entry.get("name").zip(entry.get("value"))));
    // A later prompt would take the input of the user's own program.
    let may_prompt = is_first && plugin.interactive_mode != Some(ExecInteractiveMode::Never);
    let is_interactive = may_prompt && CredentialHelper::has_terminal();
    let mut spec = json!({ "interactive": is_interactive });
    if plugin.provide_cluster_info {
        spec["cluster"] = json!(plugin.cluster);
    }
    let request = json!({ "apiVersion": plugin.api_version, "kind": "ExecCredential", "spec": spec });
    command.env("KUBERNETES_EXEC_INFO", request.to_string());
    CredentialHelper { kind: "credential plugin", timeout }.run(command, is_interactive, parse).await
}

fn parse(output: &[u8]) -> Option<(Credentials, Renewal)> {
    let output: Value = serde_json::from_slice(output).ok()?;
    let field = |name: &str| output["status"][name].as_str().filter(|value| !value.is_empty());
    let certificate = field("clientCertificateData").zip(field("clientKeyData"));
    let certificate = certificate.map(|(chain, key)| Certificate { chain: chain.to_owned(), key: key.to_owned() });
    let authorization = field("token").and_then(bearer);
    let renewal = match field("expirationTimestamp") {
        Some(time) => Renewal::Before(SystemTime::try_from(time.parse::<jiff::Timestamp>().ok()?).ok()?),
        None => Renewal::OnRejection,
    };
    // Without either, the requests would be anonymous.
    (authorization.is_some() || certificate.is_some()).then_some((Credentials { authorization, certificate }, renewal))
}

fn bearer(token: &str) -> Option<HeaderValue> {
    let token = Some(token.trim()).filter(|token| !token.is_empty())?;
    let mut value = HeaderValue::try_from(format!("Bearer {token}")).ok()?;
    value.set_sensitive(true);
    Some(value)
}
