//! Builds the Azure client, and logs in.

use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::CredentialHelper;
use lock_core::{CredentialsProvider, Error, Result};
use object_store::azure::{AzureAccessKey, AzureConfigKey as Key, AzureCredential, MicrosoftAzureBuilder};

use super::account;
use super::config::AzureConfig;
use crate::client::Client;
use crate::client::login::{Credentials, Service};
use crate::client::rotation::Rotation;
use crate::client::settings::{self, no_retries, service_retries, setup_error};
use crate::client::signing::Hashes;
use crate::client::transport::Transport;

const AZURE_HOSTS: [&str; 4] = [
    ".blob.core.windows.net",
    ".blob.storage.azure.net",
    ".blob.core.chinacloudapi.cn",
    ".blob.core.usgovcloudapi.net",
];

pub(super) async fn build(config: &AzureConfig) -> Result<Client> {
    let directory = settings::directory(&config.prefix)?;
    let mut values = account::settings(config)?;
    let account = values.get(&Key::AccountName).ok_or_else(|| {
        Error::invalid_config(
            "no storage account is named; set account=, AZURE_STORAGE_ACCOUNT or AZURE_STORAGE_CONNECTION_STRING",
        )
    })?;
    if account.is_empty() || !account.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Err(Error::invalid_config("invalid storage account; use letters and digits"));
    }
    let default = format!("https://{account}.blob.core.windows.net");
    let endpoint = config.endpoint.clone().or(values.remove(&Key::Endpoint)).unwrap_or(default);
    let endpoint = endpoint.trim_end_matches('/');
    settings::check_endpoint(endpoint)?;
    settings::check_tls(endpoint, config.ca.as_deref())?;

    let uses_cli = values.contains_key(&Key::UseAzureCli);
    let login_timeout = if uses_cli { CredentialHelper::DEFAULT_TIMEOUT } else { config.response_timeout };
    let transport = Transport::new(config.ca.as_deref(), config.connect_timeout)?;
    let builder =
        values.into_iter().fold(MicrosoftAzureBuilder::new(), |all, (key, value)| all.with_config(key, value));
    let builder = builder
        .with_container_name(&config.container)
        .with_endpoint(endpoint.to_owned())
        .with_allow_http(endpoint.starts_with("http://"))
        .with_http_connector(transport.clone())
        .with_crypto_provider(Arc::new(Hashes));
    let login = Arc::new(match key_provider(config) {
        Some(provider) => Credentials::of_provider(provider.clone(), config.response_timeout, account_key).await?,
        None => log_in(&builder, login_timeout).await?,
    });
    let container = builder.with_credentials(login.clone()).with_retry(no_retries()).build();
    Ok(Client {
        objects: Box::new(container.map_err(|error| setup_error("AZURE_", &error))?),
        directory,
        target: format!("the container {:?} at {endpoint}", config.container),
        // A secondary endpoint is a lagging replica.
        is_vendor: AZURE_HOSTS.iter().any(|host| endpoint.ends_with(host)) && !endpoint.contains("-secondary."),
        // A leased, archived or immutable blob is refused with the same statuses.
        is_conflict: |code| matches!(code, "BlobAlreadyExists" | "ConditionNotMet"),
        login: Rotation::new(login),
        transport,
    })
}

fn key_provider(config: &AzureConfig) -> Option<&CredentialsProvider> {
    if config.credentials.is_some() {
        return None;
    }
    config.key_provider.as_ref()
}

fn account_key(answer: lock_core::Credentials) -> Result<AzureCredential> {
    let key = AzureAccessKey::try_new(answer.password());
    let key = key.map_err(|_| Error::invalid_config("the storage account's key is not Base64; copy it again"))?;
    Ok(AzureCredential::AccessKey(key))
}

/// Logs in with the source that `object_store` chooses from the builder's settings.
async fn log_in(builder: &MicrosoftAzureBuilder, timeout: Duration) -> Result<Credentials<AzureCredential>> {
    let remedy = "check the AZURE_ variables, or set AZURE_STORAGE_CONNECTION_STRING".to_owned();
    let service = Service { name: "Azure's identity service".to_owned(), remedy };
    let container = builder.clone().with_retry(service_retries()).build();
    let container = container.map_err(|error| setup_error("AZURE_", &error))?;
    let login = service.poll(container.credentials().clone(), timeout).await?;
    let first = login.credentials().await?;
    let is_token = matches!(*first, AzureCredential::BearerToken(_));
    Ok(if is_token { Credentials::Renewed(login) } else { Credentials::Fixed(first) })
}
