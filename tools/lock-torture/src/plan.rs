//! [`Plan`]: the parameters of a run.

use std::path::PathBuf;
use std::time::Duration;

/// The parameters of a run. The seed determines the workers' choices and the faults, but not their interleaving.
#[derive(Clone, Debug)]
pub struct Plan {
    /// How long the workers take locks. The default is 60 s.
    pub duration: Duration,
    /// Ends the run early after this many leases. The default is no limit.
    pub leases: usize,
    /// Number of worker processes. The default is 5.
    pub workers: usize,
    /// The lease TTL. A worker that is paused for longer loses its lease. The default is 2 s.
    pub ttl: Duration,
    /// Average time between worker faults, and between store faults. The default is 500 ms.
    pub fault_interval: Duration,
    /// The random seed. The default is 1.
    pub seed: u64,
    /// A file to which every event is written as a JSON line. The default is none.
    pub journal: Option<PathBuf>,
}

impl Default for Plan {
    fn default() -> Plan {
        Plan {
            duration: Duration::from_secs(60),
            leases: usize::MAX,
            workers: 5,
            ttl: Duration::from_secs(2),
            fault_interval: Duration::from_millis(500),
            seed: 1,
            journal: None,
        }
    }
}

impl Plan {
    /// Returns the lock names. There are few, to cause contention, and their prefix keeps them apart from other
    /// programs' locks.
    pub fn names(&self) -> Vec<String> {
        ["a", "b"].map(|name| format!("leasehold torture/{}/{name}", self.seed)).to_vec()
    }
}
