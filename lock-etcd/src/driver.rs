//! [`EtcdDriver`]: opens `etcd:` and `etcds:`.

use std::sync::Arc;

use lock_core::internal::Cause;
use lock_core::{Clock, Driver, ErrorKind, LockStore, Registry, Result, StoreKind, StoreUrl, async_trait};

use crate::admin::guarantees;
use crate::config::EtcdConfig;
use crate::config::environment::{CERTIFICATE, USER, add_tls_files, explain, login, with_password};
use crate::store::EtcdStore;

/// Opens etcd at `etcd://host,host/prefix`, and with TLS at `etcds://`.
///
/// Settings that the URL omits are taken from `ETCDCTL_USER`, `ETCDCTL_PASSWORD`, `ETCDCTL_CACERT`,
/// `ETCDCTL_CERT` and `ETCDCTL_KEY`. They never break a URL that connects alone.
#[derive(Clone, Copy, Debug, Default)]
pub struct EtcdDriver;

#[async_trait]
impl Driver for EtcdDriver {
    fn kind(&self) -> StoreKind {
        StoreKind {
            schemes: &["etcd", "etcds"],
            example: "etcd://10.0.0.1,10.0.0.2,10.0.0.3/app",
            at_best: guarantees::at_best(3),
            provided: "the loss of a minority with 3 or more members",
        }
    }

    fn takes_credentials(&self) -> bool {
        true
    }

    async fn open(&self, url: &StoreUrl, _all: &Registry, clock: &Clock) -> Result<Arc<dyn LockStore>> {
        Ok(Arc::new(connect(url, clock).await?))
    }
}

/// Connects with the URL, and with the variables if etcd or TLS needs more.
///
/// The variables may be meant for another cluster, so they must not break a URL that works or change its user.
async fn connect(url: &StoreUrl, clock: &Clock) -> Result<EtcdStore> {
    let alone = EtcdConfig::from_url(&with_password(url))?;
    let mut config = alone.clone();
    let mut used = Vec::new();
    add_tls_files(&mut config, &mut used);
    let has_files = !used.is_empty();
    if config.login.is_none()
        && config.credentials.is_none()
        && let Some((user, Some(password))) = login()
    {
        config.login = Some((user, password));
        used.push(USER);
    }
    if used.contains(&CERTIFICATE) {
        // A missing certificate can look like a broken connection, which takes seconds to fail. Trying it first
        // changes no user: etcd takes the user from a certificate only where it requires one.
        return match connect_with_variables(config, used, clock).await {
            Ok(store) => Ok(store),
            Err(error) => EtcdStore::connect(alone, clock).await.map_err(|_| error),
        };
    }
    match EtcdStore::connect(alone, clock).await {
        Err(error) if !used.is_empty() && (error.kind() == ErrorKind::Denied || has_files) => {
            connect_with_variables(config, used, clock).await
        }
        connected => connected.map_err(|error| explain(error, &[])),
    }
}

async fn connect_with_variables(config: EtcdConfig, mut used: Vec<&str>, clock: &Clock) -> Result<EtcdStore> {
    let connected = match EtcdStore::connect(config.clone(), clock).await {
        // `etcdctl` also continues without its login.
        Err(error) if used.contains(&USER) && error.has_cause(Cause::LoginDisabled) => {
            used.retain(|name| *name != USER);
            EtcdStore::connect(EtcdConfig { login: None, ..config }, clock).await
        }
        connected => connected,
    };
    connected.map_err(|error| explain(error, &used))
}
