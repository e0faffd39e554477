//! [`Endpoint`]: the address of one server.

use std::fmt;
use std::path::PathBuf;

use lock_core::kit::host_and_port;

#[derive(Clone, Debug)]
pub(crate) enum Endpoint {
    /// A host and port.
    Address(String, u16),
    /// A Unix socket.
    Socket(PathBuf),
    /// The master that the sentinels name for this service.
    Master { sentinels: Vec<(String, u16)>, service: String },
    /// The server behind the application's connection.
    Own,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Endpoint::Address(host, port) => write!(f, "redis at {}", host_and_port(host, *port)),
            Endpoint::Socket(path) => write!(f, "redis at {}", path.display()),
            Endpoint::Master { service, .. } => write!(f, "the redis master of {service}"),
            Endpoint::Own => f.write_str("redis (the application's connection)"),
        }
    }
}
