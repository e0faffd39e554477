//! A child process that takes one lock, for tests of environment variables and warnings.

use std::process::Command;

use lock_core::Locks;

use crate::fixture::open;

const URL: &str = "CONSUL_TEST_CHILD_URL";

/// Locks `job` at `url` with only these variables set. Returns its warnings, and `locked` or the error.
pub(crate) fn lock_with(url: &str, variables: &[(&str, &str)]) -> String {
    let separator = if url.contains('?') { '&' } else { '?' };
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", "child::main", "--ignored", "--nocapture"]).env_clear().envs(variables.iter().copied());
    let output =
        command.env(URL, format!("{url}{separator}response_timeout=10s&connect_timeout=10s")).output().unwrap();
    String::from_utf8(output.stderr).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by other tests"]
async fn main() {
    let Ok(url) = std::env::var(URL) else { return };
    tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_writer(std::io::stderr).init();
    let lock = async { Locks::builder_of(open(&url).await?).build().lock("job").acquire().await?.release().await };
    match lock.await {
        Ok(()) => eprintln!("locked"),
        Err(error) => eprintln!("{:?}: {error}", error.kind()),
    }
}
