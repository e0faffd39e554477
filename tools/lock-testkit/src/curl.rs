//! HTTP requests to the servers that need TLS or signatures.

use std::process::Command;

use crate::process::not_installed;

/// Returns the status and the body, or `None` if there is no response within 30 seconds.
pub(crate) fn curl(method: &str, url: &str, options: &[&str]) -> Option<(u16, String)> {
    let mut command = Command::new("curl");
    command.args(["--disable", "--silent", "--noproxy", "*", "--max-time", "30", "--write-out", "\n%{http_code}"]);
    let output = command.args(["--request", method]).args(options).arg(url).output();
    let output = output.unwrap_or_else(|error| not_installed("curl", &error));
    let text = String::from_utf8_lossy(&output.stdout);
    let (body, status) = text.rsplit_once('\n').filter(|_| output.status.success())?;
    Some((status.parse().ok()?, body.to_owned()))
}
