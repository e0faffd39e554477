//! [`certificate_refusal`]: distinguishes a rejected certificate from a server that is down.

use crate::types::Error;

/// Name prefixes of the TLS alerts that reject a client certificate (RFC 8446, section 6.2). `DecryptError`
/// means a bad signature.
const ALERTS: [&str; 6] =
    ["AccessDenied", "BadCertificate", "Certificate", "DecryptError", "UnknownCA", "UnsupportedCertificate"];

/// If `failure` contains a `rustls` certificate error, explains which side rejected the certificate and why. A
/// store reports that as [`Denied`](crate::ErrorKind::Denied), since a retry cannot help.
///
/// It reads the text, since some clients keep nothing else of the error.
pub fn certificate_refusal(failure: &str) -> Option<String> {
    if let Some((_, why)) = failure.split_once("invalid peer certificate: ") {
        let why = if why.contains("CaUsedAsEndEntity") {
            "it is marked as a CA; reissue it with basicConstraints CA:FALSE"
        } else {
            why
        };
        return Some(format!("invalid server certificate: {why}"));
    }
    let (_, alert) = failure.split_once("received fatal alert: ")?;
    let is_refusal = ALERTS.iter().any(|name| alert.starts_with(name));
    is_refusal.then(|| format!("the server rejected the client certificate: {alert}"))
}

/// Adds a likely reason to a retryable failure of opening a store over TLS. In TLS 1.3 a server refuses a
/// client after the client's handshake has ended, so that the client may see a broken connection only. Without
/// the server's reason, the error remains an outage.
pub fn suggest_certificate(error: Error) -> Error {
    if error.is_retryable() {
        error.reworded(format!("{error}; if the server is up, check the client certificate"))
    } else {
        error
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_names_the_client_or_server_certificate() {
        let theirs = certificate_refusal("connecting: invalid peer certificate: UnknownIssuer");
        assert_eq!(theirs.unwrap(), "invalid server certificate: UnknownIssuer");
        let ours = certificate_refusal("received fatal alert: CertificateExpired");
        assert_eq!(ours.unwrap(), "the server rejected the client certificate: CertificateExpired");
    }

    #[test]
    fn a_server_certificate_marked_as_a_ca_gets_a_remedy() {
        let text = certificate_refusal("invalid peer certificate: Other(OtherError(CaUsedAsEndEntity))").unwrap();
        assert!(text.ends_with("marked as a CA; reissue it with basicConstraints CA:FALSE"), "{text}");
    }

    #[test]
    fn broken_connection_is_not_a_refusal() {
        for failure in ["received fatal alert: BadRecordMac", "received fatal alert: InternalError", "broken pipe"] {
            assert_eq!(certificate_refusal(failure), None, "{failure}");
        }
    }
}
