//! [`EtcdStore::from_client`]: the store over a client of the program.

use std::sync::Arc;

use lock_core::kit::refuse_beside;
use lock_core::{Clock, Result};

use crate::backend::Backend;
use crate::config::EtcdConfig;
use crate::members::Members;
use crate::store::EtcdStore;

/// The name in error texts of the members to which the client leads.
const OWN_CLIENT: &str = "the application's client";

impl EtcdStore {
    /// Creates a store that uses only your application's etcd client.
    ///
    /// Start `config` from [`EtcdConfig::default`]. Only the prefix, response timeout and `durable` apply;
    /// endpoints, credentials, TLS and the connect timeout come from the client, and setting them is an error.
    /// Requires the `etcd-client` feature, which makes that crate's version part of this crate's public API.
    ///
    /// ```no_run
    /// # async fn connect(client: etcd_client::Client) -> lock_core::Result<()> {
    /// use lock_core::{Clock, Locks};
    /// use lock_etcd::{EtcdConfig, EtcdStore};
    ///
    /// let store = EtcdStore::from_client(client, EtcdConfig::default().prefix("app/"), &Clock::system()).await?;
    /// let locks = Locks::new(store);
    /// # drop(locks); Ok(()) }
    /// ```
    ///
    /// # What the store cannot promise here
    ///
    /// - The client picks the member for each call. Unless it was built with `with_keep_alive`, it keeps
    ///   using an unresponsive member, so a lock can be lost even though the other members are healthy.
    /// - Renewals share connections with the application's traffic, and stop when the runtime that created
    ///   the client shuts down.
    ///
    /// # Errors
    ///
    /// As for [`connect`](EtcdStore::connect).
    ///
    /// # Cancel safety
    ///
    /// As for [`connect`](EtcdStore::connect).
    pub async fn from_client(client: etcd_client::Client, config: EtcdConfig, clock: &Clock) -> Result<EtcdStore> {
        let default = EtcdConfig::default();
        let set = [
            ("endpoints", !config.endpoints.is_empty()),
            ("login", config.login.is_some()),
            ("credentials", config.credentials.is_some()),
            ("tls", config.tls.is_some()),
            ("connect_timeout", config.connect_timeout != default.connect_timeout),
        ];
        refuse_beside("your own client", &set)?;
        let alone = EtcdConfig { endpoints: vec![OWN_CLIENT.to_owned()], ..config.clone() };
        let members = Members::new(&alone)?.over(client, OWN_CLIENT);
        Ok(EtcdStore { backend: Arc::new(Backend::connect(members, &config, clock).await?) })
    }
}
