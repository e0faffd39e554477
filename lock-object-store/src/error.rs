//! Maps failures to one-line errors. They show only a response's error code, since the rest may quote a key.

use http::StatusCode;
use lock_core::kit::certificate_refusal;
use lock_core::{Effect, Error, ErrorKind};

const DENIED_WRITE: &str = "allow s3:GetObject, s3:PutObject and s3:ListBucket; if the bucket requires encryption, set \
                            AWS_SERVER_SIDE_ENCRYPTION, and for KMS allow kms:GenerateDataKey and kms:Decrypt";

/// A request that was never sent, because it could not be signed.
pub(crate) fn of_signing(target: &str, error: &object_store::Error) -> Error {
    let text = || format!("cannot sign a request to {target} ({})", summary(error));
    own_error(error).unwrap_or_else(|| Error::refused(ErrorKind::Unavailable, text()))
}

/// The error of our transport or login, if the client has wrapped one.
pub(crate) fn own_error(error: &object_store::Error) -> Option<Error> {
    std::error::Error::source(error)?.downcast_ref().cloned()
}

/// The cause of a credential service's failure, without the body of its response.
pub(crate) fn summary(error: &dyn std::error::Error) -> String {
    let why = root_cause(error);
    why.split(['\n', '<', '{']).next().unwrap_or_default().trim_end_matches([' ', ':']).to_owned()
}

/// Returns true if new credentials may help.
pub(crate) fn rejects_credentials(status: StatusCode, code: &str) -> bool {
    matches!((status.as_u16(), code), (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken")) && code != "AccessDenied"
}

/// A request without a complete response.
pub(crate) fn of_transport(target: &str, error: &object_store::Error, effect: Effect) -> Error {
    let why = root_cause(error);
    match certificate_refusal(&why) {
        Some(why) => Error::refused(ErrorKind::Denied, format!("cannot connect to {target}: {why}; check ca=")),
        None => Error::new(ErrorKind::Unavailable, effect, format!("no response from {target}: {why}")),
    }
}

/// A response that the client did not accept. `code` is the server's error code, or empty.
pub(crate) fn of_status(target: &str, status: StatusCode, code: &str, effect: Effect) -> Error {
    use ErrorKind::{Denied, InvalidConfig, Protocol, Unavailable};
    let is_write = effect == Effect::Unknown;
    let (kind, effect, remedy) = match (status.as_u16(), code) {
        (_, "NoSuchBucket") => (InvalidConfig, Effect::None, "create the bucket first"),
        (_, "ContainerNotFound") => (InvalidConfig, Effect::None, "create the container first"),
        (301 | 307, _) | (_, "AuthorizationHeaderMalformed") => {
            (InvalidConfig, Effect::None, "set region= or AWS_REGION to the bucket's region")
        }
        // It ends by itself when the clock is synchronised.
        (_, "RequestTimeTooSkewed") => (Unavailable, Effect::None, "correct this machine's clock"),
        (_, "AccessDenied") if is_write => (Denied, Effect::None, DENIED_WRITE),
        (_, "AccessDenied") => (Denied, Effect::None, "allow s3:GetObject, s3:PutObject and s3:ListBucket"),
        (_, "AuthorizationPermissionMismatch") => {
            (Denied, Effect::None, "grant Storage Blob Data Contributor, or sign for read, write and list")
        }
        (_, "AuthenticationFailed" | "AuthorizationFailure" | "InvalidAuthenticationInfo") => {
            (Denied, Effect::None, "check the credentials, this machine's clock and the account's firewall")
        }
        (_, "KeyBasedAuthenticationNotPermitted") => {
            (Denied, Effect::None, "the account forbids keys and their signatures, so log in with Microsoft Entra ID")
        }
        (_, "InsufficientAccountPermissions" | "WriteOperationNotSupportedOnSecondary") => {
            (Denied, Effect::None, "use the primary endpoint of an enabled account, because a secondary is read-only")
        }
        (_, "LeaseIdMissing") => (Denied, Effect::None, "another program has leased the lock's blob; break that lease"),
        (_, "BlobImmutableDueToPolicy" | "BlobImmutableDueToLegalHold") => {
            (Denied, Effect::None, "use a container without an immutability policy or a legal hold")
        }
        (_, "BlobArchived" | "InvalidObjectState") => {
            (Denied, Effect::None, "restore the lock's object, and exclude the prefix from archiving")
        }
        (_, "KMS.AccessDeniedException" | "KMS.DisabledException" | "KMS.NotFoundException") => {
            (Denied, Effect::None, "enable the bucket's KMS key, and allow kms:GenerateDataKey and kms:Decrypt on it")
        }
        (400, "InvalidRequest" | "MissingContentMD5") if is_write => {
            (InvalidConfig, Effect::None, "if the bucket has Object Lock, set AWS_CHECKSUM_ALGORITHM=SHA256")
        }
        (_, "ThrottlingException" | "KMS.ThrottlingException" | "SlowDown") => {
            (Unavailable, Effect::None, "retry later")
        }
        (_, "OperationAborted" | "BlobModifiedWhileReading" | "IncompleteBody") => (Unavailable, effect, "retry later"),
        _ if rejects_credentials(status, code) => (Denied, Effect::None, "check the access key"),
        (501, _) => (InvalidConfig, Effect::None, "use a server that supports conditional writes"),
        (429, _) => (Unavailable, Effect::None, "retry later"),
        (408 | 500.., _) | (_, "RequestTimeout") => (Unavailable, effect, "retry later"),
        // It comes from a front end without a route, or from another kind of server.
        (404, _) => (InvalidConfig, Effect::None, "check the endpoint"),
        (_, "") => (Protocol, effect, "check the endpoint"),
        _ => (Protocol, effect, "look up that code in the server's documentation"),
    };
    let answer = if code.is_empty() { status.to_string() } else { code.to_owned() };
    Error::new(kind, effect, format!("{target} answered {answer}; {remedy}"))
}

fn root_cause(mut error: &dyn std::error::Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refused_write_names_its_remedy() {
        for (status, code, kind, remedy) in [
            (400, "InvalidRequest", ErrorKind::InvalidConfig, "AWS_CHECKSUM_ALGORITHM"),
            (403, "AccessDenied", ErrorKind::Denied, "AWS_SERVER_SIDE_ENCRYPTION"),
            (403, "KeyBasedAuthenticationNotPermitted", ErrorKind::Denied, "Entra ID"),
            (403, "InsufficientAccountPermissions", ErrorKind::Denied, "primary endpoint"),
            (412, "LeaseIdMissing", ErrorKind::Denied, "break that lease"),
            (400, "ThrottlingException", ErrorKind::Unavailable, "retry later"),
        ] {
            let error = of_status("it", StatusCode::from_u16(status).unwrap(), code, Effect::Unknown);
            assert!(error.kind() == kind && error.to_string().contains(remedy), "{error:?}");
            assert!(!error.may_have_taken_effect(), "{code}");
        }
    }
}
