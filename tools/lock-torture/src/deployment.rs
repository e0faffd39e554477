//! [`Deployment`]: the store under test.

use std::fmt;
use std::path::PathBuf;

use leasehold::connecting::StoreUrl;
use lock_testkit::{Cluster, Proxy};
use tempfile::TempDir;

use crate::servers::Servers;

/// The store under test.
pub struct Deployment {
    /// The store's URLs, assigned to the workers round-robin.
    urls: Vec<String>,
    /// One proxy per server, or none if clients would bypass them. Half of the workers connect through them.
    pub(crate) links: Vec<Proxy>,
    pub(crate) servers: Servers,
    /// True if the server's wall clock can be set.
    pub(crate) has_clock: bool,
    /// False if the servers may be paused, but not killed.
    pub(crate) allows_kills: bool,
    /// What regularly happens to the leader, if the servers elect one.
    pub(crate) leader_fault: Option<LeaderFault>,
    /// The version that the server reported, for a store whose diagnosis has none.
    pub(crate) version: Option<String>,
    /// The data directory of a serverless store.
    directory: Option<TempDir>,
}

/// How a cluster's leader is deposed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LeaderFault {
    /// It is paused until it has a successor, while the workers' faults continue.
    Pause,
    /// It is paused in the way that makes etcd revoke renewed leases, and no other fault happens meanwhile.
    EtcdFreeze,
}

impl Deployment {
    /// Uses a store that is already running. Faults are injected only into the workers, not into servers or
    /// connections.
    pub fn running(url: impl Into<String>) -> Deployment {
        Deployment {
            urls: vec![url.into()],
            links: Vec::new(),
            servers: Servers::None,
            has_clock: false,
            allows_kills: true,
            leader_fault: None,
            version: None,
            directory: None,
        }
    }

    /// A store in a file.
    pub(crate) fn in_directory(directory: TempDir, url: String) -> Deployment {
        Deployment { directory: Some(directory), ..Deployment::running(url) }
    }

    /// Servers started for this run, and their URLs.
    pub(crate) fn served(urls: &[String], servers: Servers) -> Deployment {
        let ports = servers.ports();
        let links: Vec<_> = ports.iter().map(|port| Proxy::to(*port)).collect();
        let linked = |url: &String| {
            let links = ports.iter().zip(&links);
            links.fold(url.clone(), |url, (port, link)| url.replace(&format!(":{port}"), &format!(":{}", link.port())))
        };
        let urls = urls.iter().flat_map(|url| [url.clone(), linked(url)]).collect();
        Deployment { urls, links, servers, ..Deployment::running("") }
    }

    /// A cluster started for this run. With only one server, it has no elections and so no fault of its leader.
    pub(crate) fn cluster(url: String, cluster: impl Cluster + 'static, fault: LeaderFault) -> Deployment {
        let has_elections = cluster.endpoints().len() > 1;
        let deployment = Deployment::served(&[url], Servers::Cluster(Box::new(cluster)));
        Deployment { leader_fault: has_elections.then_some(fault), ..deployment }
    }

    /// Lets all workers connect directly, so that no fault of a connection is injected or counted.
    pub(crate) fn without_links(self) -> Deployment {
        Deployment { urls: vec![self.url().to_owned()], links: Vec::new(), ..self }
    }

    /// Marks the server as having an adjustable wall clock.
    pub(crate) fn with_clock(self) -> Deployment {
        Deployment { has_clock: true, ..self }
    }

    pub(crate) fn without_kills(self) -> Deployment {
        Deployment { allows_kills: false, ..self }
    }

    pub(crate) fn with_version(self, version: Option<String>) -> Deployment {
        Deployment { version, ..self }
    }

    /// Returns the log files of the servers that were started for this run. They are removed when the run ends, so open
    /// them before it.
    pub fn server_logs(&self) -> Vec<PathBuf> {
        self.servers.logs()
    }

    /// Returns true if the store was started for this run.
    pub(crate) fn is_own(&self) -> bool {
        self.directory.is_some() || !matches!(self.servers, Servers::None)
    }

    /// Returns a URL of the store. It may contain a password.
    pub fn url(&self) -> &str {
        &self.urls[0]
    }

    /// The URL for the worker with this number.
    pub(crate) fn url_for(&self, worker: usize) -> &str {
        &self.urls[worker % self.urls.len()]
    }

    /// The URL, without secrets.
    pub fn shown_url(&self) -> String {
        self.url().parse::<StoreUrl>().map_or_else(|_| "the store".to_owned(), |url| url.to_string())
    }
}

impl fmt::Debug for Deployment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Deployment").field("url", &self.shown_url()).field("servers", &self.servers).finish()
    }
}
