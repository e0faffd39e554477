//! Builds the Azure client from the configuration, a connection string or the `AZURE_` variables.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::CredentialHelper;
use lock_core::{CredentialsProvider, Error, Result};
use object_store::azure::{AzureAccessKey, AzureConfigKey as Key, AzureCredential, MicrosoftAzureBuilder};

use super::config::{AzureConfig, AzureCredentials};
use crate::client::Client;
use crate::client::login::{Credentials, Service};
use crate::client::settings::{self, no_retries, service_retries, setup_error, variable};
use crate::client::signing::Hashes;
use crate::client::transport::Transport;

const AZURE_HOSTS: [&str; 3] =
    [".blob.core.windows.net", ".blob.core.chinacloudapi.cn", ".blob.core.usgovcloudapi.net"];

type Settings = HashMap<Key, String>;

pub(super) async fn build(config: &AzureConfig) -> Result<Client> {
    let (directory, mut values) = (settings::directory(&config.prefix)?, account_settings(config)?);
    let account = values.get(&Key::AccountName).ok_or_else(|| {
        Error::invalid_config(
            "no storage account is named; set account=, AZURE_STORAGE_ACCOUNT or AZURE_STORAGE_CONNECTION_STRING",
        )
    })?;
    if account.is_empty() || !account.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Err(Error::invalid_config(format!("invalid storage account {account:?}; use letters and digits")));
    }
    let default = format!("https://{account}.blob.core.windows.net");
    let endpoint = config.endpoint.clone().or(values.remove(&Key::Endpoint)).unwrap_or(default);
    let endpoint = endpoint.trim_end_matches('/');
    settings::check_endpoint(endpoint)?;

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
        refresh_login: Box::new(move || login.refresh()),
        transport,
    })
}

fn key_provider(config: &AzureConfig) -> Option<&CredentialsProvider> {
    config.key_provider.as_ref().filter(|_| config.credentials.is_none())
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

fn account_settings(config: &AzureConfig) -> Result<Settings> {
    let of_variable = || variable("AZURE_STORAGE_CONNECTION_STRING").map(AzureCredentials::ConnectionString);
    let mut values = match config.credentials.clone().or_else(of_variable) {
        _ if key_provider(config).is_some() => Settings::new(),
        Some(AzureCredentials::Key(key)) => Settings::from([(Key::AccessKey, key)]),
        Some(AzureCredentials::Sas(sas)) => Settings::from([(Key::SasKey, sas)]),
        Some(AzureCredentials::ConnectionString(text)) => connection_string(&text)?,
        None => variables()?,
    };
    if let Some(account) = &config.account
        && let Some(other) = values.insert(Key::AccountName, account.clone()).filter(|other| other != account)
    {
        let text = format!("account= is {account:?}, but the credentials are for {other:?}; remove one of them");
        return Err(Error::invalid_config(text));
    }
    Ok(values)
}

fn variables() -> Result<Settings> {
    let mut values: Settings = settings::variables("AZURE_").collect();
    // `object_store` lacks the Azure CLI's names.
    let others = [
        (Key::AccountName, "AZURE_STORAGE_ACCOUNT"),
        (Key::AccessKey, "AZURE_STORAGE_KEY"),
        (Key::MsiEndpoint, "IDENTITY_ENDPOINT"),
    ];
    values.extend(others.into_iter().filter_map(|(key, name)| Some((key, variable(name)?))));
    // `object_store` would use the host's managed identity instead of an incomplete login.
    let has = |key| values.contains_key(&key);
    let has_secret = has(Key::ClientSecret) || has(Key::FederatedTokenFile);
    let is_unsupported =
        ["AZURE_CLIENT_CERTIFICATE_PATH", "AZURE_USERNAME"].into_iter().any(|name| variable(name).is_some());
    let is_incomplete = if has_secret { !has(Key::ClientId) || !has(Key::AuthorityId) } else { is_unsupported };
    let why = if is_incomplete && !has(Key::AccessKey) && !has(Key::SasKey) {
        "a service principal needs AZURE_TENANT_ID, AZURE_CLIENT_ID, and AZURE_CLIENT_SECRET or AZURE_FEDERATED_TOKEN_FILE"
    } else if has(Key::UseEmulator) {
        "AZURE_STORAGE_USE_EMULATOR is not supported; use the emulator's full connection string"
    } else if !values.get(&Key::Token).is_none_or(|token| settings::is_header_safe(token)) {
        "AZURE_STORAGE_TOKEN has a space or a control character; copy it again"
    } else {
        return Ok(values);
    };
    Err(Error::invalid_config(why))
}

fn connection_string(text: &str) -> Result<Settings> {
    let get = |name: &str| {
        let mut pairs = text.split(';').filter_map(|pair| pair.trim().split_once('='));
        pairs
            .find(|(key, value)| key.eq_ignore_ascii_case(name) && !value.is_empty())
            .map(|(_, value)| value.to_owned())
    };
    let secret = [(Key::AccessKey, "AccountKey"), (Key::SasKey, "SharedAccessSignature")];
    let secret = secret.into_iter().find_map(|(key, name)| Some((key, get(name)?)));
    // A string with a signature has no AccountName. The host begins with it, and a signature does not depend on it.
    let host = || Some(get("BlobEndpoint")?.split_once("://")?.1.split(['.', '-', ':', '/']).next()?.to_owned());
    let (Some(secret), Some(account)) = (secret, get("AccountName").or_else(host)) else {
        return Err(Error::invalid_config(
            "invalid connection string; it needs AccountName and AccountKey, or BlobEndpoint and SharedAccessSignature",
        ));
    };
    let scheme = get("DefaultEndpointsProtocol").unwrap_or_else(|| "https".to_owned());
    let suffix = get("EndpointSuffix").unwrap_or_else(|| "core.windows.net".to_owned());
    let endpoint = get("BlobEndpoint").unwrap_or_else(|| format!("{scheme}://{account}.blob.{suffix}"));
    Ok(Settings::from([secret, (Key::AccountName, account), (Key::Endpoint, endpoint)]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_string_names_the_account_and_its_endpoint() {
        for (text, endpoint) in [
            ("AccountName=app;AccountKey=a2V5==", "https://app.blob.core.windows.net"),
            ("accountname=app; AccountKey=k;EndpointSuffix=core.example;\n", "https://app.blob.core.example"),
            ("BlobEndpoint=https://app.blob.example/;SharedAccessSignature=sv=1&sig=k", "https://app.blob.example/"),
        ] {
            let values = connection_string(text).unwrap();
            assert_eq!((&*values[&Key::AccountName], &*values[&Key::Endpoint]), ("app", endpoint));
        }
        for text in ["AccountName=app;AccountKey=", "AccountKey=s3cret", "s3cret"] {
            assert!(!connection_string(text).unwrap_err().to_string().contains("s3cret"));
        }
    }
}
