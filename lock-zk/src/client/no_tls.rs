//! Stands in for `tls.rs` in a build without TLS.

use lock_core::kit::Reloading;
use lock_core::{Error, Result, Tls};
use zookeeper_client::Connector;

use crate::config::ZkConfig;

pub(super) fn configure(_: Connector, _: &Tls) -> Result<Reloading<Connector>> {
    Err(Error::invalid_config(
        "TLS is not compiled in for this store; enable leasehold's feature `tls-aws-lc-rs` (the ZooKeeper client \
         cannot be built with `tls-ring` alone)",
    ))
}

pub(crate) async fn explain(error: Error, _: &ZkConfig) -> Error {
    error
}
