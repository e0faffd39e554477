//! [`CredentialHelper`]: a program that prints credentials.

use std::io::{self, IsTerminal as _, Read as _};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use tokio::sync::oneshot;

use crate::types::duration_text::format_duration;
use crate::types::{Error, ErrorKind, Result};

const MAX_OUTPUT_BYTES: u64 = 1 << 20;
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A program that prints credentials. Errors name it, but never show its arguments, environment or output.
#[derive(Debug)]
pub struct CredentialHelper {
    /// What the user's configuration calls it, such as `credential plugin`.
    pub kind: &'static str,
    /// The time after which it is killed.
    pub timeout: Duration,
}

impl CredentialHelper {
    /// The default of the `login_timeout` parameter. It allows for a login in a browser.
    pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

    /// Returns true if this process has a terminal on which a helper can prompt.
    pub fn has_terminal() -> bool {
        io::stdin().is_terminal() && io::stderr().is_terminal()
    }

    /// Runs the command and parses its output. Only an interactive one gets this process's input and error stream.
    ///
    /// # Errors
    ///
    /// [`Denied`](ErrorKind::Denied) if it cannot start, fails or prints something that `parse` rejects, and
    /// [`Unavailable`](ErrorKind::Unavailable) if it does not finish in time.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future kills the program.
    pub async fn run<T>(
        &self,
        mut command: Command,
        is_interactive: bool,
        parse: impl FnOnce(&[u8]) -> Option<T>,
    ) -> Result<T> {
        let stream = || if is_interactive { Stdio::inherit() } else { Stdio::null() };
        command.stdin(stream()).stderr(stream()).stdout(Stdio::piped());
        let name = format!("the {} {:?}", self.kind, command.get_program());
        let (kind, why) = match tokio::time::timeout(self.timeout, output(command)).await {
            Ok(Ok(output)) => match parse(&output) {
                Some(credentials) => return Ok(credentials),
                None => (ErrorKind::Denied, "printed no valid credentials; run it yourself to see why".to_owned()),
            },
            Ok(Err(why)) => (ErrorKind::Denied, why),
            Err(_) => {
                let limit = format_duration(self.timeout);
                (ErrorKind::Unavailable, format!("did not finish within {limit}; log in first, or raise login_timeout"))
            }
        };
        Err(Error::refused(kind, format!("{name} {why}")))
    }
}

/// Tokio's processes would install a `SIGCHLD` handler in the application.
async fn output(mut command: Command) -> Result<Vec<u8>, String> {
    let cannot_run = |error: io::Error| format!("cannot be run ({error}); install it, or give its full path");
    let mut child = command.spawn().map_err(cannot_run)?;
    let stdout = child.stdout.take().expect("BUG: the output is piped");
    let mut running = KillOnDrop(Some(child));
    let (sender, output) = oneshot::channel();
    let read = move || {
        let mut bytes = Vec::new();
        // Output that is cut short fails to parse.
        let _ = stdout.take(MAX_OUTPUT_BYTES).read_to_end(&mut bytes);
        let _ = sender.send(bytes);
    };
    thread::Builder::new().spawn(read).map_err(cannot_run)?;
    let output = output.await.unwrap_or_default();
    while let Some(child) = &mut running.0 {
        match child.try_wait() {
            Ok(None) => tokio::time::sleep(EXIT_POLL_INTERVAL).await,
            Ok(Some(status)) if !status.success() => {
                return Err(format!("failed ({status}); run it yourself to see why, and log in again"));
            }
            // An error means that the application has reaped it, as an init process does.
            Ok(Some(_)) | Err(_) => running.0 = None,
        }
    }
    Ok(output)
}

struct KillOnDrop(Option<Child>);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        if let Some(mut child) = self.0.take()
            && matches!(child.try_wait(), Ok(None))
        {
            let _ = child.kill();
            // Waiting here could block the background runtime.
            let _ = thread::Builder::new().spawn(move || child.wait());
        }
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    async fn run(program: &str, script: &str, timeout: Duration) -> Result<()> {
        let mut command = Command::new(program);
        command.args(["-c", script, "s3cret"]).env("KEY", "s3cret");
        CredentialHelper { kind: "plugin", timeout }.run(command, false, |text| (text == b"key\n").then_some(())).await
    }

    #[tokio::test]
    async fn failure_names_the_program_without_its_secrets() {
        let long = Duration::from_secs(120);
        run("sh", "echo key", long).await.unwrap();
        for (program, script, timeout, says) in [
            ("sh", "echo key; echo s3cret >&2; exit 3", long, "\"sh\" failed (exit status: 3)"),
            ("sh", "echo s3cret", long, "no valid credentials"),
            ("sh", "exec sleep 600", Duration::from_millis(50), "within 50ms"),
            ("/missing/plugin", "", long, "cannot be run"),
        ] {
            let error = run(program, script, timeout).await.unwrap_err();
            assert!(error.to_string().contains(says) && !format!("{error:?}").contains("s3cret"), "{error:?}");
        }
    }
}
