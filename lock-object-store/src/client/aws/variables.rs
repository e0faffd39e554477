//! The `AWS_` variables that configure the client, and Amazon's hosts outside `amazonaws.com`.

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};

use crate::client::settings::{endpoint_variable, first_variable, is_on};

const ENDPOINT_VARIABLES: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];

/// The names of each other setting, in order of precedence. The last is one that `object_store` knows.
const SETTINGS: [&[&str]; 23] = [
    &["AWS_ACCESS_KEY_ID"],
    &["AWS_SECRET_ACCESS_KEY"],
    &["AWS_SESSION_TOKEN", "AWS_TOKEN"],
    &["AWS_SKIP_SIGNATURE"],
    &["AWS_WEB_IDENTITY_TOKEN_FILE"],
    &["AWS_ROLE_ARN"],
    &["AWS_ROLE_SESSION_NAME"],
    &["AWS_ENDPOINT_URL_STS"],
    &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
    &["AWS_CONTAINER_CREDENTIALS_FULL_URI"],
    &["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
    &["AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_METADATA_ENDPOINT"],
    &["AWS_IMDSV1_FALLBACK"],
    &["AWS_REGION", "AWS_DEFAULT_REGION"],
    &["AWS_VIRTUAL_HOSTED_STYLE_REQUEST"],
    &["AWS_S3_EXPRESS"],
    &["AWS_UNSIGNED_PAYLOAD"],
    &["AWS_CHECKSUM_ALGORITHM"],
    &["AWS_REQUEST_PAYER"],
    &["AWS_SERVER_SIDE_ENCRYPTION"],
    &["AWS_SSE_KMS_KEY_ID"],
    &["AWS_SSE_BUCKET_KEY_ENABLED"],
    &["AWS_SSE_CUSTOMER_KEY_BASE64"],
];

/// Returns a builder with the values of the variables.
pub(super) fn read() -> AmazonS3Builder {
    let mut builder = AmazonS3Builder::new();
    for names in SETTINGS {
        if let Some(value) = first_variable(names) {
            builder = builder.with_config(key_of(names), value);
        }
    }
    if let Some(endpoint) = builder.get_config_value(&Key::MetadataEndpoint) {
        builder = builder.with_metadata_endpoint(endpoint.trim_end_matches('/'));
    }
    match endpoint_variable(&ENDPOINT_VARIABLES) {
        Some(endpoint) => builder.with_config(Key::S3Endpoint, endpoint),
        None => builder,
    }
}

fn key_of(names: &[&str]) -> Key {
    let key = names.last().and_then(|name| name.to_ascii_lowercase().parse().ok());
    key.expect("BUG: `object_store` knows each setting")
}

/// Names the hosts of a region in China, for which `object_store` would assume `amazonaws.com`.
pub(super) fn with_hosts_of_region(mut builder: AmazonS3Builder, bucket: &str) -> AmazonS3Builder {
    let Some(region) = builder.get_config_value(&Key::Region).filter(|region| region.starts_with("cn-")) else {
        return builder;
    };
    if builder.get_config_value(&Key::StsEndpoint).is_none() {
        builder = builder.with_config(Key::StsEndpoint, format!("https://sts.{region}.amazonaws.com.cn"));
    }
    if builder.get_config_value(&Key::S3Endpoint).is_some() {
        return builder;
    }
    let endpoint = if builder.get_config_value(&Key::VirtualHostedStyleRequest).is_some_and(is_on) {
        format!("https://{bucket}.s3.{region}.amazonaws.com.cn")
    } else {
        format!("https://s3.{region}.amazonaws.com.cn")
    };
    builder.with_config(Key::S3Endpoint, endpoint)
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn each_setting_has_a_distinct_key() {
        assert_eq!(HashSet::from(SETTINGS.map(key_of)).len(), SETTINGS.len());
    }

    #[test]
    fn regions_in_china_have_other_hosts() {
        let hosts = |builder: AmazonS3Builder| {
            let builder = with_hosts_of_region(builder, "locks");
            [Key::S3Endpoint, Key::StsEndpoint].map(|key| builder.get_config_value(&key).unwrap_or_default())
        };
        let beijing = || AmazonS3Builder::new().with_region("cn-north-1");
        let sts = "https://sts.cn-north-1.amazonaws.com.cn";
        assert_eq!(hosts(beijing()), ["https://s3.cn-north-1.amazonaws.com.cn", sts]);
        let virtual_hosted = beijing().with_virtual_hosted_style_request(true);
        assert_eq!(hosts(virtual_hosted), ["https://locks.s3.cn-north-1.amazonaws.com.cn", sts]);
        assert_eq!(hosts(beijing().with_config(Key::S3Endpoint, "http://own")), ["http://own", sts]);
        assert_eq!(hosts(AmazonS3Builder::new().with_region("eu-west-1")), ["", ""]);
    }
}
