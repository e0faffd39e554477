//! [`Deployment`]: a store with a login that can be replaced.

use lock_testkit::Proxy;

/// URL parameters for a busy machine.
pub(crate) const TIMEOUTS: &str = "connect_timeout=20s&response_timeout=20s";

/// A file that holds a credential, relative to the host's directory.
pub(crate) struct SecretFile {
    pub(crate) name: String,
    pub(crate) contents: String,
    /// The part that no output may show.
    pub(crate) secret: String,
}

impl SecretFile {
    /// A file with nothing but the secret.
    pub(crate) fn plain(name: &str, secret: &str) -> SecretFile {
        SecretFile::new(name, format!("{secret}\n"), secret)
    }

    pub(crate) fn new(name: &str, contents: String, secret: &str) -> SecretFile {
        SecretFile { name: name.to_owned(), contents, secret: secret.to_owned() }
    }
}

/// How the clients are configured.
pub(crate) struct Settings {
    /// The keys of the profile.
    pub(crate) profile: String,
    pub(crate) variables: Vec<(&'static str, &'static str)>,
    /// A part of the message for a refused login.
    pub(crate) refusal: &'static str,
}

impl Settings {
    pub(crate) fn at(url: &str, refusal: &'static str) -> Settings {
        Settings { profile: format!("url = '{url}'\n"), variables: Vec::new(), refusal }
    }

    /// Reads the password from the file `password`.
    pub(crate) fn with_password_file(mut self) -> Settings {
        self.profile += "password-file = 'password'\n";
        self
    }
}

pub(crate) trait Deployment {
    fn settings(&self) -> Settings;

    /// Makes the servers accept a new credential and no earlier one, and drops the clients' connections. Returns the
    /// files with the new credential.
    fn rotate(&mut self, generation: u32) -> Vec<SecretFile>;

    /// Refuses new connections, and keeps those that are open.
    fn refuse_new_connections(&mut self);
}

pub(crate) fn password(generation: u32) -> String {
    format!("s3cret-{generation}-of-the-app")
}

pub(crate) fn drop_connections(proxy: &Proxy) {
    proxy.cut();
    proxy.forward();
}
