//! [`Environment`]: the variables of Consul's own clients, for the settings that a URL leaves out.

use std::path::{Path, PathBuf};

use lock_core::kit::{MISTAKE_TARGET, Reloading, read_text};
use lock_core::{CredentialsProvider, Error, Result, Tls};

use crate::config::ConsulConfig;

const SSL: &str = "CONSUL_HTTP_SSL";

/// Reads a token file as Consul's clients do, without surrounding whitespace. Returns `None` if it is empty.
fn read_token(file: &str) -> Result<Option<String>> {
    let text = read_text(Path::new(file), 64 * 1024)
        .map_err(|error| Error::invalid_config(format!("cannot read CONSUL_HTTP_TOKEN_FILE: {error}")))?;
    let token = text.trim();
    if token.contains(char::is_control) {
        return Err(Error::invalid_config(format!(
            "the token file {file} has invalid characters; keep only the token"
        )));
    }
    Ok(if token.is_empty() { None } else { Some(token.to_owned()) })
}

/// Returns a provider that follows the token file, or `None` if the file is empty.
fn follow_token_file(file: String) -> Result<Option<CredentialsProvider>> {
    let Some(token) = read_token(&file)? else { return Ok(None) };
    let files = vec![PathBuf::from(&file)];
    let reload =
        move || read_token(&file)?.ok_or_else(|| Error::invalid_config(format!("the token file {file} is empty")));
    Ok(Some(Reloading::new(token, files, reload).into_provider()))
}

/// Parses a boolean as Go does.
fn parse_flag(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "t" | "true" => Some(true),
        "0" | "f" | "false" => Some(false),
        _ => None,
    }
}

/// The process's variables, and those among them that were applied.
pub(crate) struct Environment<F> {
    lookup: F,
    used: Vec<&'static str>,
}

impl<F: Fn(&str) -> Option<String>> Environment<F> {
    pub(crate) fn new(lookup: F) -> Environment<F> {
        Environment { lookup, used: Vec::new() }
    }

    fn get(&self, name: &str) -> Option<String> {
        (self.lookup)(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    fn take(&mut self, name: &'static str) -> Option<String> {
        self.get(name).inspect(|_| self.used.push(name))
    }

    /// An invalid value is refused, because one such as `yes` is probably meant to turn TLS on.
    fn requires_tls(&self) -> Result<bool> {
        let Some(text) = self.get(SSL) else { return Ok(false) };
        parse_flag(&text).ok_or_else(|| Error::invalid_config(format!("{SSL}={text} is invalid; use true or false")))
    }

    /// Fills in the settings that `config` lacks.
    pub(crate) fn apply(&mut self, mut config: ConsulConfig) -> Result<ConsulConfig> {
        if config.tls.is_none() && self.requires_tls()? {
            self.used.push(SSL);
            config.tls = Some(Tls::default());
        }
        if let Some(tls) = &mut config.tls {
            self.apply_files(tls)?;
            config.tls_server_name = config.tls_server_name.or_else(|| self.take("CONSUL_TLS_SERVER_NAME"));
        }
        if config.token.is_none() && config.credentials.is_none() {
            if let Some(file) = self.take("CONSUL_HTTP_TOKEN_FILE") {
                config.credentials = follow_token_file(file)?;
            }
            if config.credentials.is_none() {
                config.token = self.take("CONSUL_HTTP_TOKEN");
            }
        }
        Ok(config)
    }

    fn apply_files(&mut self, tls: &mut Tls) -> Result<()> {
        if tls.ca.is_none() {
            tls.ca = self.take("CONSUL_CACERT").map(PathBuf::from);
        }
        if tls.certificate.is_none() {
            tls.certificate = self.take("CONSUL_CLIENT_CERT").map(PathBuf::from);
            tls.key = self.take("CONSUL_CLIENT_KEY").map(PathBuf::from);
        }
        if tls.ca.is_none() && self.get("CONSUL_CAPATH").is_some() {
            return Err(Error::invalid_config(
                "CONSUL_CAPATH is not supported; join its CAs in one file and set CONSUL_CACERT, or unset it to trust \
                 the system's",
            ));
        }
        if self.get("CONSUL_HTTP_SSL_VERIFY").is_some_and(|text| parse_flag(&text) == Some(false)) {
            tracing::warn!(
                target: MISTAKE_TARGET,
                "CONSUL_HTTP_SSL_VERIFY=false is ignored: the agent's certificate is always verified"
            );
        }
        Ok(())
    }

    /// Adds the names of the applied variables to an error.
    pub(crate) fn explain(&self, error: Error) -> Error {
        if self.used.is_empty() { error } else { error.reworded(format!("{error} (using {})", self.used.join(", "))) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn applied(url: &str, variables: &[(&str, &str)]) -> ConsulConfig {
        let lookup = |name: &str| variables.iter().find(|(own, _)| *own == name).map(|(_, value)| (*value).to_owned());
        Environment::new(lookup).apply(ConsulConfig::from_url(&url.parse().unwrap()).unwrap()).unwrap()
    }

    #[test]
    fn tls_variables_fill_in_only_missing_tls_settings() {
        let files = [("CONSUL_CACERT", "env.pem"), ("CONSUL_CLIENT_CERT", "c.pem"), ("CONSUL_CLIENT_KEY", "k.pem")];
        assert_eq!(applied("consul://h", &files).tls, None);
        assert_eq!(applied("consul://h", &[(SSL, "0")]).tls, None);
        assert_eq!(applied("consul://h", &[(SSL, "True")]).tls, Some(Tls::default()));
        let expected = Tls::with_ca("url.pem").identity("c.pem", "k.pem");
        assert_eq!(applied("consuls://h?ca=url.pem", &files).tls, Some(expected));
    }

    #[tokio::test]
    async fn nonempty_token_file_overrides_token_variable() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let variables = [("CONSUL_HTTP_TOKEN_FILE", file.path().to_str().unwrap()), ("CONSUL_HTTP_TOKEN", "variable")];
        assert_eq!(applied("consul://h", &variables).token.as_deref(), Some("variable"));
        std::fs::write(&file, "file\n").unwrap();
        let config = applied("consul://h", &variables);
        assert_eq!(config.token, None);
        let provider = config.credentials.unwrap();
        for (contents, expected) in [("file\n", "file"), ("", "file"), ("rotated\n", "rotated")] {
            std::fs::write(&file, contents).unwrap();
            let credentials = provider.credentials(std::time::Duration::from_secs(120)).await.unwrap();
            assert_eq!(credentials.password(), expected);
        }
    }
}
