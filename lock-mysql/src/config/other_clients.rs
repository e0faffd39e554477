//! [`translate`]: accepts the URL parameters of JDBC, Prisma, Rails, SQLAlchemy, and the Go and Node clients.
//!
//! The tables have names in lower case and without `-` or `_`, because each client spells them differently.

use lock_core::kit::sql::{TlsMode, with_own_keys};
use lock_core::{Error, Result, StoreUrl};

/// Parameters with the same meaning as one of ours.
const SYNONYMS: [(&str, &str); 10] = [
    ("localsocket", "socket"),
    ("serversslcert", "ca"),
    ("socketpath", "socket"),
    ("sslca", "ca"),
    ("sslcert", "certificate"),
    ("sslkey", "key"),
    ("sslmode", "sslmode"),
    ("sslrootcert", "ca"),
    ("unixsocket", "socket"),
    ("username", "user"),
];

/// Parameters for another client's pool, type conversions and sessions, which do not affect locks.
const IGNORED: &str = "allowcleartextpasswords allowmultiqueries allownativepasswords autocommit autoreconnect \
    binaryprefix cacheprepstmts characterencoding charactersetresults charset checkouttimeout clientfoundrows \
    collation connectionattributes connectioncollation connectionlimit connectiontimezone createdatabaseifnotexist \
    datestrings encoding idletimeout interpolateparams loc localinfile maxallowedpacket maxidleconnectionlifetime \
    multiplestatements multistatements parsetime permitmysqlscheme pool pooltimeout preparedstatements \
    prepstmtcachesize prepstmtcachesqllimit programname readtimeout reapingfrequency reconnect \
    rewritebatchedstatements servertimezone sessionvariables sockettimeout sqlmode statementcachecapacity \
    statementcachesize strict supportbignumbers tcpkeepalive timezone tinyint1isbit usecompression \
    uselegacydatetimecode useserverprepstmts useunicode writetimeout zerodatetimebehavior";

/// The beginnings of security parameters that cannot be honoured, with the remedy.
const UNSUPPORTED: [(&str, &str); 4] = [
    ("sslcapath trustcertificatekeystore truststore", "export the CA to a PEM file, and name it with ca="),
    (
        "clientcertificatekeystore keystore sslidentity sslpassword",
        "export the certificate and its key to unencrypted PEM files, and name them with certificate= and key=",
    ),
    (
        "enabledssl enabledtls sslcipher sslcrl tlscipher tlsversion",
        "only TLS 1.2 and 1.3 with modern ciphers are used, and revocation is not checked; remove it to accept that",
    ),
    ("serverpubkey serverrsapublickey", "remove it, and authenticate the server with sslmode=verify-full"),
];

/// Boolean parameters, with the TLS mode that true and false ask for.
const TLS_FLAGS: [(&str, Option<TlsMode>, Option<TlsMode>); 12] = [
    // The key is only fetched on a connection without TLS.
    ("allowpublickeyretrieval", None, Some(TlsMode::Require)),
    ("requiressl", Some(TlsMode::Require), None),
    ("ssl", Some(TlsMode::Require), Some(TlsMode::Disable)),
    ("sslcheckhostname", Some(TlsMode::VerifyFull), None),
    ("ssldisabled", Some(TlsMode::Disable), None),
    ("sslverifycert", Some(TlsMode::VerifyCa), None),
    ("sslverifyidentity", Some(TlsMode::VerifyFull), None),
    ("sslverifyservercert", Some(TlsMode::VerifyFull), None),
    ("tls", Some(TlsMode::VerifyFull), Some(TlsMode::Disable)),
    ("trustservercertificate", None, Some(TlsMode::VerifyFull)),
    ("usessl", Some(TlsMode::Require), Some(TlsMode::Disable)),
    ("verifyservercertificate", Some(TlsMode::VerifyCa), None),
];

/// Other values that ask for a TLS mode.
const TLS_VALUES: [(&str, &str, TlsMode); 8] = [
    ("ssl", "{}", TlsMode::VerifyFull),
    ("ssl", r#"{"rejectunauthorized":false}"#, TlsMode::Require),
    ("ssl", r#"{"rejectunauthorized":true}"#, TlsMode::VerifyFull),
    ("sslaccept", "accept_invalid_certs", TlsMode::Require),
    ("sslaccept", "strict", TlsMode::VerifyFull),
    ("sslmode", "trust", TlsMode::Require),
    ("tls", "preferred", TlsMode::Prefer),
    ("tls", "skip-verify", TlsMode::Require),
];

/// Returns the URL with our parameters only, apart from unknown ones, and the TLS mode that it asks for.
pub(crate) fn translate(url: &StoreUrl) -> Result<(StoreUrl, Option<TlsMode>)> {
    let (mut own, mut modes) = (url.clone().with_standard_scheme(), Vec::new());
    let has_key = url.parameters().any(|(key, _)| ["key", "sslkey"].contains(&&*folded(key)));
    for (key, value) in url.parameters() {
        let name = folded(key);
        let is_listed = |names: &str| names.split(' ').any(|start| name.starts_with(start));
        if let Some((_, remedy)) = UNSUPPORTED.iter().find(|(names, _)| is_listed(names)) {
            return Err(Error::invalid_config(format!("the parameter {key} is not supported: {remedy}")));
        } else if let Some(mode) = tls_mode(&name, key, value)? {
            modes.extend(mode.map(|mode| (mode, key)));
            own = own.without_key(key);
        } else if key == "sslcert" && !has_key {
            // In Prisma it names the CA.
            own = with_own_keys(&own, &[(key, "ca")])?;
        } else if let Some((_, ours)) = SYNONYMS.iter().find(|(other, ours)| *other == name && *ours != key) {
            own = with_own_keys(&own, &[(key, *ours)])?;
        } else if let ("connecttimeout", Ok(number)) = (&*name, value.parse::<u64>()) {
            // JDBC and Node count milliseconds, and the others seconds. Zero is their default.
            let millis = if key == "connectTimeout" { number } else { number.saturating_mul(1_000) };
            own = own.without_key(key);
            if millis > 0 {
                own = own.with_key("connect_timeout", format!("{}ms", millis.min(60_000)));
            }
        } else if IGNORED.split(' ').any(|ignored| ignored == name) {
            own = own.without_key(key);
        }
    }
    modes.extend(TlsMode::from_url(&own)?.map(|mode| (mode, "sslmode")));
    Ok((own, strictest(&modes)?))
}

fn folded(key: &str) -> String {
    key.replace(['-', '_'], "").to_ascii_lowercase()
}

/// The mode that another client's TLS parameter asks for, if any. The outer `None` is for other parameters.
fn tls_mode(name: &str, key: &str, value: &str) -> Result<Option<Option<TlsMode>>> {
    let text = value.replace(' ', "").to_ascii_lowercase();
    if let Some((.., mode)) = TLS_VALUES.iter().find(|(known, value, _)| *known == name && *value == text) {
        return Ok(Some(Some(*mode)));
    }
    match (TLS_FLAGS.iter().find(|(known, ..)| *known == name), &*text) {
        (Some((_, mode, _)), "true" | "1" | "yes" | "on") => Ok(Some(*mode)),
        (Some((_, _, mode)), "false" | "0" | "no" | "off") => Ok(Some(*mode)),
        (None, _) if name != "sslaccept" => Ok(None),
        _ => {
            // Node's JSON can contain a private key.
            let value = if text.starts_with('{') { "{...}" } else { value };
            Err(Error::invalid_config(format!(
                "{key}={value} is not supported; use sslmode=disable, prefer, require, verify-ca or verify-full, and \
                 name PEM files with ca=, certificate= and key="
            )))
        }
    }
}

/// The strictest of the modes that these parameters ask for.
fn strictest(modes: &[(TlsMode, &str)]) -> Result<Option<TlsMode>> {
    let find = |wanted: &[TlsMode]| wanted.iter().find_map(|wanted| modes.iter().find(|(mode, _)| mode == wanted));
    let required = find(&[TlsMode::VerifyFull, TlsMode::VerifyCa, TlsMode::Require]);
    if let Some(((_, on), (_, off))) = required.zip(find(&[TlsMode::Disable])) {
        return Err(Error::invalid_config(format!("{on}= requires TLS, but {off}= disables it; remove one of them")));
    }
    Ok(required.or_else(|| find(&[TlsMode::Disable, TlsMode::Prefer, TlsMode::Allow])).map(|(mode, _)| *mode))
}

#[cfg(test)]
mod tests {
    use crate::MySqlConfig;

    fn read(keys: &str) -> lock_core::Result<MySqlConfig> {
        MySqlConfig::from_url(&format!("mysql://h/db?{keys}").parse().unwrap())
    }

    #[test]
    fn parameters_of_other_clients_are_translated() {
        for (theirs, ours) in [
            ("sslaccept=strict&sslcert=ca.pem&connection_limit=5", "sslmode=verify-full&ca=ca.pem"),
            (r#"ssl={"rejectUnauthorized": true}"#, "sslmode=verify-full"),
            ("sslMode=VERIFY_IDENTITY&connectTimeout=1500", "sslmode=verify-full&connect_timeout=1500ms"),
            ("useSSL=true&requireSSL=true&verifyServerCertificate=true", "sslmode=verify-ca"),
            ("useSSL=false&allowPublicKeyRetrieval=true&serverTimezone=UTC", "sslmode=disable"),
            ("sslMode=trust", "sslmode=require"),
            ("tls=true&parseTime=true&interpolateParams=true", "sslmode=verify-full"),
            ("ssl_ca=a&sslcert=c&sslkey=k&ssl_verify_identity=True", "ca=a&certificate=c&key=k&sslmode=verify-full"),
            ("charset=utf8mb4&reconnect=true&connect_timeout=600", "connect_timeout=60s"),
            ("connect_timeout=0&username=me", "user=me"),
        ] {
            assert_eq!(read(theirs).unwrap(), read(ours).unwrap(), "{theirs}");
        }
    }

    #[test]
    fn no_security_parameter_is_dropped() {
        for (keys, says) in [
            ("sslacept=strict", "did you mean sslaccept?"),
            ("sslaccept=strikt", "sslaccept=strikt is not supported"),
            ("tls=custom", "verify-full"),
            (r#"ssl={"key":"hunter2"}"#, "PEM files"),
            ("useSSL=false&sslmode=require", "useSSL= disables it"),
            ("ssl_ca=a&sslca=b", "the same setting"),
            ("trustCertificateKeyStorePassword=hunter2", "ca="),
            ("sslidentity=me.p12", "certificate="),
            ("tlsVersions=TLSv1.3", "remove it"),
        ] {
            let error = read(keys).unwrap_err().to_string();
            assert!(error.contains(says) && !error.contains("hunter2"), "{keys}: {error}");
        }
    }
}
