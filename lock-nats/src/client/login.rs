//! [`Login`]: the current credentials and certificates for each new connection.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_nats::rustls::ClientConfig;
use async_nats::{ConnectError, ConnectErrorKind, ConnectOptions};
use lock_core::kit::{LastAccepted, Reloading, certificate_refusal, read_text, suggest_certificate};
use lock_core::{
    Credentials, CredentialsProvider, Effect, Error, ErrorExt as _, ErrorKind, Result, TlsExt as _, TlsFiles,
};

use super::connection::Connection;
use crate::config::{Config, LoginMethod};

const MAX_FILE_BYTES: u64 = 64 * 1024;

pub(super) struct Login {
    source: Source,
    accepted: LastAccepted<Secret>,
    tls: Reloading<Option<Arc<ClientConfig>>>,
    timeout: Duration,
}

enum Source {
    Loaded(Reloading<Secret>),
    Provider { user: Option<String>, provider: CredentialsProvider },
}

#[derive(Clone, PartialEq)]
enum Secret {
    None,
    /// A token if there is no user.
    Password(Credentials),
    Seed(String),
    /// The text of a `.creds` file.
    Creds(String),
}

impl Login {
    pub(super) fn new(config: &Config) -> Result<Login> {
        let source = match &config.login {
            LoginMethod::Anonymous => Source::Loaded(Reloading::fixed(Secret::None)),
            LoginMethod::Password(password) => Source::Loaded(Reloading::fixed(Secret::Password(password.clone()))),
            LoginMethod::Provider { user, provider } => {
                Source::Provider { user: user.clone(), provider: provider.clone() }
            }
            LoginMethod::NkeyFile(file) => follow(file.clone(), read_seed)?,
            LoginMethod::CredsFile(file) => follow(file.clone(), read_creds)?,
        };
        let build = |files: &TlsFiles| Ok(Some(Arc::new(files.client_config()?)));
        let tls = match &config.tls {
            Some(tls) => tls.reloading(build(&tls.load_files()?)?, build),
            None => Reloading::fixed(None),
        };
        Ok(Login { source, accepted: LastAccepted::default(), tls, timeout: config.connect_timeout })
    }

    /// Connects with the current credentials, or else with those that have worked before.
    pub(super) async fn connect(&self, server: &str) -> Result<Connection> {
        let with_secret =
            |secret: Secret| self.tls.log_in(server, move |tls| self.attempt(server, secret.clone(), tls));
        self.accepted.log_in(server, self.secret().await?, with_secret).await
    }

    async fn secret(&self) -> Result<Secret> {
        match &self.source {
            Source::Loaded(secret) => Ok(secret.current().await),
            Source::Provider { user, provider } => {
                let given = provider.credentials(self.timeout).await?;
                match given.user().or(user.as_deref()) {
                    Some(user) => Ok(Secret::Password(Credentials::new(user, given.password()))),
                    None => Ok(Secret::Password(given)),
                }
            }
        }
    }

    async fn attempt(&self, server: &str, secret: Secret, tls: Option<Arc<ClientConfig>>) -> Result<Connection> {
        let options = secret.into_options()?.connection_timeout(self.timeout);
        let options = match &tls {
            Some(tls) => options.tls_client_config(ClientConfig::clone(tls)),
            // If the server demands TLS, the client builds a configuration, and panics unless `rustls` has exactly one
            // provider. A CA file that cannot exist makes it fail before that.
            None => options.tls_optional().add_root_certificates(PathBuf::new()),
        };
        Connection::open(server, options).await.map_err(|error| self.describe(server, &error, tls.is_some()))
    }

    fn describe(&self, server: &str, error: &ConnectError, uses_tls: bool) -> Error {
        let denied =
            |reason: &str| Error::refused(ErrorKind::Denied, format!("cannot log in to NATS at {server}: {reason}"));
        let text = error.to_string();
        if let Some(reason) = certificate_refusal(&text) {
            return denied(&reason);
        }
        // What follows a semicolon is advice about the client library's own API.
        let reason = text.split(';').next().unwrap_or_default();
        match error.kind() {
            ConnectErrorKind::AuthorizationViolation => denied("authorization violation; check the credentials"),
            ConnectErrorKind::Authentication => denied("the NKey seed is invalid; check its file"),
            ConnectErrorKind::Tls if uses_tls => denied(reason),
            ConnectErrorKind::Tls => {
                Error::invalid_config(format!("NATS at {server} requires TLS; add tls=true or ca=FILE to the URL"))
            }
            ConnectErrorKind::ServerParse | ConnectErrorKind::Configuration => {
                Error::invalid_config(format!("invalid NATS server {server:?}: {reason}"))
            }
            ConnectErrorKind::TimedOut => {
                Error::no_answer(format_args!("NATS at {server}"), self.timeout, Effect::None)
            }
            ConnectErrorKind::Dns | ConnectErrorKind::Io | ConnectErrorKind::MaxReconnects => {
                let error =
                    Error::refused(ErrorKind::Unavailable, format!("cannot connect to NATS at {server}: {reason}"));
                if uses_tls { suggest_certificate(error) } else { error }
            }
        }
    }
}

impl Secret {
    fn into_options(self) -> Result<ConnectOptions> {
        match self {
            Secret::None => Ok(ConnectOptions::new()),
            Secret::Password(login) => match login.user() {
                Some(user) => Ok(ConnectOptions::with_user_and_password(user.to_owned(), login.password().to_owned())),
                None => Ok(ConnectOptions::with_token(login.password().to_owned())),
            },
            Secret::Seed(seed) => Ok(ConnectOptions::with_nkey(seed)),
            Secret::Creds(text) => ConnectOptions::with_credentials(&text).map_err(|_| {
                Error::invalid_config("the creds file has no valid JWT and seed; create it with `nsc generate creds`")
            }),
        }
    }
}

fn follow(file: PathBuf, read: fn(&Path) -> Result<Secret>) -> Result<Source> {
    Ok(Source::Loaded(Reloading::new(read(&file)?, vec![file.clone()], move || read(&file))))
}

fn read_seed(file: &Path) -> Result<Secret> {
    // The path is shown only once it is known to be one, because a user may have given the seed itself.
    let text = read_text(file, MAX_FILE_BYTES).map_err(|error| {
        Error::invalid_config(format!("cannot read the nkey file: {error}; give the path of a file with the seed"))
    })?;
    match text.split_whitespace().find(|word| word.starts_with("SU")) {
        Some(seed) => Ok(Secret::Seed(seed.to_owned())),
        None => Err(Error::invalid_config(format!("nkey={} has no user seed, which starts with SU", file.display()))),
    }
}

fn read_creds(file: &Path) -> Result<Secret> {
    let text = read_text(file, MAX_FILE_BYTES).map_err(|error| {
        Error::invalid_config(format!("cannot read the creds file: {error}; give the path of a .creds file"))
    })?;
    // The client's parser needs a final line end.
    let secret = Secret::Creds(text + "\n");
    secret.clone().into_options()?;
    Ok(secret)
}
