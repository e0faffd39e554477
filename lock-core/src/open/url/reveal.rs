//! A [`StoreUrl`] as text, with its secrets.

use std::fmt::Write as _;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::StoreUrl;

/// The characters to encode in a path: all except unreserved characters and slashes.
const IN_PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b'_').remove(b'~');

fn is_plain(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "-._".contains(letter)
}

/// True for an IPv6 address, with or without a zone.
fn is_ipv6(host: &str) -> bool {
    host.contains(':') && host.chars().all(|letter| is_plain(letter) || ":%".contains(letter))
}

impl StoreUrl {
    /// Returns the full URL including secrets, for passing to another process. Do not log it. It parses back
    /// to an equal URL, except for any [credentials provider](StoreUrl::with_credentials) and the
    /// [members](crate::Profile::members) of a quorum.
    pub fn reveal(&self) -> String {
        let encoded = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        let mut text = format!("{}{}:", self.jdbc_prefix(), self.scheme);
        if !self.hosts.is_empty() || self.user.is_some() {
            text += "//";
        }
        if let Some(user) = &self.user {
            text += &encoded(user);
            if let Some(password) = &self.password {
                text = text + ":" + &encoded(password);
            }
            text += "@";
        }
        let hosts = self.hosts.iter().map(|(host, port)| {
            let host = match host {
                socket if socket.starts_with(['/', '@']) => encoded(socket),
                // Only libpq's hosts are percent-decoded.
                odd if self.scheme.starts_with("postgres") && !odd.chars().all(is_plain) && !is_ipv6(odd) => {
                    encoded(odd)
                }
                ipv6 if ipv6.contains([':', '[']) && !ipv6.contains(']') => format!("[{ipv6}]"),
                _ => host.clone(),
            };
            match port {
                Some(port) => format!("{host}:{port}"),
                None if host.is_empty() => ":".to_owned(),
                None => host,
            }
        });
        text += &hosts.collect::<Vec<_>>().join(",");
        match self.path.strip_prefix("//") {
            // Two slashes would begin the hosts.
            Some(rest) if self.hosts.is_empty() => _ = write!(text, "/%2F{}", utf8_percent_encode(rest, IN_PATH)),
            _ => _ = write!(text, "{}", utf8_percent_encode(&self.path, IN_PATH)),
        }
        for (at, (key, value)) in self.keys.iter().enumerate() {
            let key = utf8_percent_encode(key, IN_PATH);
            _ = write!(text, "{}{key}={}", if at == 0 { '?' } else { '&' }, encoded(value));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revealed_url_round_trips() {
        for text in [
            "memory:",
            "sqlite:locks.db",
            "sqlite:/home/a%20b/50%25%3Fx=1/%C3%A9",
            "sqlite:/%2Fodd/locks.db?busy=2s",
            "redis://me:p%40ss,w%3Ard%2F@[::1]:7000,b/2?wait=1&ca=%2Fetc%2Fca.pem",
            "redis://:pw@h",
            "postgres://%2Frun%2Fpg:5433,:5434,h:/db",
            "host=db password='a b'",
            "redis://token@h?sentinel_password=a%26b%3Dc",
        ] {
            let url: StoreUrl = text.parse().expect(text);
            assert_eq!(url.reveal().parse::<StoreUrl>().expect(text), url, "{text}");
        }
    }
}
