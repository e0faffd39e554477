//! The TLS options of a connection.

use std::sync::{Arc, Once};

use lock_core::kit::{MISTAKE_TARGET, Reloading};
use lock_core::{Error, Result, Tls, TlsFiles};
use lock_sql::TlsMode;
use sqlx::mysql::{MySqlConnectOptions, MySqlSslMode};

use crate::config::MySqlConfig;

/// Loads the files, unless no connection will use them.
pub(super) fn load_files(config: &MySqlConfig) -> Result<Reloading<Arc<TlsFiles>>> {
    if config.tls_mode != TlsMode::Disable && sqlx_core::net::tls::available() {
        config.tls.reloading_files()
    } else {
        Tls::default().reloading_files()
    }
}

pub(super) fn with_tls(
    mut options: MySqlConnectOptions,
    config: &MySqlConfig,
    files: &TlsFiles,
) -> Result<MySqlConnectOptions> {
    let mode = match config.effective_tls_mode() {
        TlsMode::Disable => return Ok(options.ssl_mode(MySqlSslMode::Disabled)),
        TlsMode::VerifyFull => MySqlSslMode::VerifyIdentity,
        TlsMode::VerifyCa => MySqlSslMode::VerifyCa,
        _ if config.tls.ca.is_some() => MySqlSslMode::VerifyCa,
        TlsMode::Require => MySqlSslMode::Required,
        TlsMode::Allow | TlsMode::Prefer => MySqlSslMode::Preferred,
    };
    if !sqlx_core::net::tls::available() {
        if !matches!(mode, MySqlSslMode::Preferred) || config.tls != Tls::default() {
            return Err(Tls::not_compiled_in());
        }
        if options.get_socket().is_none() {
            warn_unencrypted();
        }
    }
    if matches!(mode, MySqlSslMode::VerifyCa) {
        // In this mode sqlx uses the default provider of the process. With native-tls it needs none.
        let _ = Tls::install_provider();
    }
    if let Some(ca) = &files.ca {
        options = options.ssl_ca_from_pem(ca.bytes().to_vec());
    }
    if let Some((certificate, key)) = &files.identity {
        options = options.ssl_client_cert_from_pem(certificate.bytes()).ssl_client_key_from_pem(key.bytes());
    }
    Ok(options.ssl_mode(mode))
}

/// Adds the remedy if the server's certificate lacks the host's name, as the one that MySQL generates does.
pub(super) fn explain_wrong_name(error: Error, failure: &sqlx::Error) -> Error {
    // sqlx passes on only the text of some TLS errors.
    let text = failure.to_string();
    if !text.contains("certificate not valid for name") && !text.contains("NotValidForName") {
        return error;
    }
    let remedy = "connect to a name in the certificate, or set sslmode=verify-ca, which accepts a certificate for any \
                  name from ca= or from any of the system's CAs";
    error.reworded(format!("{error}; {remedy}"))
}

fn warn_unencrypted() {
    static WARNED: Once = Once::new();
    WARNED.call_once(|| {
        let why = Tls::not_compiled_in();
        tracing::warn!(target: MISTAKE_TARGET, store = "mysql", "connecting unencrypted: {why}, or set sslmode=disable");
    });
}
