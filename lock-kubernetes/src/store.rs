//! [`Leases`]: the backend, and its guarantees.
//!
//! A user limited to `lh-realm` and the name's own Lease can lock, but `status` and `doctor` fail.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{Request, Response};
use lock_cas::{Backend, CasConfig, CasStore, PRUNING_PAGE_RECORDS, Page, Read, Stamp, Update, read_pages};
use lock_core::{Clock, Error, Fact, Fault, Faults, Finding, Result, StoreHints, async_trait};

use crate::client::{Client, LeaseList, Transport};
use crate::config::KubernetesConfig;
use crate::layout::{self, Lease};

/// The codes of the store's findings, in order.
pub const FINDING_CODES: &[&str] = &["durability", "conditional-writes", "clock", "realm", "privileges"];

pub(crate) const SURVIVES: Faults = Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver]);
const PAGE_LEASES: usize = 500;

/// A lock store on the Leases of one namespace. [`connect`] or [`connect_with`] opens it.
pub type KubernetesStore = CasStore<Leases>;

/// The backend of a [`KubernetesStore`].
#[derive(Debug)]
pub struct Leases(Client);

/// One state of a Lease.
#[derive(Clone, Debug)]
pub struct LeaseVersion(Arc<Lease>);

/// Connects to the cluster, and creates the store's realm if it has none.
///
/// # Errors
///
/// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for an unusable kubeconfig or a missing namespace, or without
/// the built-in client,
/// [`Denied`](lock_core::ErrorKind::Denied) for a missing privilege, or a failure to reach the server.
///
/// # Cancel safety
///
/// Dropping the future leaves at most the Lease `lh-realm`.
pub async fn connect(config: KubernetesConfig, clock: &Clock) -> Result<KubernetesStore> {
    CasStore::open(backend(&config).await?, cas_config(&config), clock).await
}

pub(crate) async fn backend(config: &KubernetesConfig) -> Result<Leases> {
    config.check()?;
    #[cfg(feature = "kubeconfig")]
    let client = Client::configured(config).await;
    #[cfg(not(feature = "kubeconfig"))]
    let client = Err(Error::invalid_config(
        "no Kubernetes client is compiled in; pass yours to `kubernetes::connect_with`, or enable leasehold's feature \
         `kubernetes`",
    ));
    client.map(Leases)
}

/// Like [`connect`], but with the application's client, such as that of any version of `kube`.
///
/// `send` receives a clone of `client` and a request with a path but no host. It must add the server and the
/// credentials, and return the response whatever its status. Renewals depend on the runtime that drives the client.
///
/// ```no_run
/// # use kube_client as kube;
/// # mod leasehold { pub use lock_core::{self as connecting, *}; pub use lock_kubernetes as kubernetes; }
/// use leasehold::kubernetes::{KubernetesConfig, connect_with};
/// use leasehold::{Locks, connecting::Clock};
///
/// async fn locks_on(client: kube::Client) -> leasehold::Result<Locks> {
///     let send = |client: kube::Client, request| async move { client.send(request).await };
///     let config = KubernetesConfig::new("locks");
///     Ok(Locks::new(connect_with(client, send, config, &Clock::system()).await?))
/// }
/// ```
///
/// # Errors
///
/// As [`connect`], and [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if `config` names a kubeconfig, a
/// context or a server.
///
/// # Cancel safety
///
/// As [`connect`].
pub async fn connect_with<C, F, In, Out, E>(
    client: C,
    send: impl Fn(C, Request<In>) -> F + Send + Sync + 'static,
    config: KubernetesConfig,
    clock: &Clock,
) -> Result<KubernetesStore>
where
    C: Clone + Send + Sync + 'static,
    F: Future<Output = Result<Response<Out>, E>> + Send + 'static,
    In: From<Vec<u8>>,
    Out: http_body::Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>> + Send + 'static,
    E: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    if config.kubeconfig.is_some() || config.context.is_some() || config.server.is_some() {
        return Err(Error::invalid_config(
            "kubeconfig, context and server do not apply to your own client; remove them",
        ));
    }
    let client = Client::new(Transport::new(client, send), "the client's server".to_owned(), config.namespace.clone());
    config.check()?;
    CasStore::open(Leases(client), cas_config(&config), clock).await
}

pub(crate) fn cas_config(config: &KubernetesConfig) -> CasConfig {
    let mut cas = CasConfig::new("kubernetes");
    let durability = Fact::documented("durability", "a write is acknowledged after etcd has committed it");
    cas.facts.push(durability.protects(SURVIVES).declared_durable(config.durable));
    cas.probes_writes = false;
    cas.is_notified = true;
    cas.response_timeout = config.response_timeout;
    cas.clock_skew = config.clock_skew;
    cas.prune_after = config.prune_after;
    cas
}

fn stamp(lease: Option<&Lease>, date: Option<SystemTime>) -> Result<Stamp> {
    Ok(Stamp { date, token_floor: lease.map_or(Ok(0), layout::token_floor)? })
}

fn decode(lease: Option<Lease>, date: Option<SystemTime>) -> Result<Read<LeaseVersion>> {
    let stamp = stamp(lease.as_ref(), date)?;
    Ok(Read { stored: lease.map(|lease| layout::decode(lease, |lease| LeaseVersion(lease.into()))), stamp })
}

fn decode_page(list: LeaseList, date: Option<SystemTime>) -> Result<Page<LeaseVersion>> {
    let next = list.continue_token();
    let mut records = Vec::new();
    for lease in list.items.unwrap_or_default() {
        if let Some(name) = lease.metadata.name.clone() {
            records.push((name, decode(Some(lease), date)?));
        }
    }
    Ok(Page::of_records(records, next))
}

#[async_trait]
impl Backend for Leases {
    type Version = LeaseVersion;

    async fn read(&self, key: &str) -> Result<Read<LeaseVersion>> {
        let (lease, date) = self.0.get(key).await?;
        decode(lease, date)
    }

    async fn write(
        &self,
        key: &str,
        before: Option<&LeaseVersion>,
        update: &Update,
    ) -> Result<Option<(LeaseVersion, Stamp)>> {
        let lease = layout::encode(key, before.map(|before| &*before.0), update);
        let Some((lease, date)) = self.0.put(key, lease).await? else { return Ok(None) };
        let stamp = stamp(Some(&lease), date)?;
        Ok(Some((LeaseVersion(lease.into()), stamp)))
    }

    async fn keys(&self) -> Result<Vec<String>> {
        Ok(read_pages(|cursor| self.list_page(cursor)).await?.into_keys().collect())
    }

    async fn read_all(&self) -> Result<Option<Vec<(String, Read<LeaseVersion>)>>> {
        let records = read_pages(|cursor| self.list_page(cursor)).await?;
        Ok(Some(records.into_iter().filter_map(|(key, read)| Some((key, read?))).collect()))
    }

    async fn list_page(&self, cursor: Option<String>) -> Result<Page<LeaseVersion>> {
        let (list, date) = self.0.list(PAGE_LEASES, cursor.as_deref()).await?;
        Ok(Page { snapshot_date: date, ..decode_page(list, date)? })
    }

    async fn pruning_page(&self, cursor: Option<String>, _idle: Duration) -> Result<Page<LeaseVersion>> {
        let (list, date) = self.0.resume_list(PRUNING_PAGE_RECORDS, cursor.as_deref()).await?;
        decode_page(list, date)
    }

    async fn delete(&self, key: &str, version: &LeaseVersion) -> Result<bool> {
        // The record's age counts only leasehold's writes, so a Lease that another client uses would look idle.
        if layout::is_last_written_by_other(&version.0) {
            return Ok(false);
        }
        self.0.delete(key, &version.0).await
    }

    async fn changed(&self, key: &str, version: &LeaseVersion) -> Result<()> {
        self.0.watch(key, &version.0).await
    }

    fn reset_connections(&self) {
        self.0.transport.reset();
    }

    fn hints(&self) -> StoreHints {
        let mut hints = StoreHints::default();
        hints.bounds_diagnosis = true;
        hints
    }

    async fn diagnose(&self) -> Vec<Finding> {
        let mut missing = Vec::new();
        for verb in ["get", "create", "update", "watch", "list", "delete"] {
            match self.0.may(verb).await {
                Ok(true) => {}
                Ok(false) => missing.push(verb),
                Err(error) => return vec![Finding::warning("privileges", format!("cannot be checked: {error}"))],
            }
        }
        let namespace = &self.0.namespace;
        let lacking = format!(
            "this user may not {} all Leases in {namespace:?}; allow that on leases.coordination.k8s.io",
            missing.join(", ")
        );
        vec![match missing[..] {
            [] => Finding::info("privileges", format!("this user may manage the Leases in {namespace:?}")),
            ["create", "update", "delete"] => {
                Finding::info("privileges", format!("this user may only read the Leases in {namespace:?}"))
            }
            _ => Finding::warning("privileges", lacking),
        }]
    }
}
