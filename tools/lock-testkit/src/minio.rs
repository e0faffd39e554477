//! [`Minio`]: an S3 server.

use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::curl::curl;
use crate::daemon::Daemon;
use crate::kill_on_exit::KillOnExit;
use crate::{Release, Server, free_port, new_folder, until};

const SIGNED: [&str; 4] = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"];

/// A MinIO server on loopback, with one drive and the bucket `locks`.
#[derive(Debug)]
pub struct Minio {
    daemon: Daemon,
    port: u16,
    scheme: &'static str,
    _folder: (TempDir, KillOnExit),
}

impl Minio {
    /// The administrator's access key, as `KEY_ID:SECRET`.
    pub const LOGIN: &str = "testuser:testsecret";

    /// Starts it, and waits until it answers.
    ///
    /// # Panics
    ///
    /// If it is not installed, or does not start.
    pub fn start() -> Minio {
        Minio::launch(new_folder(), "http")
    }

    /// Like [`start`](Minio::start), but it serves only HTTPS, with this certificate and key.
    pub fn start_with_tls(certificate: &Path, key: &Path) -> Minio {
        let folder = new_folder();
        let certs = folder.path().join("certs");
        std::fs::create_dir(&certs).expect("a directory");
        for (from, to) in [(certificate, "public.crt"), (key, "private.key")] {
            std::fs::copy(from, certs.join(to)).expect("a copy of the certificate");
        }
        Minio::launch(folder, "https")
    }

    fn launch(folder: TempDir, scheme: &'static str) -> Minio {
        let port = free_port();
        let (user, password) = Minio::LOGIN.split_once(':').expect("BUG: a login has a colon");
        let mut command = Command::new(Release::Minio2025.program_or_on_path("minio"));
        command.args(["server", "--quiet", "--address", &format!("127.0.0.1:{port}"), "--certs-dir"]);
        command.args([folder.path().join("certs"), folder.path().join("data")]);
        command.envs([("MINIO_ROOT_USER", user), ("MINIO_ROOT_PASSWORD", password)]);
        // It must open no other port, and contact no other host.
        command.envs(["MINIO_BROWSER", "MINIO_UPDATE", "MINIO_CALLHOME_ENABLE"].map(|name| (name, "off")));
        let (daemon, removal) = (Daemon::new(command, folder.path().join("log")), KillOnExit::remove(folder.path()));
        let mut minio = Minio { daemon, port, scheme, _folder: (folder, removal) };
        minio.recover();
        until("a bucket", || minio.request("PUT", "/locks", "").filter(|(status, _)| matches!(status, 200 | 409)));
        minio
    }

    /// Restarts it with another secret for the administrator's key. The other methods still use the first one.
    pub fn restart_with_secret(&mut self, secret: &str) {
        let (key_id, _) = Minio::LOGIN.split_once(':').expect("BUG: a login has a colon");
        let login = format!("{key_id}:{secret}");
        let options = [&SIGNED[..], &["--user", &login, "--insecure"]].concat();
        let url = format!("{}/", self.endpoint());
        self.daemon.kill();
        self.daemon.set_variable("MINIO_ROOT_PASSWORD", secret);
        self.daemon.start(|| curl("GET", &url, &options).is_some_and(|(status, _)| status == 200));
    }

    /// Its address, as `SCHEME://host:port`.
    pub fn endpoint(&self) -> String {
        format!("{}://127.0.0.1:{}", self.scheme, self.port)
    }

    /// The URL of a store under this prefix, with the endpoint and the administrator's key.
    pub fn url(&self, prefix: &str) -> String {
        format!("s3://{}@locks/{prefix}?endpoint={}", Minio::LOGIN, self.endpoint())
    }

    /// Like [`url`](Minio::url), with a temporary key that has only this IAM policy.
    ///
    /// # Panics
    ///
    /// If the server refuses the policy.
    pub fn url_with_policy(&self, prefix: &str, policy: &str) -> String {
        let policy = format!("Policy={policy}");
        let form = ["--data", "Action=AssumeRole&Version=2011-06-15", "--data-urlencode", &policy];
        let options = [&["--aws-sigv4", "aws:amz:us-east-1:sts", "--user", Minio::LOGIN], &form[..]].concat();
        let (_, reply) = curl("POST", &format!("{}/", self.endpoint()), &options).expect("a response");
        let [id, secret, token] = ["<AccessKeyId>", "<SecretAccessKey>", "<SessionToken>"].map(|tag| {
            let value = reply.split_once(tag).and_then(|(_, rest)| rest.split('<').next());
            value.unwrap_or_else(|| panic!("no key in {reply}")).replace('/', "%2F").replace('+', "%2B")
        });
        format!("s3://{id}:{secret}@locks/{prefix}?endpoint={}&session_token={token}", self.endpoint())
    }

    /// Sends a request as the administrator. Returns the status and the body, or `None` if there is no response.
    pub fn request(&self, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
        request(&self.endpoint(), method, path, body)
    }
}

fn request(endpoint: &str, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
    // A test may give the server a certificate that is meant to be refused.
    let mut options = [&SIGNED[..], &["--user", Minio::LOGIN, "--insecure"]].concat();
    if !body.is_empty() {
        options.extend(["--data-raw", body]);
    }
    curl(method, &format!("{endpoint}{path}"), &options)
}

impl Server for Minio {
    fn ports(&self) -> Vec<u16> {
        vec![self.port]
    }

    fn logs(&self) -> Vec<PathBuf> {
        vec![self.daemon.log_file()]
    }

    fn pause(&self) {
        self.daemon.process().pause();
    }

    fn resume(&self) {
        self.daemon.process().resume();
    }

    fn crash(&mut self) {
        self.daemon.kill();
    }

    fn recover(&mut self) {
        let endpoint = self.endpoint();
        self.daemon.start(|| request(&endpoint, "GET", "/", "").is_some_and(|(status, _)| status == 200));
    }
}
