//! Passwords from the environment, and the likely causes of a refused login.

/// The password in a variable of `redis-cli` or `valkey-cli`.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct EnvPassword {
    pub(crate) variable: &'static str,
    pub(crate) password: String,
}

impl EnvPassword {
    /// Those that are set, in the order in which they are tried.
    pub(crate) fn all() -> Vec<EnvPassword> {
        let read = |variable| {
            let password = std::env::var(variable).ok().filter(|password| !password.is_empty())?;
            Some(EnvPassword { variable, password })
        };
        ["REDISCLI_AUTH", "VALKEYCLI_AUTH"].into_iter().filter_map(read).collect()
    }
}

/// The likely mistake in a login that the server has refused.
pub(crate) fn likely_mistake(login: &redis::RedisConnectionInfo) -> Option<&'static str> {
    match login.password()? {
        "" => Some("the password is empty"),
        password if password.trim() != password => Some("the password starts or ends with whitespace or a line end"),
        _ if login.username().is_none() => Some("no user is named; for an ACL user, write redis://USER:PASSWORD@HOST"),
        _ => None,
    }
}
