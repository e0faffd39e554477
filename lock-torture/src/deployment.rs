//! [`Deployment`]: the store of a run.

use std::fmt;

use leasehold::StoreUrl;
use lock_testkit::Proxy;
use tempfile::TempDir;

use crate::servers::Servers;

/// The store of a run.
pub struct Deployment {
    /// The URLs by which workers reach it: the first worker has the first, and so on in turn.
    urls: Vec<String>,
    /// A proxy for each server, for every other worker.
    pub(crate) links: Vec<Proxy>,
    pub(crate) servers: Servers,
    /// True if the server has a wall clock of its own, which can be set.
    pub(crate) has_clock: bool,
    /// False if the servers may be paused, but not killed.
    pub(crate) allows_kills: bool,
    /// The data of a store without servers.
    folder: Option<TempDir>,
}

impl Deployment {
    /// A store that runs already. A run pauses and kills its own workers, and touches no server and
    /// no connection.
    pub fn running(url: impl Into<String>) -> Deployment {
        Deployment {
            urls: vec![url.into()],
            links: Vec::new(),
            servers: Servers::None,
            has_clock: false,
            allows_kills: true,
            folder: None,
        }
    }

    /// A store in a file.
    pub(crate) fn in_folder(folder: TempDir, url: String) -> Deployment {
        Deployment { folder: Some(folder), ..Deployment::running(url) }
    }

    /// Servers that were started for the run, with the URLs by which they are reached.
    pub(crate) fn served(urls: &[String], servers: Servers) -> Deployment {
        let ports = servers.ports();
        let links: Vec<_> = ports.iter().map(|port| Proxy::to(*port)).collect();
        let linked = |url: &String| {
            let links = ports.iter().zip(&links);
            links.fold(url.clone(), |url, (port, link)| url.replace(&format!(":{port}"), &format!(":{}", link.port())))
        };
        let urls = urls.iter().flat_map(|url| [url.clone(), linked(url)]).collect();
        Deployment { urls, links, servers, has_clock: false, allows_kills: true, folder: None }
    }

    /// A server that was started with a wall clock of its own.
    pub(crate) fn with_clock(self) -> Deployment {
        Deployment { has_clock: true, ..self }
    }

    pub(crate) fn without_kills(self) -> Deployment {
        Deployment { allows_kills: false, ..self }
    }

    /// True if it was started for the run, and ends with it.
    pub(crate) fn is_own(&self) -> bool {
        self.folder.is_some() || !matches!(self.servers, Servers::None)
    }

    /// A URL of the store, which may have a password.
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
