//! [`Topology`]: one server, a socket, sentinels or a cluster.

use std::path::PathBuf;

use lock_core::{Error, Result, StoreUrl, StoreUrlExt as _};

/// The arrangement of the servers, and their addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Topology {
    /// One server at a host and port: `redis://` and `rediss://`.
    Server(String, u16),
    /// One server at a Unix socket: `redis+unix:///path`.
    Socket(PathBuf),
    /// The master that these sentinels name: `redis-sentinel://h1,h2,h3/service`.
    Sentinels {
        /// The sentinels' hosts and ports.
        hosts: Vec<(String, u16)>,
        /// The master's service name.
        service: String,
    },
    /// The cluster to which these nodes belong: `redis-cluster://h1,h2,h3`.
    Cluster(Vec<(String, u16)>),
    /// The server behind the application's connection, for `RedisStore::from_connection`.
    OwnConnection,
}

const DEFAULT_PORT: u16 = 6379;
const DEFAULT_SENTINEL_PORT: u16 = 26379;

impl Topology {
    /// Parses the topology and database number of a Redis URL. Fails if the scheme does not accept its hosts, path or
    /// database.
    pub(crate) fn from_url(url: &StoreUrl) -> Result<(Topology, u32)> {
        let path = url.path().trim_start_matches('/');
        let number = |text: &str| match text.trim_end_matches('/') {
            "" => Ok(None),
            text => text.parse::<u32>().map(Some).map_err(|_| {
                Error::invalid_config(format!("invalid {}: URL: the database must be a number", url.scheme()))
            }),
        };
        let database = |path: &str| match (number(path)?, number(url.value("database").unwrap_or_default())?) {
            // Clients disagree about which one wins.
            (Some(one), Some(other)) if one != other => {
                Err(Error::invalid_config(format!("the URL names the databases {one} and {other}; remove one of them")))
            }
            (one, other) => Ok(one.or(other).unwrap_or(0)),
        };
        let refuse = |form: &str| Err(Error::invalid_config(format!("invalid {}: URL: expected {form}", url.scheme())));
        let example = |rest: &str| suggested_url(url.scheme(), rest, asks_for_tls(url));
        match url.scheme() {
            "redis" | "rediss" => match &url.endpoints(DEFAULT_PORT)[..] {
                [(host, port)] => Ok((Topology::Server(host.clone(), *port), database(path)?)),
                _ => refuse(&format!("one host, as in {}", example("host:6379/0"))),
            },
            "redis+unix" => match (url.hosts(), url.path()) {
                ([], path) if path.starts_with('/') => Ok((Topology::Socket(path.into()), database("")?)),
                _ => refuse("a socket path, as in redis+unix:///run/redis.sock"),
            },
            "redis-sentinel" => {
                let hosts = url.endpoints(DEFAULT_SENTINEL_PORT);
                if hosts.is_empty() || path.is_empty() {
                    return refuse(&format!("sentinels and a service, as in {}", example("h1,h2,h3/service")));
                }
                let topology = Topology::Sentinels { hosts, service: path.to_owned() };
                Ok((topology, database("")?))
            }
            _ => match url.endpoints(DEFAULT_PORT) {
                hosts if !hosts.is_empty() && matches!(path, "" | "0") => {
                    Ok((Topology::Cluster(hosts), database(path)?))
                }
                _ => refuse(&format!("some of the cluster's hosts and no path, as in {}", example("h1,h2,h3"))),
            },
        }
    }

    /// True if the deployment can fail over, regardless of its current replicas.
    pub(crate) fn may_fail_over(&self) -> bool {
        matches!(self, Topology::Sentinels { .. } | Topology::Cluster(_))
    }
}

pub(super) fn asks_for_tls(url: &StoreUrl) -> bool {
    url.scheme() == "rediss" || matches!(url.flag("tls"), Ok(Some(true)))
}

/// A URL for an error message. If it dropped the user's TLS, following the advice would send the password in clear.
pub(crate) fn suggested_url(scheme: &str, rest: &str, has_tls: bool) -> String {
    match scheme {
        _ if !has_tls => format!("{scheme}://{rest}"),
        "redis" | "rediss" => format!("rediss://{rest}"),
        _ => format!("{scheme}://{rest}?tls=true"),
    }
}
