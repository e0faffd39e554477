//! [`with_own_keys`]: accepts other clients' names for URL parameters.

use crate::open::StoreUrl;
use crate::types::{Error, Result};

/// Renames other clients' URL parameters to ours. `synonyms` pairs each of their names with our equivalent.
///
/// # Errors
///
/// Invalid configuration for a setting that is given by both of its names.
pub fn with_own_keys(url: &StoreUrl, synonyms: &[(&str, &str)]) -> Result<StoreUrl> {
    let mut own = url.clone();
    for (other, key) in synonyms {
        let Some(value) = url.value(other) else { continue };
        if url.value(key).is_some() {
            return Err(Error::invalid_config(format!("{key}= and {other}= are the same setting; use only one")));
        }
        own = own.without_key(other).with_key(*key, value);
    }
    Ok(own)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SYNONYMS: &[(&str, &str)] = &[("ssl-ca", "ca"), ("ssl-mode", "sslmode")];

    fn own(text: &str) -> Result<StoreUrl> {
        with_own_keys(&text.parse().unwrap(), SYNONYMS)
    }

    #[test]
    fn synonyms_are_translated() {
        let url = own("mysql://h/db?ssl-ca=/ca.pem&ssl-mode=REQUIRED&table=x").unwrap();
        assert_eq!(url, own("mysql://h/db?ca=/ca.pem&sslmode=REQUIRED&table=x").unwrap());
        assert_eq!(url.value("ssl-ca"), None);
    }

    #[test]
    fn setting_given_by_both_names_is_refused() {
        for (other, key) in SYNONYMS {
            let error = own(&format!("mysql://h/db?{key}=a&{other}=a")).unwrap_err().to_string();
            assert!(error.contains(&format!("{key}= and {other}= are the same setting")), "{error}");
        }
    }
}
