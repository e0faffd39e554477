//! Hides secrets in text that may not be a valid URL, such as a mistyped one or an error that quotes it.

use std::ops::Range;

use percent_encoding::percent_decode_str;

pub(crate) const HIDDEN: &str = "***";

/// Schemes of the stores and of their other clients, without suffixes such as `s` and `+unix`.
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

/// Replaces the passwords and tokens in a message with `***`.
///
/// Each word is passed to [`redact_value`], so a password that contains whitespace is not fully hidden. Redact
/// such a value before you put it in a message.
pub fn redact(message: &str) -> String {
    let message = hide(message, private_key(message));
    let words = message.split_inclusive(char::is_whitespace).map(|piece| {
        let word = piece.trim_end_matches(|c: char| c.is_whitespace() || "\"'`)]},;:.".contains(c));
        redact_value(word) + &piece[word.len()..]
    });
    words.collect()
}

/// Like [`redact`], for a phrase that another library has built around a value. It also hides a password that contains
/// whitespace. The value's end is unknown, so some of the text after it may be hidden too.
pub(crate) fn redact_phrase(phrase: &str) -> String {
    let text = phrase.strip_suffix(['"', '`']).unwrap_or(phrase);
    let mut spans: Vec<_> = parameters(text).collect();
    let mut start = 0;
    for word in text.split_inclusive(char::is_whitespace) {
        // A colon at the end of a word is punctuation.
        let may_start_url = word.trim_end().trim_end_matches(':').contains(':');
        if may_start_url {
            // Each URL is searched separately, or it could pass for the rest of an earlier secret that is hidden.
            let rest = &text[start..];
            for secret in login(rest).into_iter().chain(parameters(rest)) {
                spans.push(start + secret.start..start + secret.end);
            }
        }
        start += word.len();
    }
    redact(&hide(phrase, spans))
}

/// Replaces the passwords and tokens in one URL or connection string with `***`, even if it is malformed.
///
/// ```
/// use lock_core::kit::redact_value;
///
/// assert_eq!(redact_value("redis:/:s3cret@db"), "redis:/:***@db");
/// assert_eq!(redact_value("app:s3cret@tcp(db:3306)/orders"), "app:***@tcp(db:3306)/orders");
/// assert_eq!(redact_value("host=db password='s3 cret' user=app"), "host=db password=*** user=app");
/// ```
pub fn redact_value(text: &str) -> String {
    let spans = |text| login(text).into_iter().chain(parameters(text)).chain(private_key(text)).collect::<Vec<_>>();
    // Tokens and sequencers percent-encode their realm and name.
    if text.contains(":%2F") && !text.contains(":/") {
        let decoded = percent_decode_str(text).decode_utf8_lossy();
        if let Some(login) = login(&decoded) {
            return hide(&decoded, parameters(&decoded).chain([login]));
        }
    }
    hide(text, spans(text))
}

/// Like [`redact_value`], but keeps the login.
pub(crate) fn redact_parameters(text: &str) -> String {
    hide(text, parameters(text))
}

/// Returns true if the text looks like a store's URL or connection string, valid or not. `postgres:backup` and
/// `https://example.com` do not.
pub fn resembles_store_url(text: &str) -> bool {
    let text = text.trim().to_ascii_lowercase();
    let is_word = |word: &str| word.chars().all(|c| c.is_ascii_alphanumeric() || "+-_".contains(c));
    let is_url = text.split_once(':').is_some_and(|(scheme, rest)| match store(scheme).filter(|_| is_word(scheme)) {
        Some("jdbc") => rest.contains(':'),
        Some("sqlite") if rest.ends_with(".db") || rest.contains(".sqlite") => true,
        // An object's address is a natural lock name.
        Some("az" | "s3") => rest.starts_with('/') && rest.contains(['@', '?']),
        Some(_) => rest.starts_with('/') || rest.starts_with("%2f"),
        None => false,
    });
    let is_keywords = text.split_once('=').is_some_and(|(first, _)| is_word(first.trim_end()))
        && text.split([' ', '=']).any(|word| ["dbname", "password"].contains(&word));
    is_url || is_keywords || is_go_dsn(&text)
}

/// True for the connection strings of Go's MySQL driver, such as `app:password@tcp(db:3306)/orders`.
pub(crate) fn is_go_dsn(text: &str) -> bool {
    let address = text.rsplit('@').next().unwrap_or(text);
    let has_default_address = address.len() < text.len() && address.starts_with('/') && !text.contains(":/");
    !text.starts_with("sqlite:")
        && (address.starts_with("tcp(") || address.starts_with("unix(") || has_default_address && text.contains(':'))
}

/// True if this parameter holds a secret. `auth` is a password to some Redis clients, but a method to ZooKeeper.
pub(crate) fn is_secret(key: &str, value: &str) -> bool {
    // This parameter names a file, but a user may give the seed instead.
    if key == "nkey" {
        return value.starts_with("SU");
    }
    is_secret_key(key) && !(key == "auth" && ["digest", "sasl"].contains(&value))
}

/// True if a parameter with this name, or a misspelling of it, may hold a secret and not the path of one.
fn is_secret_key(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    let is_secret = ["pass", "pwd", "psw", "secret", "token", "credential"].iter().any(|word| key.contains(word))
        || ["pw", "auth", "apikey", "api_key", "accountkey", "sharedaccesssignature", "sig"].contains(&key.as_str())
        // MongoDB's parameter can hold a session token.
        || key == "authmechanismproperties"
        || key.len() <= 10 && strsim::osa_distance(&key, "password") <= 2;
    is_secret && !key.ends_with("file")
}

/// The store whose scheme ends this text.
fn store(text: &str) -> Option<&'static str> {
    let scheme = text.rsplit(|c: char| !c.is_ascii_alphanumeric() && !"+-".contains(c)).next()?;
    let base = scheme.split(['+', '-']).find(|part| !part.is_empty())?.to_ascii_lowercase();
    STORES.into_iter().find(|store| base == *store || base.strip_suffix('s') == Some(store))
}

/// The password in `user:password@host`.
fn login(text: &str) -> Option<Range<usize>> {
    let is_in_user_parameter = |at: &usize| {
        let pair = text[..*at].rsplit(['?', '&', ' ', '@']).next().unwrap_or_default();
        pair.starts_with("user=") || pair.starts_with("username=")
    };
    let at = text.rmatch_indices('@').map(|(at, _)| at).find(|at| !is_in_user_parameter(at));
    let before = &text[..at.unwrap_or(text.len())];

    // Skip the schemes; there are two in `jdbc:mysql://`.
    let (mut start, mut kind) = (0, None);
    while let Some((scheme, rest)) = before[start..].split_once(':') {
        let known = store(scheme);
        let is_scheme = matches!(known, Some("jdbc" | "sqlite")) || known.is_some() && rest.starts_with('/');
        if !is_scheme && !rest.starts_with("//") || start > 0 && !matches!(kind, Some("jdbc" | "sqlite")) {
            break;
        }
        (start, kind) = (start + scheme.len() + 1, known);
    }
    let login = before[start..].trim_start_matches('/');
    let span = |secret: &str| before.len() - secret.len()..before.len();
    let Some((user, password)) = login.split_once(':') else {
        if at.is_none() || !kind.is_some_and(|kind| SECRET_AS_USER.contains(&kind)) {
            return None;
        }
        let secret = secret_as_user(&before[..start], login)?;
        let secret_start = span(login).start;
        return Some(secret_start..secret_start + secret.len());
    };
    // In a list such as `nats://SECRET@a:1,nats://SECRET@b:1`, the first colon belongs to a port, an IPv6 address or the
    // next scheme. The secret comes before it.
    let after_digits = password.trim_start_matches(|c: char| c.is_ascii_digit());
    let starts_with_port = after_digits != password && after_digits.starts_with([',', ';', '/', '?']);
    let is_in_ipv6_address = user.contains("@[");
    let ends_scheme = password.starts_with("//");
    let is_after_host = is_in_ipv6_address || user.contains('@') && (starts_with_port || ends_scheme);
    if is_after_host && !user.starts_with("***@") && kind.is_some_and(|kind| SECRET_AS_USER.contains(&kind)) {
        return Some(span(login));
    }
    let is_secret = match at.map(|at| &text[at + 1..]) {
        Some(host) if password == "password" && host.starts_with("host") => false,
        // Without any other sign of a URL, this is a name such as `user:alice@example.com`.
        Some(host) => {
            let is_url = start > 0 || !user.ends_with(char::is_alphanumeric) || store(user).is_some();
            is_url || user.contains("//") || password.starts_with('/') || host.contains([':', '/', '(', '?'])
        }
        // The host is missing, or the text was cut short.
        None => {
            let port = password.split(|c: char| !c.is_alphanumeric()).next().unwrap_or_default();
            let is_port = port.eq_ignore_ascii_case("port") || port.parse::<u32>().is_ok();
            let is_authority = kind.is_some_and(|kind| kind != "sqlite") && !user.contains(['/', '?', '[', ' ']);
            is_authority && !is_port && !password.starts_with(['/', ','])
        }
    };
    (is_secret && !PLACEHOLDERS.contains(&password) && !password.starts_with("***@")).then(|| span(password))
}

/// The secret in `redis://SECRET@HOST`, given the text between the slashes and the last `@`. A generated secret may
/// contain an unencoded `/` or `?`.
fn secret_as_user<'a>(scheme: &str, text: &'a str) -> Option<&'a str> {
    let secret = match text.split_once('?') {
        // The last @ is in a parameter, as in `redis://HOST?ca=/home/me@here`, so only an earlier one ends a secret.
        Some((location, query)) if starts_with_parameter(query) => location.rsplit_once('@')?.0,
        _ => text,
    };
    let is_socket_path = scheme.contains("unix") && secret.contains('/');
    // A sentence may start with a URL and go on to an email address.
    let is_sentence = secret.contains('/') && secret.contains(' ');
    let is_hint = PLACEHOLDERS.contains(&secret) || secret == "USER";
    let is_hidden = secret.starts_with("***@");
    if is_socket_path || is_sentence || is_hint || is_hidden { None } else { Some(secret) }
}

fn starts_with_parameter(query: &str) -> bool {
    let Some((key, _)) = query.split_once('=') else { return false };
    !key.is_empty() && key.chars().all(|letter| letter.is_ascii_lowercase() || "_-".contains(letter))
}

/// The values of secret parameters, in a query or a keyword string.
fn parameters(text: &str) -> impl Iterator<Item = Range<usize>> {
    let mut done = 0;
    text.match_indices('=').filter_map(move |(equals, _)| {
        let before = text[..equals].trim_end();
        let (lead, key) = before.split_at(before.trim_end_matches(is_key_letter).len());
        if equals < done || !is_secret_key(key) {
            return None;
        }
        let value = text[equals + 1..].trim_start();
        let start = text.len() - value.len();
        let value = &value[..value_length(value)];
        done = start + value.len();
        // Logs and messages have fencing tokens, which are public.
        let is_fencing = key.to_ascii_lowercase().ends_with("token")
            && !lead.ends_with(['?', '&', ';'])
            && (value.parse::<u64>().is_ok() || ["x.", "s.", "Some(", "None"].iter().any(|of| value.starts_with(of)));
        (is_secret(key, value) && !is_fencing && !PLACEHOLDERS.contains(&value) && !value.starts_with(HIDDEN))
            .then_some(start..done)
    })
}

fn is_key_letter(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "_-.".contains(letter)
}

/// A value ends only where another parameter starts, since a password may contain an unencoded separator.
fn value_length(text: &str) -> usize {
    let (mut is_quoted, mut is_escaped) = (text.starts_with('\''), false);
    for (at, letter) in text.char_indices().skip(usize::from(is_quoted)) {
        match letter {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '\'' => is_quoted = false,
            '&' | ';' | ' ' if !is_quoted => {
                let after_key = text[at + 1..].trim_start_matches(is_key_letter);
                if after_key.starts_with('=') && after_key.len() < text.len() - at - 1 {
                    return at;
                }
            }
            _ => {}
        }
    }
    text.len()
}

/// A PEM key that was given in place of its path.
fn private_key(text: &str) -> Option<Range<usize>> {
    let (_, key) = text.split_once("-----BEGIN")?.1.split_once("PRIVATE KEY-----")?;
    let start = text.len() - key.len();
    Some(start..start + key.rfind("-----END").unwrap_or(key.len()))
}

fn hide(text: &str, spans: impl IntoIterator<Item = Range<usize>>) -> String {
    let mut spans: Vec<_> = spans.into_iter().collect();
    spans.sort_by_key(|span| span.start);
    let (mut shown, mut end) = (String::new(), 0);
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
    fn secrets_are_hidden_and_the_rest_is_kept() {
        for form in [
            "redis://:{}@h:1/0",
            "redis:/:{}@h",
            "redis//:{}@h",
            "redis://{}@h",
            "redis://{}@h/0?ca=/home/me@here/ca.pem",
            "redis://app:{}",
            "s3://key:{}",
            "az://account:{}@locks",
            "AccountName=a;AccountKey={};EndpointSuffix=b",
            "az://locks?sv=1&sig={}",
            "rdis://app:{}@h",
            "postgres:{}@h",
            "jdbc:mysql://app:{}@h/db",
            "jdbc:postgresql://h:1/db?user=a@b&Password={}&ssl=true",
            "app:{}@tcp(h:3306)/db",
            "app:{}@h:5432",
            ":{}@h",
            "host=h password={} user=app",
            "h:6379,pwd={}",
            "consul://h?acl-token={}",
            "redis://h?pasword={}",
            "key=-----BEGIN EC PRIVATE KEY-----{}-----END",
        ] {
            let message = |secret| format!("invalid value '{}': try again", form.replace("{}", secret));
            assert_eq!(redact(&message("S3cret")), message("***"));
            assert_eq!(redact(&message("***")), message("***"));
        }
        assert_eq!(redact("x.7.redis:%2F%2F:S3cret%40h"), "x.7.redis://:***@h");
    }

    #[test]
    fn secret_as_user_is_hidden_before_a_port_and_another_at_sign() {
        assert_eq!(redact_value("nats://S3c@a:1,nats://S3c@b:1"), "nats://***@b:1");
        assert_eq!(redact_value("nats://S3c@a:1;nats://S3c@b:1"), "nats://***@b:1");
        assert_eq!(redact_value("nats://S3c@[::1]:1,nats://S3c@[::2]:1"), "nats://***@[::2]:1");
        assert!(!redact_value("redis://S3c@h:6379?ca=/home/me@here/ca.pem").contains("S3c"));
        assert_eq!(redact_value("redis://me@here:S3c@h"), "redis://me@here:***@h");
    }

    #[test]
    fn phrase_hides_a_second_secret_with_whitespace() {
        let phrase = |secret| format!("unknown consul://a?token=*** for key `consul://b?token={secret}`");
        assert_eq!(redact_phrase(&phrase("S3 cret")), phrase("***"));
    }

    #[test]
    fn text_without_a_secret_is_unchanged() {
        for text in [
            "\"user:alice@example.com\" is held",
            "use redis://:PASSWORD@HOST, user:password@host or etcd://HOST:PORT",
            "redis://app:***@h:1/0?ca=/home/me@here/ca.pem: no answer",
            "etcd://[::1]:2379,b:2379/app and postgres://app@h:5432/db?user=me@there",
            "sqlite:/home/me@here/x.db redis+unix:///run/user@1000/redis.sock ssh://git@host/repo",
            "rediss://h/0?ca=/home/me@here/ca.pem consul://***@h/team@here",
            "zk://app:***@h/app?auth=sasl",
            "acquired name=a token=x.7.sqlite:6f0c LEASEHOLD_TOKEN=7 passfile=/run/pgpass",
        ] {
            assert_eq!(redact(text), text);
        }
    }

    #[test]
    fn ordinary_names_do_not_resemble_store_urls() {
        for url in ["rediss://h", "Redis:/h", "sqlite:a.db", "jdbc:mysql://h", "a:b@tcp(h)/d", "host=h dbname=d"] {
            assert!(resembles_store_url(url), "{url}");
        }
        for name in
            ["postgres:backup", "https://example.com", "dump postgres://h", "host=web1", "user:a@b.c", "s3://b/k", ""]
        {
            assert!(!resembles_store_url(name), "{name}");
        }
    }
}
