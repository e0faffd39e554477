//! A [`StoreUrl`] as text, without whatever may be a secret.

use std::fmt;

use super::{StoreUrl, stray_text};
use crate::support::input::redact::{HIDDEN, hide, is_plain_user, is_secret, parameters, redact, takes_secret_as_user};

/// Returns a store setting unchanged if it has no secret, and otherwise with `***`. All of an invalid URL is hidden.
/// With a password file, a lone user is no password.
pub fn without_secrets(text: &str, has_password_file: bool) -> String {
    let Ok(url) = text.parse::<StoreUrl>() else { return HIDDEN.to_owned() };
    let lone_user_is_public = url.password.is_none() && (has_password_file || !takes_secret_as_user(&url.scheme));
    let shown = Shown { url: &url, lone_user_is_public }.to_string();
    if shown.contains(HIDDEN) { shown } else { text.to_owned() }
}

impl fmt::Display for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Shown { url: self, lone_user_is_public: false }.fmt(f)
    }
}

impl fmt::Debug for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StoreUrl({self})")
    }
}

struct Shown<'a> {
    url: &'a StoreUrl,
    /// A user without a password may be a password: some clients of Redis treat it as one, and tokens are also written
    /// there.
    lone_user_is_public: bool,
}

impl fmt::Display for Shown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let url = self.url;
        write!(f, "{}{}:", url.jdbc_prefix(), url.scheme)?;
        if !url.members.is_empty() {
            write!(f, " ( {} )", url.members.iter().map(ToString::to_string).collect::<Vec<_>>().join(" | "))?;
        }
        if !url.hosts.is_empty() || url.user.is_some() {
            f.write_str("//")?;
            self.write_login(f)?;
            self.write_hosts(f)?;
        }
        if self.login_may_reach_parameters() {
            return f.write_str(HIDDEN);
        }
        f.write_str(&self.path())?;
        for (at, (key, value)) in url.parameters().enumerate() {
            let separator = if at == 0 { "?" } else { "&" };
            let is_odd_user = ["user", "username"].contains(&key) && !is_plain_user(value);
            let value = if is_secret(key, value) || is_odd_user { HIDDEN.to_owned() } else { part(value) };
            write!(f, "{separator}{key}={value}")?;
        }
        Ok(())
    }
}

impl Shown<'_> {
    fn write_login(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(user) = &self.url.user else { return Ok(()) };
        let has_password = self.url.password.as_deref().is_some_and(|password| !password.is_empty());
        if !is_plain_user(user) {
            write!(f, "{HIDDEN}@")
        } else if has_password || self.url.password_file.is_some() {
            write!(f, "{user}:{HIDDEN}@")
        } else if self.lone_user_is_public {
            write!(f, "{user}@")
        } else {
            write!(f, "{HIDDEN}@")
        }
    }

    fn write_hosts(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (host, port)) in self.url.hosts.iter().enumerate() {
            if at > 0 {
                f.write_str(",")?;
            }
            let host = redact(host);
            if host.contains(':') {
                write!(f, "[{host}]")?;
            } else {
                f.write_str(&host)?;
            }
            if let Some(port) = port {
                write!(f, ":{port}")?;
            }
        }
        Ok(())
    }

    fn path(&self) -> String {
        let StoreUrl { scheme, hosts, path, .. } = self.url;
        if self.path_may_have_login()
            && let Some((_, host)) = path.rsplit_once('@')
        {
            return format!("{HIDDEN}@{}", part(host));
        }
        if hosts.is_empty() {
            return part(path);
        }
        // The store refuses anything but a database number here.
        let is_database =
            ["redis", "rediss", "redis-cluster", "redlock", "valkey", "valkeys"].contains(&scheme.as_str());
        if is_database && !path.chars().all(|c| c.is_ascii_digit() || c == '/') {
            return format!("/{HIDDEN}");
        }
        part(path).replace(',', "%2C")
    }

    /// With a wrong number of slashes, the login and the host are parsed as the path.
    fn path_may_have_login(&self) -> bool {
        let StoreUrl { scheme, hosts, path, .. } = self.url;
        if !hosts.is_empty() || path.is_empty() {
            return false;
        }
        let is_socket = scheme.ends_with("unix") && !path.contains(':');
        scheme != "sqlite" && !is_socket
    }

    /// If a login in the path contains a `?`, the rest of it and its `@` are parsed as parameters.
    fn login_may_reach_parameters(&self) -> bool {
        let is_plain_path = self.url.path.starts_with('/') && !self.url.path.contains(':');
        if is_plain_path || !self.path_may_have_login() {
            return false;
        }
        self.url.parameters().any(|(key, value)| key.contains('@') || value.contains('@'))
    }
}

/// A path or a value, which may itself contain a URL or parameters.
fn part(text: &str) -> String {
    stray_text::encode(&redact(&hide(text, parameters(text)))).into_owned()
}
