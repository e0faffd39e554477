//! [`example_url`]: a URL for an error message to suggest.

use super::{StoreUrl, StoreUrlExt as _};

const FILE_KEYS: [&str; 3] = ["ca", "certificate", "key"];

/// Completes `form`, such as `HOST/BUCKET`, with the scheme and the TLS parameters of `url`. Without them, a user who
/// follows the advice would send the password unencrypted.
pub fn example_url(url: &StoreUrl, form: &str) -> String {
    let mut example = format!("{}://{form}", url.scheme());
    for (key, _) in url.parameters() {
        if !key.starts_with("tls") && key != "ssl" && !FILE_KEYS.contains(&key) {
            continue;
        }
        // No value is quoted, because a secret can end up in any of them.
        let shown = if key.ends_with("Password") {
            "PASSWORD"
        } else if key.ends_with("File") || FILE_KEYS.contains(&key) {
            "FILE"
        } else if url.flag(key).is_ok_and(|flag| flag == Some(false)) {
            "false"
        } else {
            "true"
        };
        let separator = if example.contains('?') { '&' } else { '?' };
        example += &format!("{separator}{key}={shown}");
    }
    example
}
