//! The account, its endpoint and its login, from the configuration, a connection string or the `AZURE_` variables.

use std::collections::HashMap;

use http::Uri;
use lock_core::{Error, Result};
use object_store::azure::AzureConfigKey as Key;

use super::config::{AzureConfig, AzureCredentials};
use crate::client::settings::{endpoint_variable, first_variable, is_header_safe, is_on, variable};

pub(super) type Settings = HashMap<Key, String>;

/// The names of each setting, in order of precedence. `AZURE_ENDPOINT` is absent, because other services use it.
const VARIABLES: [(Key, &[&str]); 13] = [
    (Key::AccountName, &["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"]),
    (
        Key::AccessKey,
        &["AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_ACCESS_KEY", "AZURE_STORAGE_MASTER_KEY"],
    ),
    (
        Key::AuthorityId,
        &["AZURE_TENANT_ID", "AZURE_STORAGE_TENANT_ID", "AZURE_AUTHORITY_ID", "AZURE_STORAGE_AUTHORITY_ID"],
    ),
    (Key::AuthorityHost, &["AZURE_AUTHORITY_HOST", "AZURE_STORAGE_AUTHORITY_HOST"]),
    (Key::ClientId, &["AZURE_CLIENT_ID", "AZURE_STORAGE_CLIENT_ID"]),
    (Key::ClientSecret, &["AZURE_CLIENT_SECRET", "AZURE_STORAGE_CLIENT_SECRET"]),
    (Key::FederatedTokenFile, &["AZURE_FEDERATED_TOKEN_FILE"]),
    (Key::SasKey, &["AZURE_STORAGE_SAS_TOKEN", "AZURE_STORAGE_SAS_KEY"]),
    (Key::UseAzureCli, &["AZURE_USE_AZURE_CLI"]),
    (Key::MsiEndpoint, &["IDENTITY_ENDPOINT", "AZURE_IDENTITY_ENDPOINT", "AZURE_MSI_ENDPOINT"]),
    (Key::ObjectId, &["AZURE_OBJECT_ID"]),
    (Key::MsiResourceId, &["AZURE_MSI_RESOURCE_ID"]),
    (Key::EncryptionKey, &["AZURE_STORAGE_ENCRYPTION_KEY"]),
];

pub(super) fn settings(config: &AzureConfig) -> Result<Settings> {
    let mut values = match &config.credentials {
        Some(AzureCredentials::Key(key)) => Settings::from([(Key::AccessKey, key.clone())]),
        Some(AzureCredentials::Sas(sas)) => Settings::from([(Key::SasKey, sas.clone())]),
        Some(AzureCredentials::ConnectionString(text)) => connection_string(text, config.account.as_deref())?,
        None if config.key_provider.is_some() => Settings::new(),
        None => match variable("AZURE_STORAGE_CONNECTION_STRING") {
            Some(text) => connection_string(&text, config.account.as_deref())?,
            None => variables()?,
        },
    };
    if let Some(account) = &config.account
        && let Some(other) = values.insert(Key::AccountName, account.clone()).filter(|other| other != account)
    {
        let text = format!("the URL names another account, but the credentials are for {other:?}; remove one of them");
        return Err(Error::invalid_config(text));
    }
    Ok(values)
}

fn variables() -> Result<Settings> {
    if variable("AZURE_STORAGE_USE_EMULATOR").is_some() {
        return Err(no_emulator("AZURE_STORAGE_USE_EMULATOR"));
    }
    let mut values = Settings::new();
    for (key, names) in VARIABLES {
        if let Some(value) = first_variable(names) {
            values.insert(key, value);
        }
    }
    if let Some(endpoint) = endpoint_variable(&["AZURE_STORAGE_ENDPOINT"]) {
        values.insert(Key::Endpoint, endpoint);
    }
    let has = |key| values.contains_key(&key);
    if has(Key::AccessKey) || has(Key::SasKey) {
        return Ok(values);
    }
    // `object_store` would use the host's managed identity instead of an incomplete login.
    let has_secret = has(Key::ClientSecret) || has(Key::FederatedTokenFile);
    let is_incomplete = if has_secret {
        !has(Key::ClientId) || !has(Key::AuthorityId)
    } else {
        first_variable(&["AZURE_CLIENT_CERTIFICATE_PATH", "AZURE_USERNAME"]).is_some()
    };
    if is_incomplete {
        return Err(Error::invalid_config(
            "a service principal needs AZURE_TENANT_ID, AZURE_CLIENT_ID, and AZURE_CLIENT_SECRET or \
             AZURE_FEDERATED_TOKEN_FILE",
        ));
    }
    // `object_store` would prefer this token to every other login.
    let has_login = has_secret || values.get(&Key::UseAzureCli).cloned().is_some_and(is_on);
    if !has_login && let Some(token) = variable("AZURE_STORAGE_TOKEN") {
        if !is_header_safe(&token) {
            return Err(Error::invalid_config("AZURE_STORAGE_TOKEN has a space or a control character; copy it again"));
        }
        values.insert(Key::Token, token);
    }
    Ok(values)
}

fn no_emulator(setting: &str) -> Error {
    Error::invalid_config(format!(
        "{setting} is not supported; use the emulator's full connection string, with AccountName, AccountKey and \
         BlobEndpoint"
    ))
}

/// `named_account` is the one in the configuration.
fn connection_string(text: &str, named_account: Option<&str>) -> Result<Settings> {
    let get = |name: &str| {
        let mut pairs = text.split(';').filter_map(|pair| pair.trim().split_once('='));
        pairs
            .find(|(key, value)| key.eq_ignore_ascii_case(name) && !value.is_empty())
            .map(|(_, value)| value.to_owned())
    };
    let secret = [(Key::AccessKey, "AccountKey"), (Key::SasKey, "SharedAccessSignature")];
    let secret = secret.into_iter().find_map(|(key, name)| Some((key, get(name)?)));
    if secret.is_none() && get("UseDevelopmentStorage").is_some() {
        return Err(no_emulator("UseDevelopmentStorage"));
    }
    let account = get("AccountName").or_else(|| account_at(&get("BlobEndpoint")?, named_account));
    let (Some(secret), Some(account)) = (secret, account) else {
        return Err(Error::invalid_config(
            "invalid connection string; it needs AccountName and AccountKey, or BlobEndpoint and SharedAccessSignature",
        ));
    };
    let scheme = get("DefaultEndpointsProtocol").unwrap_or_else(|| "https".to_owned());
    let suffix = get("EndpointSuffix").unwrap_or_else(|| "core.windows.net".to_owned());
    let endpoint = get("BlobEndpoint").unwrap_or_else(|| format!("{scheme}://{account}.blob.{suffix}"));
    Ok(Settings::from([secret, (Key::AccountName, account), (Key::Endpoint, endpoint)]))
}

/// The account of a connection string with a signature, which has no `AccountName`.
///
/// Azure's hosts begin with the account, and an emulator has it in the path. A custom domain does not show it, but
/// any name will do there, because the requests are not signed with it.
fn account_at(endpoint: &str, named_account: Option<&str>) -> Option<String> {
    let endpoint: Uri = endpoint.parse().ok()?;
    let host = endpoint.host()?;
    let host_start = host.split(['.', '-']).next()?;
    let path = endpoint.path().trim_matches('/');
    let account = if host.contains(".blob.") {
        host_start
    } else if !path.is_empty() && path.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        path
    } else {
        named_account.unwrap_or(host_start)
    };
    Some(account.to_owned())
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
            ("BlobEndpoint=http://127.0.0.1:1/app;SharedAccessSignature=sig=k", "http://127.0.0.1:1/app"),
        ] {
            let values = connection_string(text, None).unwrap();
            assert_eq!((&*values[&Key::AccountName], &*values[&Key::Endpoint]), ("app", endpoint));
        }
        for text in ["AccountName=app;AccountKey=", "AccountKey=s3cret", "s3cret"] {
            assert!(!connection_string(text, None).unwrap_err().to_string().contains("s3cret"));
        }
    }

    #[test]
    fn named_account_applies_only_to_a_custom_domain() {
        assert_eq!(account_at("https://files.example", Some("named")).unwrap(), "named");
        assert_eq!(account_at("https://app-secondary.z1.blob.example", Some("named")).unwrap(), "app");
    }

    #[test]
    fn development_storage_is_refused_with_the_remedy() {
        let error = connection_string("UseDevelopmentStorage=true", None).unwrap_err();
        assert!(error.to_string().contains("full connection string"), "{error}");
    }
}
