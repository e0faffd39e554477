//! [`Credentials`]: the signing credentials, renewed in the background so that no request waits for their source.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::{Login, Renewal};
use lock_core::{CredentialsProvider, Error, ErrorKind, Result, async_trait};
use object_store::CredentialProvider;
use tokio::runtime::Handle;

use super::rotation::{Key, KeySource};
use crate::error::summary;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

pub(crate) enum Credentials<C> {
    Fixed(Arc<C>),
    Renewed(Login<Arc<C>>),
}

impl<C: Send + Sync + 'static> Credentials<C> {
    /// Asks a provider now, and again after each refusal. `convert` checks its answer.
    pub(crate) async fn of_provider(
        provider: CredentialsProvider,
        timeout: Duration,
        convert: impl Fn(lock_core::Credentials) -> Result<C> + Clone + Send + 'static,
    ) -> Result<Credentials<C>> {
        let fetch = move |_| {
            let provider = provider.clone();
            let convert = convert.clone();
            async move {
                let answer = provider.credentials(timeout).await?;
                Ok((Arc::new(convert(answer)?), Renewal::OnRejection))
            }
        };
        Ok(Credentials::Renewed(Login::start(fetch).await?))
    }

    async fn latest(&self) -> Result<Arc<C>> {
        match self {
            Credentials::Fixed(credentials) => Ok(credentials.clone()),
            Credentials::Renewed(login) => login.credentials().await,
        }
    }
}

#[async_trait]
impl<C: PartialEq + Send + Sync + 'static> KeySource for Credentials<C> {
    async fn current(&self) -> Result<Key> {
        self.latest().await.map(Key::new)
    }

    fn refresh(&self) {
        if let Credentials::Renewed(login) = self {
            login.refresh();
        }
    }
}

#[async_trait]
impl<C: Send + Sync + 'static> CredentialProvider for Credentials<C> {
    type Credential = C;

    async fn get_credential(&self) -> object_store::Result<Arc<C>> {
        if let Some(chosen) = Key::chosen() {
            return Ok(chosen);
        }
        self.latest().await.map_err(|error| object_store::Error::Generic { store: "login", source: error.into() })
    }
}

impl<C> fmt::Debug for Credentials<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

/// A credential service, as messages describe it.
#[derive(Clone)]
pub(crate) struct Service {
    pub(crate) name: String,
    pub(crate) remedy: String,
}

impl Service {
    /// Logs in with a provider of `object_store`. It has a cache, but alone it would fail every request in the last
    /// five minutes of valid credentials if its service is down.
    pub(crate) async fn poll<C: Send + Sync + 'static>(
        self,
        provider: Arc<dyn CredentialProvider<Credential = C>>,
        timeout: Duration,
    ) -> Result<Login<Arc<C>>> {
        let fetch = move |_| {
            let service = self.clone();
            let provider = provider.clone();
            async move {
                // Some providers block, on a file or on the Azure CLI.
                let fetch = async move { tokio::time::timeout(timeout, provider.get_credential()).await };
                let fetching = tokio::task::spawn_blocking(|| Handle::current().block_on(fetch));
                service.ask(timeout, async { Ok((fetching.await???, Renewal::Polled)) }).await
            }
        };
        Login::start(fetch).await
    }

    /// Limits the time of a request, and describes its failure without the body of the response.
    pub(crate) async fn ask<T>(
        &self,
        timeout: Duration,
        request: impl Future<Output = Result<T, BoxError>>,
    ) -> Result<T> {
        let why = match tokio::time::timeout(timeout, request).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => summary(&*error),
            Err(_) => format!("no response within {timeout:?}"),
        };
        let text = format!("cannot get credentials from {} ({why}); {}", self.name, self.remedy);
        // The service may be down only briefly.
        Err(Error::refused(ErrorKind::Unavailable, text))
    }
}
