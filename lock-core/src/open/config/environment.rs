//! What a profile takes from outside its file: variables of the environment, and files with secrets.

use std::env::{self, VarError};
use std::fs;
use std::path::Path;

use crate::words::{Error, Result};

/// The store that the environment names for a profile, if it does.
pub(super) fn override_of(profile: &str) -> Result<Option<String>> {
    let variable = override_variable(profile);
    match env::var(&variable) {
        Ok(url) if url.is_empty() => Ok(None),
        Ok(url) => Ok(Some(url)),
        Err(VarError::NotPresent) => Ok(None),
        Err(VarError::NotUnicode(_)) => Err(no_text(&variable)),
    }
}

/// The name of that variable.
fn override_variable(profile: &str) -> String {
    let letter = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' };
    format!("LEASEHOLD_LOCKS_{}_URL", profile.chars().map(letter).collect::<String>())
}

/// The value of a variable that must be set.
pub(super) fn required(variable: &str) -> Result<String> {
    match env::var(variable) {
        Ok(value) if !value.is_empty() => Ok(value),
        Ok(_) | Err(VarError::NotPresent) => {
            Err(Error::invalid_config(format!("the environment variable {variable}, named by `url-env`, is not set")))
        }
        Err(VarError::NotUnicode(_)) => Err(no_text(variable)),
    }
}

fn no_text(variable: &str) -> Error {
    Error::invalid_config(format!("the environment variable {variable} is not valid UTF-8"))
}

/// The text of a file, without the line end at its end.
pub(super) fn secret(file: &Path) -> Result<String> {
    let text = fs::read_to_string(file)
        .map_err(|error| Error::invalid_config(format!("cannot read the password file {}: {error}", file.display())))?;
    let text = text.strip_suffix('\n').unwrap_or(&text);
    Ok(text.strip_suffix('\r').unwrap_or(text).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_can_have_the_name_of_any_profile() {
        assert_eq!(override_variable("nightly-reports.2"), "LEASEHOLD_LOCKS_NIGHTLY_REPORTS_2_URL");
    }

    #[test]
    fn a_secret_ends_where_its_line_ends() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        for (text, secret_of_it) in [("a b", "a b"), ("a \n", "a "), ("a\r\n", "a"), ("a\n\n", "a\n"), ("", "")] {
            fs::write(file.path(), text).expect("a file");
            assert_eq!(secret(file.path()).expect("it is there"), secret_of_it);
        }
        let missing = secret(Path::new("/missing/secret")).expect_err("it is not there");
        assert!(missing.to_string().contains("/missing/secret"), "{missing}");
    }
}
