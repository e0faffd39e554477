//! [`Authority`]: a CA for test certificates.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use crate::PostgresServer;
use crate::postgres::run;

/// A certificate authority in a temporary directory. The directory contains `ca.pem`, and `NAME.pem` and `NAME.key` for
/// each certificate. Only the server user can read those keys.
#[derive(Debug)]
pub struct Authority(TempDir);

const KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes";

impl Default for Authority {
    #[track_caller]
    fn default() -> Authority {
        Authority::new()
    }
}

impl Authority {
    /// Creates a CA.
    ///
    /// # Panics
    ///
    /// If `openssl` fails.
    #[track_caller]
    pub fn new() -> Authority {
        let authority = Authority(tempfile::tempdir().expect("a directory for certificates"));
        // Servers run as another user.
        fs::set_permissions(authority.folder(), fs::Permissions::from_mode(0o755)).expect("a test directory");
        authority.run("openssl", &format!("req -x509 {KEY} -keyout ca.key -out ca.pem -subj /CN=authority -days 2"));
        authority
    }

    /// Signs the certificate `file` for a host, such as `IP:127.0.0.1` or `DNS:example.test`.
    ///
    /// # Panics
    ///
    /// If `openssl` fails.
    #[track_caller]
    pub fn sign(&self, file: &str, host: &str) {
        self.sign_by("openssl", "", file, host);
    }

    /// Like [`sign`](Authority::sign), but the certificate expired a week ago.
    ///
    /// # Panics
    ///
    /// If `openssl` fails.
    #[track_caller]
    pub fn sign_expired(&self, file: &str, host: &str) {
        self.sign_by("faketime", "-f -10d openssl ", file, host);
    }

    #[track_caller]
    fn sign_by(&self, program: &str, prefix: &str, file: &str, host: &str) {
        let extensions = format!("subjectAltName={host}\nbasicConstraints=CA:FALSE\n");
        fs::write(self.folder().join("extensions"), extensions).expect("a test file");
        self.run("openssl", &format!("req {KEY} -keyout {file}.key -out {file}.csr -subj /CN={file}"));
        let sign = "-CA ca.pem -CAkey ca.key -CAcreateserial -days 2 -extfile extensions";
        self.run(program, &format!("{prefix}x509 -req -in {file}.csr -out {file}.pem {sign}"));
        PostgresServer::give_to_server_user(&self.folder().join(format!("{file}.key")));
    }

    /// The path of one of its files, such as `ca.pem`.
    pub fn file(&self, name: &str) -> String {
        self.folder().join(name).display().to_string()
    }

    fn folder(&self) -> &Path {
        self.0.path()
    }

    #[track_caller]
    fn run(&self, program: &str, words: &str) {
        run(Command::new(program).args(words.split(' ')).current_dir(self.folder()));
    }
}
