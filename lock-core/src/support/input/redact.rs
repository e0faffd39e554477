//! Hides the secrets of the `scheme://` URLs in a text.
//!
//! Other text stays as it is, because `user:alice@example.com:cart` may be a lock name. So a message must not quote a
//! refused setting that can lead to a credential. It names the setting instead.

use std::ops::Range;

use percent_encoding::percent_decode_str;

pub(crate) const HIDDEN: &str = "***";

/// Schemes of the stores and of their other clients, without suffixes such as `s` and `+unix`.
///
/// A new store needs no entry, because a password and secret parameters are hidden for every scheme. For these, a
/// malformed login is hidden too. The list cannot come from the drivers: a text may name a store that is not compiled in.
const STORES: [&str; 20] = [
    "az",
    "consul",
    "etcd",
    "jdbc",
    "kubernetes",
    "mariadb",
    "mongodb",
    "mysql",
    "mysql2",
    "nats",
    "postgis",
    "postgres",
    "postgresql",
    "redis",
    "redlock",
    "s3",
    "sqlite",
    "valkey",
    "zk",
    "zookeeper",
];

/// Stores whose clients accept a password or token in place of the user.
const SECRET_AS_USER: [&str; 5] = ["consul", "nats", "redis", "redlock", "valkey"];

/// Words that stand for a secret in hints.
const PLACEHOLDERS: [&str; 6] = ["", "PASSWORD", "SECRET", "TOKEN", "…", "..."];

/// Replaces the password and the secret parameters of each `scheme://` URL in a text with `***`.
///
/// ```
/// use lock_core::kit::redact;
///
/// assert_eq!(redact("no answer from redis://:s3cret@db"), "no answer from redis://:***@db");
/// assert_eq!(redact("https://host/a.csv?token=s3cret"), "https://host/a.csv?token=***");
/// assert_eq!(redact("backup:root@/home"), "backup:root@/home");
/// ```
pub fn redact(text: &str) -> String {
    if !text.contains(":%2F%2F") {
        return redact_urls(text);
    }
    // Tokens and sequencers percent-encode their realm and name.
    let mut shown = String::new();
    for word in text.split_inclusive(char::is_whitespace) {
        let decoded = percent_decode_str(word).decode_utf8_lossy();
        let redacted = redact_urls(&decoded);
        let has_encoded_secret = word.contains(":%2F%2F") && redacted != decoded;
        shown += if has_encoded_secret { &redacted } else { word };
    }
    redact_urls(&shown)
}

fn redact_urls(text: &str) -> String {
    let mut parts = text.split("://");
    let mut before = parts.next().unwrap_or_default();
    let mut shown = before.to_owned();
    for after in parts {
        let secrets = login(store(before), after).into_iter().chain(parameters(url_at_start(after)));
        shown += "://";
        shown += &hide(after, secrets);
        before = after;
    }
    shown
}

/// The URL at the start of `text`, without the punctuation of the sentence around it.
fn url_at_start(text: &str) -> &str {
    let word = text.split(char::is_whitespace).next().unwrap_or_default();
    word.trim_end_matches(['"', '\'', '`', ')', ']', '}', ',', ';', ':', '.'])
}

/// Returns true if the text starts like a store's URL, valid or not. `postgres:backup` and `https://example.com` do not.
pub fn resembles_store_url(text: &str) -> bool {
    let text = text.trim().to_ascii_lowercase();
    let Some((scheme, rest)) = text.split_once(':') else { return false };
    if !scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-_".contains(c)) {
        return false;
    }
    match store(scheme) {
        Some("jdbc") => rest.contains(':'),
        Some("sqlite") if rest.ends_with(".db") || rest.contains(".sqlite") => true,
        // An object's address is a natural lock name.
        Some("az" | "s3") => rest.starts_with('/') && rest.contains(['@', '?']),
        Some(_) => rest.starts_with('/'),
        None => false,
    }
}

/// True if this parameter holds a secret.
pub(crate) fn is_secret(key: &str, value: &str) -> bool {
    match key {
        // The contents of a key file were given in place of its path.
        _ if value.contains("-----BEGIN") => true,
        "nkey" => value.starts_with("SU"),
        // It is a password to some Redis clients, but a method to ZooKeeper.
        "auth" => !["digest", "sasl"].contains(&value),
        _ => is_secret_key(key),
    }
}

/// True if a parameter with this name, or a misspelling of it, may hold a secret and not the path of one.
fn is_secret_key(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    let has_secret_word =
        ["passw", "passphrase", "pwd", "psw", "secret", "credential"].iter().any(|of| key.contains(of));
    // These also occur in ordinary words, such as `passenger` and `bypass`.
    let ends_like_secret = |word: &str| word.ends_with("token") || word.ends_with("pass") && word != "bypass";
    let is_secret = has_secret_word
        || key.split(['_', '-', '.']).any(ends_like_secret)
        || ["pw", "auth", "apikey", "api_key", "accountkey", "sharedaccesssignature", "sig"].contains(&key.as_str())
        // MongoDB's parameter can hold a session token.
        || key == "authmechanismproperties"
        || key.len() <= 10 && strsim::osa_distance(&key, "password") <= 2;
    is_secret && !key.ends_with("file")
}

/// True if the clients of this scheme accept a password or token in place of the user.
pub(crate) fn takes_secret_as_user(scheme: &str) -> bool {
    store(scheme).is_some_and(|store| SECRET_AS_USER.contains(&store))
}

/// True for an ordinary user name. Any other may include its password, as `app:PASSWORD` and `app;PASSWORD` do.
pub(crate) fn is_plain_user(user: &str) -> bool {
    user.chars().all(|c| c.is_alphanumeric() || "-_.@+".contains(c))
}

/// The store whose scheme ends this text.
fn store(text: &str) -> Option<&'static str> {
    let scheme = text.rsplit(|c: char| !c.is_ascii_alphanumeric() && !"+-".contains(c)).next()?;
    let base = scheme.split(['+', '-']).find(|part| !part.is_empty())?.to_ascii_lowercase();
    STORES.into_iter().find(|store| base == *store || base.strip_suffix('s') == Some(store))
}

/// The secret in the login of a URL, given the text after its `://`.
fn login(store: Option<&str>, text: &str) -> Option<Range<usize>> {
    let mut url = url_at_start(text);
    // In `docker://ubuntu:22.04@sha256:…`, the `@` precedes an image's digest, and not a host.
    if let Some((image, _)) = url.rsplit_once("@sha256:") {
        url = image;
    }
    let authority = url.split(['/', '?']).next().unwrap_or_default();
    // A password may contain an unencoded `/`, `?` or `@`, so the login ends as late as it can.
    let last_at = || {
        let host_start = authority.rfind('@').unwrap_or(0);
        let location = url[host_start..].split('?').next().unwrap_or_default();
        location.rfind('@').map(|at| host_start + at)
    };
    let user_may_be_secret = store.is_some_and(|store| SECRET_AS_USER.contains(&store));

    let secret = if let Some((login, _)) = authority.rsplit_once('@') {
        match login.find([':', ';']) {
            Some(separator) => separator + 1..last_at()?,
            None if user_may_be_secret => 0..last_at()?,
            None => return None,
        }
    } else if let Some(start) = start_of_password(authority) {
        // Elsewhere, text without an `@` is no login, as in `docker://ubuntu:latest`, unless a message has cut it short.
        let end = if store.is_some() {
            let line = text.split(['\t', '\n']).next().unwrap_or_default();
            url.rfind('@').or(line.find('@')).unwrap_or(url.len())
        } else {
            url.rfind('@').or(url.find('…'))?
        };
        start..end
    } else if user_may_be_secret && !authority.is_empty() {
        0..last_at()?
    } else if store.is_some() {
        // A store's URL has no `@` in its path. So before one, what looks like a port is the start of a password.
        authority.find(':')? + 1..last_at()?
    } else {
        return None;
    };
    let is_hint =
        |secret: &str| PLACEHOLDERS.contains(&secret) || secret == "USER" || url.starts_with("user:password@host");
    (!is_hint(text.get(secret.clone())?)).then_some(secret)
}

/// The position after the first colon of an authority without `@`, unless that colon belongs to a host.
///
/// An unencoded password that begins with digits and a `?` reads as a port and parameters, so it is shown if its URL is
/// misplaced as a lock name or command. In a URL that is not a store's, a `/` after the digits has the same effect.
fn start_of_password(authority: &str) -> Option<usize> {
    let (host, rest) = authority.split_once(':')?;
    let port = rest.split(|c: char| !c.is_alphanumeric()).next().unwrap_or_default();
    let is_port = port.eq_ignore_ascii_case("port") || port.parse::<u16>().is_ok();
    if is_port || host.contains('[') || rest.starts_with(',') { None } else { Some(host.len() + 1) }
}

/// The values of the secret parameters in a URL, or in a part of one.
pub(crate) fn parameters(url: &str) -> Vec<Range<usize>> {
    let mut secrets = Vec::new();
    let mut is_in_secret = false;
    let mut start = 0;
    for piece in url.split(['?', '&', ';', ',', '#', ' ']) {
        let end = start + piece.len();
        match piece.split_once('=').filter(|(key, _)| start > 0 && key.chars().all(is_key_letter)) {
            Some((key, value)) if is_secret(key, value) => {
                is_in_secret = !PLACEHOLDERS.contains(&value);
                if is_in_secret {
                    secrets.push(end - value.len()..end);
                }
            }
            Some(_) => is_in_secret = false,
            // A value ends only where another parameter starts, since a password may contain an unencoded separator.
            None => {
                if is_in_secret && let Some(secret) = secrets.last_mut() {
                    secret.end = end;
                }
            }
        }
        start = end + 1;
    }
    secrets
}

fn is_key_letter(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "_-.".contains(letter)
}

/// Replaces these parts of the text, which may overlap.
pub(crate) fn hide(text: &str, spans: impl IntoIterator<Item = Range<usize>>) -> String {
    let mut spans: Vec<_> = spans.into_iter().collect();
    spans.sort_by_key(|span| span.start);
    let mut shown = String::new();
    let mut end = 0;
    for span in spans {
        if span.start >= end {
            shown.extend([&text[end..span.start], HIDDEN]);
        }
        end = end.max(span.end);
    }
    shown + &text[end..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_of_a_url_are_hidden_and_the_rest_is_kept() {
        for form in [
            "redis://:{}@h:1/0",
            "redis://{}@h",
            "redis://{}@h/0?ca=/home/me@here/ca.pem",
            "redis://me@here:{}@h",
            "redis://app:{}",
            "nats://{}@a:1,nats://{}@[::1]:1",
            "s3://key:{}",
            "az://account:{}@locks",
            "az://locks?sv=1&sig={}",
            "rdis://app:{}@h",
            "postgres://app;{}@h/db",
            "https://app:{}@h/a.csv",
            "oci://app:{}@h/image:1@sha256:ab12",
            "https://h/a.csv?next=https://b/&token={}",
            "jdbc:mysql://app:{}@h/db",
            "jdbc:postgresql://h:1/db?user=a@b&Password={}&ssl=true",
            "mysql://h/db;pwd={}",
            "redis://h:6379,pwd={}",
            "consul://h?acl-token={}",
            "redis://h?pasword={}",
            "pg_dump postgres://app:{}@h/db",
        ] {
            let message = |secret| format!("invalid value '{}': try again", form.replace("{}", secret));
            assert_eq!(redact(&message("S3cret")), message("***"));
            assert_eq!(redact(&message("***")), message("***"));
        }
        assert_eq!(redact("x.7.redis:%2F%2F:S3cret%40h"), "x.7.redis://:***@h");
        assert_eq!(
            redact("invalid lock name \"https://app:S3cr…\": long"),
            "invalid lock name \"https://app:***…\": long"
        );
    }

    #[test]
    fn secret_may_contain_unencoded_punctuation() {
        for middle in ["@", "/", "?", "#", ":", " ", "&", "@a/", "é"] {
            assert_eq!(redact(&format!("postgres://app:S3c{middle}S3c@h/db")), "postgres://app:***@h/db");
        }
        for password in ["12/S3c", "7+S3c/S3c"] {
            assert_eq!(redact(&format!("postgres://app:{password}@h/db")), "postgres://app:***@h/db");
        }
        assert_eq!(redact("redis://S3c/S3c@h"), "redis://***@h");
        assert_eq!(redact("redis://h?password=S3c&S3c;S3c&db=1"), "redis://h?password=***&db=1");
    }

    #[test]
    fn text_without_a_secret_in_a_url_is_unchanged() {
        for text in [
            "user:alice@example.com:cart deploy/app:1.2@sha256:ab12 backup:root@/home bypass=eu token=a",
            "s3://trips/passenger_count=2/part-1.csv https://h/a?passenger_count=2&bypass=eu&max_tokens=9",
            "https://h:8443/@alice https://h/?to=a@b.c docker://registry:5000/app:1@sha256:ab file://C:/a",
            "docker://ubuntu:22.04@sha256:ab12",
            "\"docker://ubuntu:latest\" is held by me@here",
            "use redis://:PASSWORD@HOST, x://user:password@host or etcd://HOST:PORT",
            "redis://app:***@h:1/0?ca=/home/me@here/ca.pem: no answer",
            "etcd://[::1]:2379,b:2379/app and postgres://app@h:5432/db?user=me@there",
            "sqlite:/home/me@here/x.db redis+unix:///run/user@1000/redis.sock ssh://git@host/repo",
            "rediss://h/0?ca=/home/me@here/ca.pem zk://app:***@h/app?auth=sasl",
            "x.7.https:%2F%2Fh%2Fa",
        ] {
            assert_eq!(redact(text), text);
        }
    }

    #[test]
    fn ordinary_names_do_not_resemble_store_urls() {
        for url in ["rediss://h", "Redis:/h", "sqlite:a.db", "jdbc:mysql://h"] {
            assert!(resembles_store_url(url), "{url}");
        }
        for name in ["postgres:backup", "https://a.b", "dump postgres://h", "backup:root@/home", "s3://b/k", ""] {
            assert!(!resembles_store_url(name), "{name}");
        }
    }
}
