//! Combines the configuration with the `AWS_` variables.

use std::sync::Arc;

use lock_core::{Error, Result};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential, S3ConditionalPut};
use object_store::{RetryConfig, StaticCredentialProvider};

use super::signing::Hashes;
use super::transport::Transport;
use crate::config::S3Config;

/// Returns the client, and the endpoint unless it is Amazon's.
pub(super) fn build(config: &S3Config) -> Result<(AmazonS3, Option<String>)> {
    let is_complete = config.endpoint.is_some() && config.credentials.is_some();
    let mut builder = if is_complete { AmazonS3Builder::new() } else { AmazonS3Builder::from_env() };
    if let Some(key) = &config.credentials {
        // The variables' session token belongs to another key, so the whole login is replaced.
        let (key_id, secret_key, token) = (key.key_id.clone(), key.secret.clone(), key.session_token.clone());
        check_key([&key_id].into_iter().chain(&token))?;
        let key = AwsCredential { key_id, secret_key, token };
        builder = builder.with_credentials(Arc::new(StaticCredentialProvider::new(key)));
    } else {
        let key = [Key::AccessKeyId, Key::Token].map(|key| builder.get_config_value(&key));
        check_key(key.iter().flatten())?;
    }
    if let Some(region) = &config.region {
        builder = builder.with_region(region);
    }
    let is_name = |region: &String| region.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if let Some(region) = builder.get_config_value(&Key::Region).filter(|region| !is_name(region)) {
        return Err(Error::invalid_config(format!("invalid region {region:?}; use a name such as eu-west-1")));
    }
    let variable = || builder.get_config_value(&Key::S3Endpoint).or_else(|| builder.get_config_value(&Key::Endpoint));
    let endpoint = config.endpoint.clone().or_else(variable);
    if let Some(endpoint) = &endpoint {
        check_endpoint(endpoint)?;
        builder = builder.with_config(Key::S3Endpoint, endpoint);
    }
    let built = builder
        .with_bucket_name(&config.bucket)
        .with_allow_http(endpoint.as_ref().is_some_and(|endpoint| endpoint.starts_with("http://")))
        .with_conditional_put(S3ConditionalPut::ETagMatch)
        // The store decides what a failed write may have done, and whether to repeat it.
        .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
        .with_http_connector(Transport::new(config)?)
        .with_crypto_provider(Arc::new(Hashes))
        .build();
    let invalid = |error: object_store::Error| match std::error::Error::source(&error).and_then(|it| it.downcast_ref())
    {
        // From the transport.
        Some(own) => Error::clone(own),
        None => Error::invalid_config(format!("cannot set up the S3 client ({error}); check the AWS_ variables")),
    };
    Ok((built.map_err(invalid)?, endpoint))
}

/// The client panics if it cannot put a value into a header.
fn check_key<'a>(mut values: impl Iterator<Item = &'a String>) -> Result<()> {
    match values.all(|value| value.bytes().all(|byte| byte.is_ascii_graphic())) {
        true => Ok(()),
        false => Err(Error::invalid_config("the access key has a space or a control character; copy it again")),
    }
}

fn check_endpoint(endpoint: &str) -> Result<()> {
    let is_valid = |uri: http::Uri| {
        let (host, authority) = (uri.host().unwrap_or_default(), uri.authority().map_or("", |it| it.as_str()));
        let is_host = !host.is_empty() && (authority == host || uri.port().is_some());
        matches!(uri.scheme_str(), Some("http" | "https")) && is_host && !endpoint.contains(['@', '?', '#'])
    };
    match endpoint.parse().is_ok_and(is_valid) {
        true => Ok(()),
        false => {
            let shown = endpoint.rsplit('@').next().and_then(|rest| rest.split('?').next()).unwrap_or_default();
            Err(Error::invalid_config(format!("invalid endpoint {shown:?}; use https://HOST:PORT, without a login")))
        }
    }
}
