//! [`Credentials`]: a login, and [`CredentialsProvider`], which is asked for it at each new connection.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use crate::words::{Effect, Error, ErrorKind, Result};

/// A login at a store: a password, or a token in its place, and the user that it belongs to.
///
/// `Debug` shows no password.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    user: Option<String>,
    password: String,
}

/// An async function that is asked for the login at each new connection: for passwords that are
/// rotated, and for tokens that a cloud signs for a quarter of an hour.
///
/// Connections that are open stay logged in, so that a change of the password costs no lock. The
/// function must answer within the connect time-out of the store; it runs on the runtime that opens
/// the connection, which may be the library's own background thread, and must not block it.
///
/// ```
/// use lock_core::{Credentials, CredentialsProvider};
///
/// let provider = CredentialsProvider::new(|| async {
///     let password = tokio::fs::read_to_string("/run/secrets/locks").await?;
///     Ok::<_, std::io::Error>(Credentials::new("app", password.trim_end()))
/// });
/// let url: lock_core::StoreUrl = "postgres://10.0.0.1/orders".parse()?;
/// let url = url.with_credentials(provider);
/// # drop(url); Ok::<_, lock_core::Error>(())
/// ```
///
/// Two providers are equal if one is a clone of the other.
#[derive(Clone)]
pub struct CredentialsProvider(Arc<dyn Fn() -> Answer + Send + Sync>);

type Answer = Pin<Box<dyn Future<Output = Result<Credentials, String>> + Send>>;

impl Credentials {
    /// This user with this password, or with a token in its place.
    pub fn new(user: impl Into<String>, password: impl Into<String>) -> Credentials {
        Credentials { user: Some(user.into()), password: password.into() }
    }

    /// This password or token, for the user that the URL or the configuration names, if any.
    pub fn from_password(password: impl Into<String>) -> Credentials {
        Credentials { user: None, password: password.into() }
    }

    /// The user, if it is not that of the configuration.
    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// The password or token. Keep it out of every text.
    pub fn password(&self) -> &str {
        &self.password
    }
}

impl CredentialsProvider {
    /// A provider that calls `ask` for each new connection. The text of its error is part of the
    /// library's error and of its logs: it must show no secret.
    pub fn new<F, A, E>(ask: F) -> CredentialsProvider
    where
        F: Fn() -> A + Send + Sync + 'static,
        A: Future<Output = Result<Credentials, E>> + Send + 'static,
        E: fmt::Display,
    {
        CredentialsProvider(Arc::new(move || {
            let answer = ask();
            Box::pin(async move { answer.await.map_err(|error| error.to_string()) })
        }))
    }

    /// Asks for the login, for a connection that is about to be opened.
    ///
    /// # Errors
    ///
    /// [`Unavailable`](ErrorKind::Unavailable) if the function fails, and
    /// [`TimedOut`](ErrorKind::TimedOut) if it takes longer than `limit`. Both are asked again.
    ///
    /// # Cancel safety
    ///
    /// The function's future is dropped.
    pub async fn credentials(&self, limit: Duration) -> Result<Credentials> {
        match timeout(limit, (self.0)()).await {
            Ok(Ok(credentials)) => Ok(credentials),
            Ok(Err(reason)) => {
                let text = format!("the credentials provider failed: {reason}");
                Err(Error::new(ErrorKind::Unavailable, Effect::None, text))
            }
            Err(_) => Err(Error::no_answer("the credentials provider", limit, Effect::None)),
        }
    }
}

impl PartialEq for CredentialsProvider {
    fn eq(&self, other: &CredentialsProvider) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for CredentialsProvider {}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("user", &self.user).field("password", &"***").finish()
    }
}

impl fmt::Debug for CredentialsProvider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CredentialsProvider(…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(2);

    #[tokio::test(start_paused = true)]
    async fn a_provider_is_asked_each_time_and_within_a_limit() {
        let asked = Arc::new(std::sync::atomic::AtomicU32::new(0));
        let provider = CredentialsProvider::new({
            let asked = asked.clone();
            move || {
                let number = asked.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                async move {
                    match number {
                        0 | 1 => Ok(Credentials::new("app", format!("hunter{number}"))),
                        2 => Err("the vault is sealed"),
                        _ => std::future::pending().await,
                    }
                }
            }
        });
        for number in 0..2 {
            let credentials = provider.credentials(LIMIT).await.unwrap();
            assert_eq!(credentials.password(), format!("hunter{number}"));
            assert!(!format!("{credentials:?} {provider:?}").contains("hunter"));
        }
        let failed = provider.credentials(LIMIT).await.unwrap_err();
        assert!(failed.is_retryable() && failed.to_string().contains("sealed"), "{failed}");
        let late = provider.credentials(LIMIT).await.unwrap_err();
        assert_eq!(late.kind(), ErrorKind::TimedOut, "{late}");
    }
}
