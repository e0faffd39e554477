//! libpq's password file and service files.
//!
//! sqlx has no service files, and its reader of password files is private.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, io};

use lock_core::kit::{Reloading, read_text};
use lock_core::{CredentialsProvider, Error, Result};

use super::parameters::{IGNORED, PARAMETERS, Parameters};

const MAX_FILE_BYTES: u64 = 1024 * 1024;

/// The directories in which builds of libpq look for a socket by default.
pub(super) const SOCKET_DIRECTORIES: [&str; 3] = ["/var/run/postgresql", "/private/tmp", "/tmp"];

/// One of the user's files, if it exists: `unix` in the home directory, or `windows` in `%APPDATA%\postgresql`.
pub(super) fn user_file(unix: &str, windows: &str) -> Option<PathBuf> {
    let path = if cfg!(windows) {
        Path::new(&env::var_os("APPDATA")?).join("postgresql").join(windows)
    } else {
        env::home_dir()?.join(unix)
    };
    path.exists().then_some(path)
}

/// The password of the first line that matches the host, port, database and user.
///
/// # Errors
///
/// Why the file is unusable. As in libpq, that does not prevent a login, because the server may need no password.
pub(crate) fn password_from_file(parameters: &Parameters, wanted: [&str; 4]) -> io::Result<Option<String>> {
    let path = parameters.get("passfile").map(PathBuf::from).or_else(|| user_file(".pgpass", "pgpass.conf"));
    let Some(path) = path else { return Ok(None) };
    let text = read_text(&path, MAX_FILE_BYTES)?;
    #[cfg(unix)]
    if std::os::unix::fs::MetadataExt::mode(&path.metadata()?) & 0o077 != 0 {
        return Err(io::Error::other("other users can access it; run chmod 600 on it"));
    }
    let [host, port, database, user] = wanted;
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        // A line for `localhost` also matches the default socket.
        let is_for_socket = SOCKET_DIRECTORIES.contains(&host) && line.starts_with("localhost:");
        let host = if is_for_socket { "localhost" } else { host };
        if let Some(password) = password_in(line, [host, port, database, user]) {
            return Ok(Some(password));
        }
    }
    Ok(None)
}

fn password_in(mut line: &str, wanted: [&str; 4]) -> Option<String> {
    for wanted in wanted {
        let (field, rest) = split_field(line);
        if !line.starts_with("*:") && field != wanted {
            return None;
        }
        line = rest?;
    }
    Some(split_field(line).0)
}

/// The first field without its escapes, and what follows its colon.
fn split_field(line: &str) -> (String, Option<&str>) {
    let mut field = String::new();
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match letter {
            ':' => return (field, Some(letters.as_str())),
            '\\' => field.push(letters.next().unwrap_or('\\')),
            _ => field.push(letter),
        }
    }
    (field, None)
}

/// A section of a service file.
pub(super) struct Service {
    name: String,
    file: PathBuf,
    pub(super) parameters: BTreeMap<String, String>,
}

impl Service {
    /// Returns `None` if the file does not define the service.
    fn read(name: &str, file: &Path) -> Result<Option<Service>> {
        let refuse = |why: String| Error::invalid_config(format!("the service file {}: {why}", file.display()));
        let text = read_text(file, MAX_FILE_BYTES).map_err(|error| {
            Error::invalid_config(format!("cannot read the service file: {error}; check PGSERVICEFILE"))
        })?;
        let parameters = section(&text, name).map_err(refuse)?;
        Ok(parameters.map(|parameters| Service { name: name.to_owned(), file: file.to_owned(), parameters }))
    }

    fn password(&self) -> Option<String> {
        self.parameters.get("password").filter(|password| !password.is_empty()).cloned()
    }

    /// Returns a provider that follows the service's password, if it has one.
    pub(super) fn follow_password(self) -> Option<CredentialsProvider> {
        let first = self.password()?;
        let files = vec![self.file.clone()];
        Some(Reloading::new(first, files, move || self.reload_password()).into_provider())
    }

    /// The store stays with its server and user, which must not be sent the password of another.
    fn reload_password(&self) -> Result<String> {
        let is_same_login = |new: &Service| {
            ["host", "hostaddr", "port", "user"]
                .into_iter()
                .all(|key| new.parameters.get(key) == self.parameters.get(key))
        };
        let current = Service::read(&self.name, &self.file)?.filter(is_same_login);
        current.and_then(|service| service.password()).ok_or_else(|| {
            Error::invalid_config(format!(
                "the service {:?} no longer has a password for this server and user",
                self.name
            ))
        })
    }
}

/// Finds a service in the user's file, or else in the system's.
pub(super) fn service(name: &str, file: Option<&str>) -> Result<Service> {
    let own = file.map(PathBuf::from).or_else(|| user_file(".pg_service.conf", ".pg_service.conf"));
    let directories = match env::var_os("PGSYSCONFDIR") {
        Some(directory) => vec![directory],
        None => vec!["/etc/postgresql-common".into(), "/etc".into()],
    };
    let system = directories.iter().map(|directory| Path::new(directory).join("pg_service.conf"));
    for path in own.into_iter().chain(system.filter(|path| path.exists())) {
        if let Some(service) = Service::read(name, &path)? {
            return Ok(service);
        }
    }
    let text = "the service is not defined; add its section to ~/.pg_service.conf or PGSERVICEFILE";
    Err(Error::invalid_config(text))
}

/// An error names the line but does not quote it, since it may hold a password.
fn section(text: &str, name: &str) -> Result<Option<BTreeMap<String, String>>, String> {
    let header = format!("[{name}]");
    let mut lines = text.lines().map(str::trim).zip(1..).filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
    if !lines.any(|(line, _)| line.starts_with(&header)) {
        return Ok(None);
    }
    let is_known = |key| PARAMETERS.into_iter().map(|(key, _)| key).chain(IGNORED.split(' ')).any(|known| known == key);
    let mut parameters = BTreeMap::new();
    for (line, number) in lines.take_while(|(line, _)| !line.starts_with('[')) {
        let Some((key, value)) = line.split_once('=').filter(|(key, _)| is_known(*key)) else {
            return Err(format!("line {number} is invalid: expected a libpq parameter, as in host=db"));
        };
        parameters.entry(key.to_owned()).or_insert_with(|| value.to_owned());
    }
    Ok(Some(parameters))
}
