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
    /// The store over a client that your program has, and no other connection.
    ///
    /// In `config`, which is [`EtcdConfig::default`] at first, the prefix and the time-out of a reply
    /// count. Endpoints, login, TLS and the time-out of connecting are those of the client, and are
    /// refused here. It needs the feature `etcd-client`, with which the version of that crate is part of
    /// this crate's interface.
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
    /// - The client chooses the member for each call, and goes on choosing one that is silent and not
    ///   closed, unless it was made with `with_keep_alive`. A held lock can be lost then, although the
    ///   others are well.
    /// - Leases are renewed over the same connections as all that the program sends, and only while the
    ///   runtime runs that made the client.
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
        Ok(EtcdStore { backend: Arc::new(Backend::connect(members, config.prefix, clock).await?) })
    }
}
