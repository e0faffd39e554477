//! The login of the built-in client. It is read again from the kubeconfig or the pod after the server has refused it.
//!
//! `kube` would run a plugin three times per client, never renew its certificate, and quote its output in errors.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::HeaderValue;
use kube_client::Config;
use kube_client::config::{AuthInfo, ExecConfig, ExecInteractiveMode};
use lock_core::kit::{CredentialHelper, Renewal, read_text};
use lock_core::{Error, ErrorKind, Result};
use serde_json::{Value, json};

const MAX_FILE_BYTES: u64 = 1024 * 1024;

/// What a request needs in order to be accepted.
#[derive(Clone)]
pub(super) struct Credentials {
    pub(super) authorization: Option<HeaderValue>,
    pub(super) connection: Arc<ConnectionSettings>,
    pub(super) is_from_plugin: bool,
}

impl PartialEq for Credentials {
    fn eq(&self, other: &Credentials) -> bool {
        self.authorization == other.authorization && self.connection.has_identity_of(&other.connection)
    }
}

/// The configuration of `kube`, which is fixed for the life of its connections.
pub(super) struct ConnectionSettings {
    pub(super) cluster: Config,
    /// The parts that can be rotated, in a form that can be compared.
    identity: Value,
}

impl ConnectionSettings {
    pub(super) fn has_identity_of(&self, other: &ConnectionSettings) -> bool {
        std::ptr::eq(self, other) || self.identity == other.identity
    }
}

/// What a plugin has printed.
struct Issued {
    authorization: Option<HeaderValue>,
    certificate: Option<Certificate>,
    renewal: Renewal,
}

/// A client certificate and its key, in PEM.
struct Certificate {
    chain: String,
    key: String,
}

/// Takes the token file and the plugin out of the user's settings, and logs in with the one that kubectl would use.
pub(super) async fn log_in(mut cluster: Config, is_first: bool, timeout: Duration) -> Result<(Credentials, Renewal)> {
    let user = &mut cluster.auth_info;
    let has_password = user.username.is_some() && user.password.is_some();
    let is_left_to_kube = user.auth_provider.is_some() || has_password;
    let mut authorization = None;
    let mut renewal = Renewal::OnRejection;
    let mut is_from_plugin = false;
    match (user.token_file.take(), user.exec.take()) {
        _ if is_left_to_kube => {}
        (Some(path), _) => {
            renewal = Renewal::Polled;
            match read_token(&path) {
                Ok(token) => {
                    authorization = Some(token);
                    // The file is kept up to date, so it wins over a token in the kubeconfig.
                    user.token = None;
                }
                Err(_) if user.token.is_some() => {}
                Err(error) => return Err(error),
            }
        }
        (None, _) if user.token.is_some() => {}
        (None, Some(plugin)) => {
            let issued = run(plugin, is_first, timeout).await?;
            if let Some(Certificate { chain, key }) = issued.certificate {
                user.client_certificate_data = Some(BASE64_STANDARD.encode(chain));
                user.client_key_data = Some(BASE64_STANDARD.encode(key).into());
            }
            authorization = issued.authorization;
            renewal = issued.renewal;
            is_from_plugin = true;
        }
        (None, None) => {}
    }
    if let Err(error) = embed_certificate_files(user) {
        let has_other_login = is_left_to_kube || user.token.is_some() || authorization.is_some();
        if !has_other_login {
            return Err(error);
        }
        // The other login suffices, but `kube` would refuse half a certificate.
        user.client_certificate_data = None;
        user.client_key_data = None;
    }
    let identity = json!({ "user": cluster.auth_info, "authorities": cluster.root_cert });
    let connection = Arc::new(ConnectionSettings { cluster, identity });
    Ok((Credentials { authorization, connection, is_from_plugin }, renewal))
}

/// Makes a renewed certificate at the same path count as another identity.
///
/// No path is left to `kube`, which would quote it in an error. It may be the key itself, under the wrong setting.
fn embed_certificate_files(user: &mut AuthInfo) -> Result<()> {
    let certificate_file = user.client_certificate.take();
    let key_file = user.client_key.take();
    let has_certificate = user.client_certificate_data.is_some() || certificate_file.is_some();
    let has_key = user.client_key_data.is_some() || key_file.is_some();
    if !has_certificate && !has_key {
        return Ok(());
    }
    if user.client_certificate_data.is_none() {
        user.client_certificate_data = Some(read_encoded("client-certificate", certificate_file)?);
    }
    if user.client_key_data.is_none() {
        user.client_key_data = Some(read_encoded("client-key", key_file)?.into());
    }
    Ok(())
}

fn read_encoded(setting: &str, path: Option<String>) -> Result<String> {
    let refused = |why: String| {
        Error::refused(
            ErrorKind::Denied,
            format!(
                "cannot use the kubeconfig's {setting} ({why}); give the path of a PEM file, or use {setting}-data"
            ),
        )
    };
    let path = path.ok_or_else(|| refused("it is missing".to_owned()))?;
    let contents = read_text(Path::new(&path), MAX_FILE_BYTES).map_err(|error| refused(error.to_string()))?;
    Ok(BASE64_STANDARD.encode(contents))
}

fn read_token(path: &str) -> Result<HeaderValue> {
    let refused = |why: String| {
        Error::refused(
            ErrorKind::Denied,
            format!("cannot use the token file of the kubeconfig or the pod ({why}); check the file"),
        )
    };
    let token = read_text(Path::new(path), MAX_FILE_BYTES).map_err(|error| refused(error.to_string()))?;
    bearer(&token).ok_or_else(|| refused("it does not hold one token".to_owned()))
}

async fn run(plugin: ExecConfig, is_first: bool, timeout: Duration) -> Result<Issued> {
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

fn parse(output: &[u8]) -> Option<Issued> {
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
    (authorization.is_some() || certificate.is_some()).then_some(Issued { authorization, certificate, renewal })
}

fn bearer(token: &str) -> Option<HeaderValue> {
    let token = Some(token.trim()).filter(|token| !token.is_empty())?;
    let mut value = HeaderValue::try_from(format!("Bearer {token}")).ok()?;
    value.set_sensitive(true);
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_and_certificate_files_may_come_from_windows() {
        let folder = lock_testkit::new_folder();
        let file = folder.path().join("secret");
        let path = file.to_str().unwrap();
        for bytes in [&b"ab\r\n"[..], b"\xef\xbb\xbfab\r\n", b"\xff\xfea\0b\0\r\0\n\0"] {
            std::fs::write(path, bytes).unwrap();
            assert_eq!(read_token(path).unwrap(), "Bearer ab", "{bytes:?}");

            let mut user = AuthInfo {
                client_certificate: Some(path.to_owned()),
                client_key: Some(path.to_owned()),
                ..AuthInfo::default()
            };
            embed_certificate_files(&mut user).unwrap();
            assert_eq!(user.client_certificate_data, Some(BASE64_STANDARD.encode("ab\r\n")), "{bytes:?}");
        }
    }
}
