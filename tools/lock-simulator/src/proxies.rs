//! [`Proxies`]: the TCP connections of one process to real servers.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use lock_core::kit::locked;
use lock_testkit::Proxy;

/// One proxy per server. There are none on a simulated store, or on one that is opened directly.
#[derive(Default)]
pub(crate) struct Proxies {
    by_server_port: Mutex<BTreeMap<u16, Arc<Proxy>>>,
    is_cut_for_ever: AtomicBool,
}

impl Proxies {
    /// Returns the port of the proxy for this server.
    pub(crate) fn route(&self, port: u16) -> u16 {
        locked(&self.by_server_port).entry(port).or_insert_with(|| Arc::new(Proxy::to(port))).port()
    }

    pub(crate) fn all(&self) -> Vec<Arc<Proxy>> {
        locked(&self.by_server_port).values().cloned().collect()
    }

    pub(crate) fn hold(&self) {
        self.each(Proxy::hold);
    }

    pub(crate) fn forward(&self) {
        self.each(Proxy::forward);
    }

    pub(crate) fn cut_for_ever(&self) {
        self.each(Proxy::cut);
        self.is_cut_for_ever.store(true, Ordering::Relaxed);
    }

    fn each(&self, change: fn(&Proxy)) {
        if !self.is_cut_for_ever.load(Ordering::Relaxed) {
            for proxy in self.all() {
                change(&proxy);
            }
        }
    }
}
