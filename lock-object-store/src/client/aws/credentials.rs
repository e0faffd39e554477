//! [`Source`]: where the access key comes from. The first source that is configured is final, so a failure never
//! leads to another identity.
//!
//! `aws-config` forces no TLS library on a program, but 1.15 does not read all that the manual documents:
//!
//! - It has no IMDSv1, so `AWS_IMDSV1_FALLBACK` cannot work. It ignores `AWS_DEFAULT_PROFILE`, `AWS_TOKEN` and
//!   `AWS_METADATA_ENDPOINT`, and a library cannot give it other variables than those of the process.
//! - Its chain ranks the profile `default` above web identity, and moves on from a source that has no credentials.
//! - It neither kills a `credential_process` at a timeout nor lets it prompt, and quotes its error output.
//!
//! So the choice of the source, the profiles and the process would stay here, beside about twenty more crates. The chain
//! of `reqsign` continues after an error.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http::{Request, header};
use lock_core::kit::{CredentialHelper, Login, Renewal, read_text};
use lock_core::{Error, ErrorKind, Result};
use object_store::ClientOptions;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential};
use object_store::client::{HttpClient, HttpConnector as _, HttpRequestBody};
use serde_json::Value;

use super::profile::Profile;
use crate::client::login::{Credentials, Service};
use crate::client::settings::{is_header_safe, is_on, service_retries, setup_error, variable};
use crate::client::transport::Transport;
use crate::config::{ProvidedKey, S3Config};

const MAX_TOKEN_FILE_BYTES: u64 = 64 * 1024;
const ROLE_REMEDY: &str = "check the role and its AWS_ variables";

pub(super) enum Source {
    Key(AwsCredential),
    Provider(ProvidedKey),
    /// The profile's key, and the server that the profile names for it.
    ProfileKey {
        key: Arc<AwsCredential>,
        endpoint: Option<String>,
    },
    /// The words of the profile's `credential_process`.
    Process(Vec<String>),
    /// The URL of a container's credential service.
    Container(String),
    /// A service that `object_store` finds by the same variables.
    Builtin(Service),
}

impl Source {
    pub(super) fn choose(config: &S3Config, variables: &AmazonS3Builder, profile: &Result<Profile>) -> Result<Source> {
        if let Some(key) = &config.credentials {
            return access_key(&key.key_id, &key.secret, key.session_token.as_deref()).map(Source::Key);
        }
        if let Some(key) = &config.provided_key {
            return Ok(Source::Provider(key.clone()));
        }
        let get = |key| variables.get_config_value(&key);
        match (get(Key::AccessKeyId), get(Key::SecretAccessKey)) {
            (Some(id), Some(secret)) => return access_key(&id, &secret, get(Key::Token).as_deref()).map(Source::Key),
            (None, None) => {}
            _ => return Err(Error::invalid_config("set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither")),
        }
        if get(Key::SkipSignature).is_some_and(is_on) {
            return access_key("", "", None).map(Source::Key);
        }
        let builtin = |name: &str, remedy| Source::Builtin(Service { name: name.to_owned(), remedy });
        if Profile::selected().is_none() {
            match (get(Key::WebIdentityTokenFile), get(Key::RoleArn)) {
                (Some(_), Some(_)) => return Ok(builtin("AWS STS", ROLE_REMEDY.to_owned())),
                (Some(_), None) => return Err(Error::invalid_config("AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN")),
                (None, _) => {}
            }
        }
        let profile = profile.as_ref().map_err(Error::clone)?;
        if let Some(source) = Source::of_profile(profile)? {
            return Ok(source);
        }
        if get(Key::ContainerCredentialsRelativeUri).is_some() {
            return Ok(builtin("the container's credential service", ROLE_REMEDY.to_owned()));
        }
        if let Some(url) = get(Key::ContainerCredentialsFullUri) {
            return Ok(Source::Container(url));
        }
        let remedy =
            format!("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or add a default profile to {}", profile.files);
        if variable("AWS_EC2_METADATA_DISABLED").is_some_and(is_on) {
            let text = format!("no AWS credentials were found, and AWS_EC2_METADATA_DISABLED is set; {remedy}");
            return Err(Error::invalid_config(text));
        }
        Ok(builtin("the EC2 metadata service", format!("give this host a role, {remedy}")))
    }

    /// Returns `None` if the default profile has no credentials.
    fn of_profile(profile: &Profile) -> Result<Option<Source>> {
        let process = profile.get("credential_process");
        // Tools that add a process to a single-sign-on profile do so for clients like this one.
        let sign_on: &[&str] = if process.is_some() { &[] } else { &["sso_session", "sso_start_url", "login_session"] };
        let mut unsupported = ["role_arn", "web_identity_token_file"].iter().chain(sign_on);
        if let Some(setting) = unsupported.find(|setting| profile.get(setting).is_some()) {
            let wrapper = wrapper_settings(profile);
            return Err(profile.refusal(&format!(
                "uses {setting}, which is not supported; set AWS_PROFILE to a new profile with {wrapper}"
            )));
        }
        match (profile.key(), process) {
            ([Some(id), Some(secret), token], _) => {
                let key = Arc::new(access_key(id, secret, token)?);
                Ok(Some(Source::ProfileKey { key, endpoint: profile.get("endpoint_url").map(str::to_owned) }))
            }
            ([None, None, _], Some(line)) => {
                let line = if cfg!(windows) { line.replace('\\', "\\\\") } else { line.to_owned() };
                let words = shlex::split(&line).filter(|words| !words.is_empty());
                let invalid = || profile.refusal("has an invalid credential_process; check its quotes");
                Ok(Some(Source::Process(words.ok_or_else(invalid)?)))
            }
            ([None, None, _], None) if Profile::selected().is_none() => Ok(None),
            ([None, None, _], None) => {
                let lack = if profile.exists() { "has no credentials" } else { "is not" };
                Err(profile.refusal(&format!("{lack} in {}; correct or unset AWS_PROFILE", profile.files)))
            }
            _ => Err(profile.refusal("has half a key; set both aws_access_key_id and aws_secret_access_key")),
        }
    }

    pub(super) fn is_profile(&self) -> bool {
        matches!(self, Source::ProfileKey { .. } | Source::Process(_))
    }

    pub(super) async fn log_in(
        self,
        config: &S3Config,
        builder: &AmazonS3Builder,
        transport: &Transport,
    ) -> Result<Arc<Credentials<AwsCredential>>> {
        let login_timeout = config.login_timeout;
        let timeout = config.response_timeout;
        let login = match self {
            Source::Key(key) => return Ok(Arc::new(Credentials::Fixed(Arc::new(key)))),
            Source::Provider(ProvidedKey { provider, key_id, session_token }) => {
                let convert = move |answer: lock_core::Credentials| {
                    access_key(answer.user().unwrap_or(&key_id), answer.password(), session_token.as_deref())
                };
                return Credentials::of_provider(provider, login_timeout, convert).await.map(Arc::new);
            }
            Source::ProfileKey { key, endpoint } => {
                let fetch = move |is_first: bool| {
                    let first = key.clone();
                    let endpoint = endpoint.clone();
                    async move {
                        let key = if is_first { first } else { reload_profile_key(endpoint).await? };
                        Ok((key, Renewal::OnRejection))
                    }
                };
                Login::start(fetch).await
            }
            Source::Process(words) => {
                Login::start(move |is_first| run_process(words.clone(), is_first, login_timeout)).await
            }
            Source::Container(url) => {
                let client = transport.connect(&ClientOptions::new().with_allow_http(url.starts_with("http://")));
                let client = client.map_err(|error| setup_error("AWS_", &error))?;
                Login::start(move |_| fetch_from_container(client.clone(), url.clone(), timeout)).await
            }
            Source::Builtin(service) => {
                let builder = builder.clone().with_retry(service_retries());
                let s3 = builder.build().map_err(|error| setup_error("AWS_", &error))?;
                service.poll(s3.credentials().clone(), timeout).await
            }
        };
        Ok(Arc::new(Credentials::Renewed(login?)))
    }
}

/// The lines of a profile that gets its key from this one, and reaches the same server.
fn wrapper_settings(profile: &Profile) -> String {
    let name = profile.name.escape_debug();
    let mut lines =
        format!("\"credential_process = aws configure export-credentials --profile {name} --format process\"");
    if let Some(region) = profile.get("region") {
        lines += &format!(" and \"region = {}\"", region.escape_debug());
    }
    // It is not quoted, because it may have a login.
    if profile.get("endpoint_url").is_some() {
        lines += " and the same endpoint_url";
    }
    lines
}

fn access_key(id: &str, secret: &str, token: Option<&str>) -> Result<AwsCredential> {
    if !is_header_safe(id) || !token.is_none_or(is_header_safe) {
        return Err(Error::invalid_config("the access key has a space or a control character; copy it again"));
    }
    Ok(AwsCredential { key_id: id.to_owned(), secret_key: secret.to_owned(), token: token.map(str::to_owned) })
}

type Issued = (Arc<AwsCredential>, Renewal);

/// Reads the profile's key again. The store stays with its server, so the key of another `endpoint_url` is not taken.
async fn reload_profile_key(endpoint: Option<String>) -> Result<Arc<AwsCredential>> {
    // A slow disk must not delay the renewals on this runtime.
    let loaded = tokio::task::spawn_blocking(Profile::load).await;
    let profile = loaded.map_err(|_| Error::refused(ErrorKind::Unavailable, "the login was interrupted"))??;
    match Source::of_profile(&profile)? {
        Some(Source::ProfileKey { key, endpoint: current }) if current == endpoint => Ok(key),
        _ => Err(profile.refusal("no longer has a key for this server")),
    }
}

async fn run_process(words: Vec<String>, is_first: bool, timeout: Duration) -> Result<Issued> {
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]);
    let helper = CredentialHelper { kind: "credential_process", timeout };
    helper.run(command, is_first && CredentialHelper::has_terminal(), parse).await
}

/// `object_store` would ignore a token in a variable, and panic on a token file that ends in a newline.
async fn fetch_from_container(client: HttpClient, url: String, timeout: Duration) -> Result<Issued> {
    let ask = async {
        let token = match variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
            Some(path) => Some(
                read_text(Path::new(&path), MAX_TOKEN_FILE_BYTES)
                    .map_err(|error| format!("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: {error}"))?,
            ),
            None => variable("AWS_CONTAINER_AUTHORIZATION_TOKEN"),
        };
        let mut request = Request::get(url);
        if let Some(token) = token {
            request = request.header(header::AUTHORIZATION, token.trim());
        }
        let response = client.execute(request.body(HttpRequestBody::empty())?).await?;
        if !response.status().is_success() {
            return Err(format!("it answered {}", response.status()).into());
        }
        Ok(parse(&response.into_body().bytes().await?).ok_or("it sent no valid key")?)
    };
    let service = Service { name: "AWS_CONTAINER_CREDENTIALS_FULL_URI".to_owned(), remedy: ROLE_REMEDY.to_owned() };
    service.ask(timeout, ask).await
}

/// Parses the JSON of a process or of a container's service, which differ in the name of the token.
fn parse(json: &[u8]) -> Option<Issued> {
    let json: Value = serde_json::from_slice(json).ok()?;
    let field = |name: &str| json[name].as_str().filter(|value| !value.is_empty());
    let key = access_key(field("AccessKeyId")?, field("SecretAccessKey")?, field("SessionToken").or(field("Token")));
    let renewal = match field("Expiration") {
        Some(time) => Renewal::Before(SystemTime::try_from(time.parse::<jiff::Timestamp>().ok()?).ok()?),
        None => Renewal::OnRejection,
    };
    Some((Arc::new(key.ok()?), renewal))
}
