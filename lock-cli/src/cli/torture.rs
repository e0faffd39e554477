//! `leasehold torture`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use lock_torture::ServedStore;

use super::store_args::{STORE_OPTIONS, URL_ARGUMENT};
use super::time::duration;

#[derive(Debug, Args)]
pub(crate) struct Torture {
    /// URL of a running store (default: --store or LEASEHOLD_STORE); faults are injected only into this
    /// command's workers
    #[arg(id = URL_ARGUMENT, conflicts_with_all = STORE_OPTIONS, conflicts_with = "serve")]
    pub(crate) url: Option<String>,
    /// Start a temporary store and inject server and network faults too: azure, consul, etcd, kubernetes, mongodb,
    /// mysql, nats, postgres, redis, redlock, s3, sqlite or zk, with an optional server count (etcd:3). redis-replica
    /// adds failovers; redis-clock, postgres-clock and mysql-clock add clock jumps
    #[arg(long, value_name = "KIND")]
    pub(crate) serve: Option<ServedStore>,
    /// Duration of the test
    #[arg(long = "for", value_name = "TIME", default_value = "60s", value_parser = duration)]
    pub(crate) duration: Duration,
    /// Number of worker processes
    #[arg(long, value_name = "NUMBER", default_value = "5", value_parser = clap::value_parser!(u16).range(2..=64))]
    pub(crate) workers: u16,
    /// Lease TTL
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = duration)]
    pub(crate) ttl: Duration,
    /// Average time between worker faults, and between store faults
    #[arg(long, value_name = "TIME", default_value = "500ms", value_parser = duration)]
    pub(crate) fault_interval: Duration,
    /// Random seed for faults and workload, to repeat a run (default: random)
    #[arg(long, value_name = "NUMBER")]
    pub(crate) seed: Option<u32>,
    /// Where to write the HTML report
    #[arg(long, value_name = "FILE", default_value = "torture.html")]
    pub(crate) report: PathBuf,
    /// Also write every event to this file, one JSON object per line
    #[arg(long, value_name = "FILE")]
    pub(crate) history: Option<PathBuf>,
    /// Save the logs of the servers that --serve starts in this directory
    #[arg(long, value_name = "DIRECTORY", requires = "serve", conflicts_with = URL_ARGUMENT)]
    pub(crate) server_logs: Option<PathBuf>,
}
