//! Builds the S3 client from the configuration, the `AWS_` variables and the profile.

mod credentials;
mod profile;
mod variables;

use std::sync::Arc;

use lock_core::{Error, Result};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, S3ConditionalPut};

use self::credentials::Source;
use self::profile::Profile;
use super::Client;
use super::rotation::Rotation;
use super::settings::{check_endpoint, check_tls, directory, no_retries, setup_error};
use super::signing::Hashes;
use super::transport::Transport;
use crate::config::S3Config;

impl Client {
    pub(crate) async fn s3(config: &S3Config) -> Result<Client> {
        let directory = directory(&config.prefix)?;
        let transport = Transport::new(config.ca.as_deref(), config.connect_timeout)?;
        let mut builder = AmazonS3Builder::new();
        let has_key = config.credentials.is_some() || config.provided_key.is_some();
        let profile = if config.endpoint.is_some() && has_key {
            Ok(Profile::default())
        } else {
            builder = variables::read();
            Profile::load()
        };
        let source = Source::choose(config, &builder, &profile)?;

        let region = match (config.region.clone().or_else(|| builder.get_config_value(&Key::Region)), &profile) {
            (Some(region), _) => Some(region),
            (None, Ok(profile)) => profile.get("region").map(str::to_owned),
            // The default would silently replace the region in that file.
            (None, Err(error)) if profile::has_invalid_contents(error) => return Err(error.clone()),
            // A process with its own credentials need not have access to the files.
            (None, Err(_)) => None,
        };
        if let Some(region) = region {
            if !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
                return Err(Error::invalid_config(format!("invalid region {region:?}; use a name such as eu-west-1")));
            }
            builder = builder.with_region(region);
        }
        let variable = builder.get_config_value(&Key::S3Endpoint);
        let endpoint = match (config.endpoint.clone().or(variable), &profile) {
            // A profile's server goes with its credentials, and must not move the locks of another identity.
            (None, Ok(profile)) if source.is_profile() => profile.endpoint()?,
            (endpoint, _) => endpoint,
        };
        if let Some(endpoint) = &endpoint {
            check_endpoint(endpoint)?;
            check_tls(endpoint, config.ca.as_deref())?;
            builder = builder.with_config(Key::S3Endpoint, endpoint);
        }
        builder = variables::with_hosts_of_region(builder, &config.bucket)
            .with_bucket_name(&config.bucket)
            .with_allow_http(endpoint.as_ref().is_some_and(|endpoint| endpoint.starts_with("http://")))
            .with_conditional_put(S3ConditionalPut::ETagMatch)
            .with_http_connector(transport.clone())
            .with_crypto_provider(Arc::new(Hashes));

        let login = source.log_in(config, &builder, &transport).await?;
        let s3 = builder.with_credentials(login.clone()).with_retry(no_retries()).build();
        Ok(Client {
            objects: Box::new(s3.map_err(|error| setup_error("AWS_", &error))?),
            directory,
            target: format!("the bucket {:?} at {}", config.bucket, endpoint.as_deref().unwrap_or("Amazon S3")),
            is_vendor: endpoint.is_none(),
            is_conflict: |_| true,
            login: Rotation::new(login),
            transport,
        })
    }
}
