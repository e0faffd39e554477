//! Resolves server names to addresses that respond.
//!
//! The client treats a name as one server, and never gets past its first address if that is silent. So a name
//! with several addresses is replaced by those that respond. A name with one address is kept: the client
//! resolves it on every connection, and so follows a server that moves.
//!
//! A name with a silent address therefore delays each new session by a quarter of the connect timeout. With TLS, the
//! name cannot be replaced, so connecting times out if its first address is silent.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::future::BoxFuture;
use lock_core::Result;
use lock_core::kit::erased::join_all;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::config::{DEFAULT_PORT, ZkConfig};

pub(super) struct ServerResolver {
    /// The configured servers, as `host:port`.
    all: Vec<String>,
    secure: bool,
    /// Addresses that a test supplies instead of the system's resolver.
    overrides: HashMap<String, Vec<SocketAddr>>,
}

pub(super) struct Resolved {
    pub(super) connect_string: String,
    /// A message for each name that was not resolved.
    pub(super) failures: Vec<String>,
}

impl ServerResolver {
    pub(super) fn new(config: &ZkConfig) -> Result<ServerResolver> {
        config.connect_string()?;
        Ok(ServerResolver { all: config.servers.clone(), secure: config.tls.is_some(), overrides: HashMap::new() })
    }

    pub(super) async fn resolve_all(&self, timeout: Duration) -> Resolved {
        self.resolve(&self.all, timeout).await
    }

    /// An address has `timeout` to respond, and a lookup twice as long.
    pub(super) fn resolve<'a>(&'a self, servers: &'a [String], timeout: Duration) -> BoxFuture<'a, Resolved> {
        Box::pin(async move {
            let resolved = join_all(servers.iter().map(|server| self.resolve_one(server, timeout))).await;
            let endpoints =
                resolved.iter().zip(servers).map(|(found, server)| found.as_ref().unwrap_or(server).as_str());
            let connect_string = endpoints.collect::<Vec<_>>().join(",");
            Resolved { connect_string, failures: resolved.into_iter().filter_map(Result::err).collect() }
        })
    }

    /// Returns the server's part of the connect string.
    async fn resolve_one(&self, server: &str, timeout: Duration) -> Result<String, String> {
        let (host, port) = split(server);
        if host.parse::<IpAddr>().is_ok() {
            return Ok(server.to_owned());
        }
        let addresses = tokio::time::timeout(timeout * 2, self.look_up(host, port)).await;
        let addresses = addresses.unwrap_or_else(|_| Err(io::Error::other("the lookup timed out")));
        let addresses = addresses.map_err(|error| format!("cannot resolve {host}: {error}"))?;
        // The certificate is checked against the name, so with TLS the first address must respond.
        if self.secure || addresses.len() < 2 {
            return Ok(server.to_owned());
        }
        let responding = join_all(addresses.iter().map(|address| responds(*address, timeout))).await;
        let usable = addresses.iter().zip(&responding).filter(|(_, ok)| **ok || !responding.contains(&true));
        let mut endpoints: Vec<_> = usable.map(|(address, _)| address.to_string()).collect();
        if responding[0] {
            endpoints[0] = server.to_owned();
        }
        Ok(endpoints.join(","))
    }

    async fn look_up(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        match self.overrides.get(host) {
            Some(overrides) => Ok(overrides.clone()),
            None => Ok(tokio::net::lookup_host((host, port)).await?.collect()),
        }
    }
}

/// Returns `true` if a server answers at this address, also if it refuses the four-letter word.
async fn responds(address: SocketAddr, timeout: Duration) -> bool {
    let probe = async {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(b"srvr").await?;
        stream.read_u8().await
    };
    matches!(tokio::time::timeout(timeout, probe).await, Ok(Ok(_)))
}

/// Splits a server address into host and port. The port defaults to the client's.
pub(crate) fn split(server: &str) -> (&str, u16) {
    match server.rsplit_once(':') {
        Some((host, port)) if !host.ends_with(':') => {
            (host.trim_start_matches('[').trim_end_matches(']'), port.parse().unwrap_or(DEFAULT_PORT))
        }
        _ => (server.trim_start_matches('[').trim_end_matches(']'), DEFAULT_PORT),
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use lock_testkit::ZooKeeper;

    use super::*;

    fn resolver(server: &str, overrides: &[(&str, Vec<SocketAddr>)]) -> ServerResolver {
        let overrides = overrides.iter().map(|(name, addresses)| ((*name).to_owned(), addresses.clone())).collect();
        ServerResolver { all: vec![server.to_owned()], secure: false, overrides }
    }

    #[test]
    fn server_address_is_split_into_host_and_port() {
        for (server, host, port) in [
            ("a.example:77", "a.example", 77),
            ("a.example", "a.example", 2181),
            ("10.0.0.1:77", "10.0.0.1", 77),
            ("[::1]:77", "::1", 77),
            ("[::1]", "::1", 2181),
        ] {
            assert_eq!(split(server), (host, port));
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn unresponsive_addresses_of_a_name_are_skipped() {
        let zookeeper = ZooKeeper::start(1);
        let responding: SocketAddr = zookeeper.endpoints()[0].parse().expect("an address");
        // It accepts connections, and never answers.
        let silent = TcpListener::bind(("127.0.0.1", 0)).expect("a listener");
        let silent = silent.local_addr().expect("an address");
        let gone: SocketAddr = "127.0.0.1:1".parse().expect("an address");
        let servers = resolver("many:1", &[("many", vec![silent, gone, responding])]);
        let found = servers.resolve_all(Duration::from_secs(5)).await;
        assert_eq!((found.connect_string, found.failures.len()), (responding.to_string(), 0));
        // While the first address answers, the name is kept, and follows a server that moves.
        let servers = resolver("many:1", &[("many", vec![responding, silent])]);
        assert_eq!(servers.resolve_all(Duration::from_secs(5)).await.connect_string, "many:1");
        // If none answers, all are tried.
        let servers = resolver("many:1", &[("many", vec![gone, silent])]);
        assert_eq!(servers.resolve_all(Duration::from_millis(500)).await.connect_string, format!("{gone},{silent}"));
    }

    #[tokio::test]
    async fn name_with_one_address_is_kept() {
        let servers = resolver("one:77", &[("one", vec!["127.0.0.1:1".parse().expect("an address")])]);
        assert_eq!(servers.resolve_all(Duration::from_secs(5)).await.connect_string, "one:77");
    }
}
