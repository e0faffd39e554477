//! [`Host`]: a machine with an empty home, whose only metadata service is the test's.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};
use std::sync::{Arc, LazyLock, Mutex};
use std::{env, fs, thread};

use lock_testkit::{Kubernetes, Minio, Process, wait_until};
use tempfile::TempDir;

pub(crate) const ROLE: &str = include_str!("../../../docs/deploy/kubernetes-role.yaml");

pub(crate) static CLUSTER: LazyLock<Kubernetes> = LazyLock::new(Kubernetes::start);
pub(crate) static MINIO: LazyLock<Minio> = LazyLock::new(Minio::start);

pub(crate) type Variables<'a> = &'a [(&'a str, &'a str)];

/// An HTTP server on loopback that records the head of each request.
pub(crate) struct Service {
    pub(crate) url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Service {
    pub(crate) fn start(mut answer: impl FnMut(&str) -> (u16, String) + Send + 'static) -> Service {
        let (listener, requests) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(Mutex::new(Vec::new())));
        let service = Service { url: format!("http://{}", listener.local_addr().unwrap()), requests: requests.clone() };
        thread::spawn(move || {
            for mut client in listener.incoming().flatten() {
                let lines = BufReader::new(&client).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
                let head: String = lines.map(|line| line + "\n").collect();
                let (status, body) = answer(&head);
                requests.lock().unwrap().push(head);
                let length = body.len();
                let _ = write!(
                    client,
                    "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
                );
            }
        });
        service
    }

    pub(crate) fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap().clone()
    }
}

pub(crate) struct Host {
    home: TempDir,
    store: String,
    pub(crate) metadata: Service,
}

impl Host {
    /// A host without a role. The URL must name a loopback endpoint.
    pub(crate) fn new(store: &str) -> Host {
        let metadata = Service::start(|_| (404, String::new()));
        Host { home: tempfile::tempdir().unwrap(), store: format!("{store}&response_timeout=30s"), metadata }
    }

    pub(crate) fn path(&self, name: &str) -> String {
        self.home.path().join(name).display().to_string()
    }

    /// Writes a file in the home, and returns its path. A script is run as `sh PATH`.
    pub(crate) fn write(&self, name: &str, text: &str) -> String {
        let path = self.home.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        self.path(name)
    }

    /// The number of lines that a helper has appended to `~/runs`.
    pub(crate) fn helper_runs(&self) -> usize {
        fs::read_to_string(self.path("runs")).unwrap_or_default().lines().count()
    }

    pub(crate) fn leasehold(&self, variables: Variables<'_>, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_leasehold"));
        command.env_clear().env("PATH", env::var_os("PATH").unwrap()).env("HOME", self.home.path());
        command.envs(["AWS_METADATA_ENDPOINT", "IDENTITY_ENDPOINT"].map(|name| (name, &self.metadata.url)));
        command.env("AZURE_AUTHORITY_HOST", &self.metadata.url).env("LEASEHOLD_STORE", &self.store);
        command.envs(variables.iter().copied()).args(arguments);
        command
    }

    /// Takes and releases a free lock. Returns the error output if that fails.
    pub(crate) fn lock(&self, variables: Variables<'_>) -> Result<(), String> {
        let output =
            self.leasehold(variables, &["run", "--try", "--ttl", "10m", "job", "--", "true"]).output().unwrap();
        if output.status.success() { Ok(()) } else { Err(String::from_utf8(output.stderr).unwrap()) }
    }

    /// Takes a lock with the variables in this order, and in reverse. `Command` would sort them, so `env` sets them.
    #[track_caller]
    pub(crate) fn assert_locks_in_any_order(&self, variables: Variables<'_>) {
        let leasehold = self.leasehold(&[], &["run", "--try", "job", "--", "true"]);
        let mut assignments: Vec<_> = variables.iter().map(|(name, value)| format!("{name}={value}")).collect();
        for _ in 0..2 {
            let mut command = Command::new("env");
            command.env_clear().envs(leasehold.get_envs().filter_map(|(name, value)| Some((name, value?))));
            let output =
                command.args(&assignments).arg(leasehold.get_program()).args(leasehold.get_args()).output().unwrap();
            assert!(output.status.success(), "{assignments:?}: {output:?}");
            assignments.reverse();
        }
    }

    #[track_caller]
    pub(crate) fn assert_refused(&self, variables: Variables<'_>, expected: &str) {
        let errors = self.lock(variables).unwrap_err();
        assert!(
            errors.contains(expected) && !errors.contains("s3cret") && errors.lines().count() == 1,
            "{expected}: {errors}"
        );
    }

    /// The credential helper must issue a secret that the server does not know while `~/rotated` exists.
    pub(crate) fn assert_release_survives_early_rotation(&self) {
        let errors = self.hold(|| {
            self.write("rotated", "");
            // The second run begins after the result of the first is in use.
            let runs = self.helper_runs();
            wait_until("two more runs of the helper", || self.helper_runs() >= runs + 2);
        });
        fs::remove_file(self.path("rotated")).unwrap();
        assert_eq!(self.lock(&[]), Ok(()), "{errors}");
        assert!(!errors.contains("s3cret"), "{errors}");
    }

    /// Holds the lock while `meanwhile` runs, and returns the command's error output.
    pub(crate) fn hold(&self, meanwhile: impl FnOnce()) -> String {
        let arguments = ["run", "--try", "--ttl", "10m", "job", "--", "sh", "-c", "echo held; exec cat"];
        let errors = fs::File::create(self.path("errors")).unwrap();
        let mut command = self.leasehold(&[], &arguments);
        let mut holder = Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(errors));
        if BufReader::new(holder.child().stdout.take().unwrap()).lines().next().is_some() {
            meanwhile();
        }
        drop(holder.child().stdin.take());
        holder.wait();
        fs::read_to_string(self.path("errors")).unwrap()
    }
}
