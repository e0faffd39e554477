//! `leasehold serve`.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::time::duration;

#[derive(Debug, Args)]
pub(crate) struct Serve {
    /// IP address or localhost, and port, to listen on; any but a loopback address needs --token-file or --no-auth
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:9185", value_parser = address)]
    pub(crate) listen: SocketAddr,
    /// Require the token in this file, as a bearer token or as the password of any user name
    ///
    /// A token has at least 16 ASCII characters, without spaces. The file is read for each request, so a new token
    /// applies at once. While the file is missing or has no valid token, all requests but the probes get 503. A pipe is
    /// read only once.
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// Show lock names, holders and values to everyone who can reach the address
    #[arg(long, conflicts_with = "token_file")]
    pub(crate) no_auth: bool,
    /// Also answer requests for this host name, as behind a reverse proxy (repeatable)
    #[arg(long, value_name = "NAME", value_parser = host_name)]
    pub(crate) allow_host: Vec<String>,
    /// Pause between scans of the store
    ///
    /// A scan lists all locks, so raise the interval on a large store, or one that charges for requests. Scans pause
    /// after 10 minutes without requests.
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = interval)]
    pub(crate) interval: Duration,
    /// How long after its planned time a run may start before it counts as missed, unless its job sets that
    /// [default: 5m, or half the period]
    #[arg(long, visible_alias = "missed-after", value_name = "TIME", value_parser = duration)]
    pub(crate) grace: Option<Duration>,
    /// Report this job as missing while it is neither declared nor has run (repeatable)
    #[arg(long, value_name = "NAME")]
    pub(crate) expect_job: Vec<OsString>,
    /// Do not report long holds of these locks; * stands for any text, as in 'shard/*' (repeatable)
    #[arg(long, value_name = "PATTERN")]
    pub(crate) ignore_hold: Vec<String>,
}

fn address(text: &str) -> Result<SocketAddr, &'static str> {
    let address = match text.split_once(':') {
        Some((host, port)) if host.eq_ignore_ascii_case("localhost") => format!("127.0.0.1:{port}").parse(),
        _ => text.parse(),
    };
    address.map_err(|_| "expected an IP address or localhost, and a port, such as 127.0.0.1:9185 or [::1]:9185")
}

fn host_name(text: &str) -> Result<String, &'static str> {
    let is_name = !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    if is_name {
        Ok(text.to_owned())
    } else {
        Err("expected a host name without a scheme or port, such as locks.example.com")
    }
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = duration(text)?;
    let is_in_range = (Duration::from_millis(100)..=Duration::from_secs(3600)).contains(&interval);
    if is_in_range { Ok(interval) } else { Err("the interval must be from 100ms to 1h".to_owned()) }
}
