//! [`StreamInfo`]: how the server describes a bucket.

use std::time::SystemTime;

use jiff::Timestamp;
use serde::Deserialize;
use serde::de::IgnoredAny;

pub(crate) struct StreamInfo {
    pub(crate) config: StreamConfig,
    pub(crate) created: Timestamp,
    /// The server's clock.
    pub(crate) now: SystemTime,
    /// The number of the oldest message.
    pub(crate) first_sequence: u64,
    /// The number of the latest write, even if its message has been removed.
    pub(crate) last_sequence: u64,
    pub(crate) bytes: u64,
    pub(crate) messages: u64,
    pub(crate) cluster: Cluster,
}

impl StreamInfo {
    pub(crate) fn is_in_cluster(&self) -> bool {
        !self.cluster.name.is_empty()
    }

    pub(crate) fn lacks_leader(&self) -> bool {
        self.config.num_replicas > 1 && self.cluster.leader.is_empty()
    }
}

/// The settings that matter to locks, with the server's names. A limit of zero or less means none.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct StreamConfig {
    pub(crate) mirror: Option<IgnoredAny>,
    pub(crate) sources: Vec<IgnoredAny>,
    pub(crate) subject_transform: Option<IgnoredAny>,
    pub(crate) retention: String,
    pub(crate) discard: String,
    pub(crate) deny_purge: bool,
    pub(crate) max_age: i64,
    pub(crate) max_bytes: i64,
    pub(crate) max_msgs: i64,
    pub(crate) max_msg_size: i64,
    pub(crate) first_seq: u64,
    pub(crate) storage: String,
    pub(crate) persist_mode: String,
    pub(crate) num_replicas: u32,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Cluster {
    name: String,
    leader: String,
    /// The replicas other than the one that answers.
    pub(crate) replicas: Vec<Replica>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Replica {
    pub(crate) name: String,
    pub(crate) current: bool,
    pub(crate) offline: bool,
    /// The nanoseconds since it last answered, or zero if it never has.
    pub(crate) active: i64,
    pub(crate) lag: u64,
}
