//! [`Logins`]: the users and passwords to try when the configuration leaves them open.

use lock_core::Error;

use crate::config::MySqlConfig;

/// The users and passwords to try, each in order.
///
/// The `mysql` client defaults to the system user and `MYSQL_PWD`. The manual also promises `root` without a
/// password, so both are tried.
pub(crate) struct Logins {
    users: Vec<String>,
    passwords: Vec<Option<String>>,
}

impl Logins {
    pub(crate) fn of(config: &MySqlConfig) -> Logins {
        Logins::with_defaults(config, || whoami::username().ok(), std::env::var("MYSQL_PWD").ok())
    }

    fn with_defaults(
        config: &MySqlConfig,
        system_user: impl FnOnce() -> Option<String>,
        variable: Option<String>,
    ) -> Logins {
        let mut users: Vec<_> = match &config.user {
            Some(user) => vec![user.clone()],
            None => std::iter::once("root".to_owned()).chain(system_user()).collect(),
        };
        users.dedup();
        let variable = variable.filter(|password| config.password.is_none() && !password.is_empty());
        Logins { users, passwords: variable.map(Some).into_iter().chain([config.password.clone()]).collect() }
    }

    pub(crate) fn all(&self) -> Vec<(&str, Option<&str>)> {
        let of_user = |user| self.passwords.iter().map(move |password| (user, password.as_deref()));
        self.users.iter().map(String::as_str).flat_map(of_user).collect()
    }

    /// Adds the defaults that were tried to a login error.
    pub(crate) fn explain(&self, config: &MySqlConfig, refusal: &Error) -> Error {
        let mut text = refusal.to_string();
        if config.user.is_none() {
            text += &format!("; no user is given (tried {})", self.users.join(" and "));
        }
        text += match self.passwords[..] {
            [None] => "; no password is given: put it in the URL or in MYSQL_PWD (option files are not read)",
            [_, _] => "; the password came from MYSQL_PWD",
            _ => "",
        };
        refusal.reworded(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_fill_only_what_the_url_leaves_open() {
        for (login, expected) in [
            ("app:pw@", &[("app", Some("pw"))][..]),
            ("app@", &[("app", Some("env")), ("app", None)]),
            ("", &[("root", Some("env")), ("root", None), ("me", Some("env")), ("me", None)]),
        ] {
            let config = MySqlConfig::from_url(&format!("mysql://{login}h/db").parse().unwrap()).unwrap();
            let logins = Logins::with_defaults(&config, || Some("me".to_owned()), Some("env".to_owned()));
            assert_eq!(logins.all(), expected);
        }
    }
}
