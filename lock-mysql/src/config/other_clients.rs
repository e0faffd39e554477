//! [`translate`]: accepts the URL parameters of JDBC, Prisma, Rails, SQLAlchemy, and the Go and Node clients.

use lock_core::kit::{
    Meaning::Custom, Meaning::Ignored, Meaning::Refused, Meaning::Same, ParameterTable, with_own_keys,
};
use lock_core::{Error, Result, StoreUrl};
use lock_sql::{
    TlsMode, TlsMode::Allow, TlsMode::Disable, TlsMode::Prefer, TlsMode::Require, TlsMode::VerifyCa,
    TlsMode::VerifyFull,
};

/// How a parameter's value is translated.
#[derive(Clone, Copy)]
enum Rule {
    /// Asks for this TLS mode.
    Tls(TlsMode),
    /// A boolean, with the TLS modes that true and false ask for.
    TlsFlag(Option<TlsMode>, Option<TlsMode>),
    /// A TLS parameter with a value that no earlier pattern matches.
    UnknownValue,
    ConnectTimeout,
}

use Rule::{ConnectTimeout, Tls, TlsFlag, UnknownValue};

/// Names are in lower case and without `-` or `_`, because each client spells them differently. Values are in lower
/// case and without spaces.
const PARAMETERS: ParameterTable<Rule> = ParameterTable(&[
    (Custom(Tls(VerifyFull)), r#"sslaccept=strict ssl={} ssl={"rejectunauthorized":true}"#),
    (Custom(Tls(Require)), r#"sslaccept=accept_invalid_certs ssl={"rejectunauthorized":false}"#),
    (Custom(Tls(Require)), "sslmode=trust tls=skip-verify"),
    (Custom(Tls(Prefer)), "tls=preferred"),
    (Custom(UnknownValue), "sslaccept"),
    (Custom(TlsFlag(Some(VerifyFull), Some(Disable))), "tls"),
    (Custom(TlsFlag(Some(VerifyFull), None)), "sslcheckhostname sslverifyidentity sslverifyservercert"),
    (Custom(TlsFlag(Some(VerifyCa), None)), "sslverifycert verifyservercertificate"),
    (Custom(TlsFlag(Some(Require), Some(Disable))), "ssl usessl"),
    (Custom(TlsFlag(Some(Require), None)), "requiressl"),
    (Custom(TlsFlag(Some(Disable), None)), "ssldisabled"),
    (Custom(TlsFlag(None, Some(VerifyFull))), "trustservercertificate"),
    // The key is only fetched on a connection without TLS.
    (Custom(TlsFlag(None, Some(Require))), "allowpublickeyretrieval"),
    (Custom(ConnectTimeout), "connecttimeout"),
    (Same("socket"), "localsocket socketpath unixsocket"),
    (Same("ca"), "serversslcert sslca sslrootcert"),
    (Same("certificate"), "sslcert"),
    (Same("key"), "sslkey"),
    (Same("sslmode"), "sslmode"),
    (Same("user"), "username"),
    (
        Ignored,
        "allowcleartextpasswords allowmultiqueries allownativepasswords autocommit autoreconnect binaryprefix \
         cacheprepstmts characterencoding charactersetresults charset checkouttimeout clientfoundrows collation \
         connectionattributes connectioncollation connectionlimit connectiontimezone createdatabaseifnotexist \
         datestrings encoding idletimeout interpolateparams loc localinfile maxallowedpacket \
         maxidleconnectionlifetime multiplestatements multistatements parsetime permitmysqlscheme pool pooltimeout \
         preparedstatements prepstmtcachesize prepstmtcachesqllimit programname readtimeout reapingfrequency \
         reconnect rewritebatchedstatements servertimezone sessionvariables sockettimeout sqlmode \
         statementcachecapacity statementcachesize strict supportbignumbers tcpkeepalive timezone tinyint1isbit \
         usecompression uselegacydatetimecode useserverprepstmts useunicode writetimeout zerodatetimebehavior",
    ),
    (Refused("export the CA to a PEM file, and name it with ca="), "sslcapath* trustcertificatekeystore* truststore*"),
    (
        Refused(
            "export the certificate and its key to unencrypted PEM files, and name them with certificate= and key=",
        ),
        "clientcertificatekeystore* keystore* sslidentity* sslpassword*",
    ),
    (
        Refused(
            "only TLS 1.2 and 1.3 with modern ciphers are used, and revocation is not checked; remove it to accept \
             that",
        ),
        "enabledssl* enabledtls* sslcipher* sslcrl* tlscipher* tlsversion*",
    ),
    (Refused("remove it, and authenticate the server with sslmode=verify-full"), "serverpubkey* serverrsapublickey*"),
]);

/// What a URL says about TLS, apart from its files.
pub(crate) struct TlsChoice {
    pub(crate) mode: Option<TlsMode>,
    /// False if it at most turns TLS on, as `useSSL=true` does, and leaves open how far the server is verified.
    pub(crate) covers_verification: bool,
}

impl Rule {
    fn is_about_verification(self) -> bool {
        match self {
            Tls(_) => true,
            TlsFlag(on, off) => [on, off].iter().any(|mode| matches!(mode, Some(VerifyCa | VerifyFull))),
            UnknownValue | ConnectTimeout => false,
        }
    }
}

/// Returns the URL with our parameters only, apart from unknown ones, and the TLS that it asks for.
pub(crate) fn translate(url: &StoreUrl) -> Result<(StoreUrl, TlsChoice)> {
    let mut own = url.clone().with_standard_scheme();
    let mut modes = Vec::new();
    let mut has_verification_key = false;
    let has_key = url.parameters().any(|(key, _)| ["key", "sslkey"].contains(&&*folded(key)));
    for (key, value) in url.parameters() {
        let text = value.replace(' ', "").to_ascii_lowercase();
        let Some(meaning) = PARAMETERS.find(&folded(key), &text) else { continue };
        let mode = match (meaning, text.as_str()) {
            (Custom(Tls(mode)), _) => Some(mode),
            (Custom(TlsFlag(mode, _)), "true" | "1" | "yes" | "on") => mode,
            (Custom(TlsFlag(_, mode)), "false" | "0" | "no" | "off") => mode,
            (Custom(TlsFlag(..) | UnknownValue), _) => return Err(unsupported_value(key, value)),
            _ => None,
        };
        modes.extend(mode.map(|mode| (mode, key)));
        has_verification_key |= matches!(meaning, Custom(rule) if rule.is_about_verification());
        own = match meaning {
            // In Prisma it names the CA.
            Same(_) if key == "sslcert" && !has_key => with_own_keys(&own, &[(key, "ca")])?,
            Same(ours) if ours == key => own,
            Same(ours) => with_own_keys(&own, &[(key, ours)])?,
            Custom(ConnectTimeout) => with_connect_timeout(own, key, value),
            Custom(_) | Ignored => own.without_key(key),
            Refused(remedy) => {
                return Err(Error::invalid_config(format!("the parameter {key} is not supported: {remedy}")));
            }
        };
    }
    modes.extend(TlsMode::from_url(&own)?.map(|mode| (mode, "sslmode")));
    modes.extend(switch_that_verifies(url).map(|key| (VerifyFull, key)));
    let mode = strictest(&modes)?;
    let covers_verification = has_verification_key || own.value("sslmode").is_some() || mode == Some(Disable);
    Ok((own, TlsChoice { mode, covers_verification }))
}

/// Returns the key of `useSsl=true` in a URL of MariaDB's JDBC driver, which then verifies the server's certificate and
/// name, unless the URL waives that. For MySQL's driver, the same switch only encrypts.
fn switch_that_verifies(url: &StoreUrl) -> Option<&str> {
    let is_on = |value: &str| ["true", "1", "yes", "on"].contains(&value.to_ascii_lowercase().as_str());
    let find = |name: &str| url.parameters().find(|(key, _)| folded(key) == name);
    let is_mariadb_driver = url.is_jdbc() && (url.scheme() == "mariadb" || find("permitmysqlscheme").is_some());
    let is_waived = find("sslmode").is_some() || find("trustservercertificate").is_some_and(|(_, value)| is_on(value));
    if !is_mariadb_driver || is_waived {
        return None;
    }
    let (key, value) = find("usessl")?;
    is_on(value).then_some(key)
}

fn folded(key: &str) -> String {
    key.replace(['-', '_'], "").to_ascii_lowercase()
}

/// A bare number is milliseconds in JDBC and Node, and seconds in the other clients. Zero is their default.
fn with_connect_timeout(url: StoreUrl, key: &str, value: &str) -> StoreUrl {
    let Ok(number) = value.parse::<u64>() else { return url };
    let millis = if key == "connectTimeout" { number } else { number.saturating_mul(1_000) };
    let url = url.without_key(key);
    if millis > 0 { url.with_key("connect_timeout", format!("{}ms", millis.min(60_000))) } else { url }
}

fn unsupported_value(key: &str, value: &str) -> Error {
    // Node's JSON can contain a private key.
    let value = if value.trim_start_matches(' ').starts_with('{') { "{...}" } else { value };
    Error::invalid_config(format!(
        "{key}={value} is not supported; use sslmode=disable, prefer, require, verify-ca or verify-full, and name PEM \
         files with ca=, certificate= and key="
    ))
}

/// The strictest of the modes that these parameters ask for.
fn strictest(modes: &[(TlsMode, &str)]) -> Result<Option<TlsMode>> {
    let find = |wanted: &[TlsMode]| wanted.iter().find_map(|wanted| modes.iter().find(|(mode, _)| mode == wanted));
    let required = find(&[VerifyFull, VerifyCa, Require]);
    if let Some(((_, on), (_, off))) = required.zip(find(&[Disable])) {
        return Err(Error::invalid_config(format!("{on}= requires TLS, but {off}= disables it; remove one of them")));
    }
    Ok(required.or_else(|| find(&[Disable, Prefer, Allow])).map(|(mode, _)| *mode))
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
    fn ssl_switch_of_mariadbs_jdbc_driver_verifies_the_server_unless_that_is_waived() {
        use lock_sql::TlsMode::{Require, VerifyFull};
        for (url, mode) in [
            ("jdbc:mariadb://h/db?useSsl=true", VerifyFull),
            ("jdbc:mariadb://h/db?useSSL=1&trustServerCertificate=false", VerifyFull),
            ("jdbc:mysql://h/db?useSSL=true&permitMysqlScheme=true", VerifyFull),
            ("jdbc:mariadb://h/db?useSsl=true&trustServerCertificate=true", Require),
            ("jdbc:mariadb://h/db?useSsl=true&sslMode=trust", Require),
            ("jdbc:mysql://h/db?useSSL=true", Require),
            ("mariadb://h/db?useSSL=true", Require),
        ] {
            assert_eq!(MySqlConfig::from_url(&url.parse().unwrap()).unwrap().tls_mode, mode, "{url}");
        }
    }

    #[test]
    fn no_security_parameter_is_dropped() {
        for (keys, expected_text) in [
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
            assert!(error.contains(expected_text) && !error.contains("hunter2"), "{keys}: {error}");
        }
    }
}
