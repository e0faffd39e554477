//! Helpers that the fixtures of the store crates share. They are not a stable API.

use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use lock_core::{HeldBy, LockGuard, LockName, Locks, Result};
use tokio::task::JoinHandle;

pub use crate::shared::{
    shared_consul, shared_etcd, shared_mariadb, shared_postgres, shared_zookeeper, unique_consul_url, unique_etcd_url,
    unique_mariadb_url, unique_postgres_url, unique_zookeeper_url,
};
use crate::until::{WAIT_TIMEOUT, bounded};

/// Far longer than any test, so that no test can pass by waiting for a lease to expire.
pub const LONG_TTL: Duration = secs(600);

const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Shorthand for [`Duration::from_secs`].
pub const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Returns a name that no other test of this program uses.
pub fn unique_name(prefix: &str) -> LockName {
    static LAST: AtomicU32 = AtomicU32::new(0);
    LockName::new(format!("{prefix}-{}", LAST.fetch_add(1, Ordering::Relaxed))).expect("a valid name")
}

/// Repeats a call while it fails with a retryable error.
///
/// # Panics
///
/// On any other error, or after [`WAIT_TIMEOUT`].
pub async fn retry<T, F: Future<Output = Result<T>>>(mut call: impl FnMut() -> F) -> T {
    let started = Instant::now();
    loop {
        match call().await {
            Ok(value) => return value,
            Err(error) => assert!(error.is_retryable() && started.elapsed() < WAIT_TIMEOUT, "{error:?}"),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Returns an `on_wait` callback, and a future that completes when it is called.
pub fn notification() -> (impl Fn(&HeldBy) + Send + Sync + 'static, impl Future<Output = ()>) {
    let (sender, mut receiver) = tokio::sync::mpsc::unbounded_channel();
    let on_wait = move |_: &HeldBy| {
        // The receiver is gone after the first call.
        let _ = sender.send(());
    };
    (on_wait, async move { bounded("the waiter to queue", receiver.recv()).await.expect("the acquire should wait") })
}

/// Starts a waiter, and returns once its `on_wait` callback has run.
pub async fn start_waiting(locks: &Locks, name: impl AsRef<str>) -> JoinHandle<Result<LockGuard>> {
    let (on_wait, waits) = notification();
    let waiter = tokio::spawn(locks.lock(name).on_wait(on_wait).acquire());
    waits.await;
    waiter
}

/// Runs `openssl` in a directory, with these space-separated arguments.
pub fn openssl(dir: &Path, line: &str) {
    let mut command = Command::new("openssl");
    command.args(line.split_whitespace()).current_dir(dir).stdout(Stdio::null()).stderr(Stdio::null());
    let status = command.status();
    assert!(status.is_ok_and(|status| status.success()), "openssl {line}; ./test.sh --install --full installs it");
}

/// Creates the CA `NAME.pem`, and a certificate `NAME-ROLE.pem` for each role. `hosts` is their `subjectAltName`.
pub fn create_ca(dir: &Path, name: &str, hosts: &str, roles: &[&str]) {
    let key = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes";
    openssl(dir, &format!("req -x509 {key} -keyout {name}.key -out {name}.pem -days 2 -subj /CN={name}"));
    let extensions = format!("subjectAltName={hosts}\nbasicConstraints=CA:FALSE\n");
    std::fs::write(dir.join("ext"), extensions).expect("a writable directory");
    for role in roles {
        openssl(dir, &format!("req {key} -keyout {name}-{role}.key -out {name}-{role}.csr -subj /CN={role}"));
        let sign = format!("-CA {name}.pem -CAkey {name}.key -CAcreateserial -days 2 -extfile ext");
        openssl(dir, &format!("x509 -req -in {name}-{role}.csr -out {name}-{role}.pem {sign}"));
    }
}
