//! [`Logins`]: which password and TLS files a new connection uses.

use std::sync::Arc;

use lock_core::kit::{LastAccepted, Reloading};
use lock_core::{Result, TlsFiles};

use crate::client::tls::Endpoint;
use crate::config::PostgresConfig;

/// The TLS files of a store, and the credentials that its servers accepted last.
#[derive(Debug)]
pub(crate) struct Logins {
    files: Reloading<Arc<TlsFiles>>,
    accepted: LastAccepted<Login>,
}

#[derive(Clone, PartialEq)]
pub(crate) struct Login {
    user: Option<String>,
    password: Option<String>,
}

impl Login {
    /// The login for one host. `config` must have the provider's current credentials.
    pub(crate) fn at(config: &PostgresConfig, host: &str, port: u16) -> Login {
        // If the server then refuses the login, the error says why the password file was unusable.
        let password = config.password_for(host, port).unwrap_or_default();
        Login { user: config.user.clone(), password }
    }

    fn apply(&self, mut endpoint: Endpoint, files: Arc<TlsFiles>) -> Endpoint {
        if let Some(user) = &self.user {
            endpoint.options = endpoint.options.username(user);
        }
        if let Some(password) = &self.password {
            endpoint.options = endpoint.options.password(password);
        }
        endpoint.tls = Some(files);
        endpoint
    }
}

impl Logins {
    pub(crate) fn new(config: &PostgresConfig) -> Result<Logins> {
        Ok(Logins { files: config.tls.reloading_files()?, accepted: LastAccepted::default() })
    }

    /// Calls `attempt` with the `current` login and TLS files, and if that fails, with those that worked last.
    pub(crate) async fn log_in<T: Send, F: Future<Output = Result<T>> + Send>(
        &self,
        server: &str,
        endpoint: &Endpoint,
        current: Login,
        attempt: impl Fn(Endpoint) -> F + Sync,
    ) -> Result<T> {
        let attempt = &attempt;
        let with_files = |files: Arc<TlsFiles>| {
            self.accepted
                .log_in(server, current.clone(), move |login| attempt(login.apply(endpoint.clone(), files.clone())))
        };
        self.files.log_in(server, with_files).await
    }
}
