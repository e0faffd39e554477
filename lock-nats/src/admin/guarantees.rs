//! What a bucket's settings allow and promise.

use lock_core::{Error, Fact, Fault, Faults, Result};

use crate::client::StreamConfig;

pub(crate) const SURVIVES: Faults = Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver]);
/// A replica that has lost unsynced writes can become the leader.
const NEED_SYNC: Faults = Faults::of(&[Fault::PowerLoss, Fault::FailOver]);
const NEW_BUCKET: &str = "create another bucket with `leasehold init`";

/// Refuses a bucket in which the server itself removes or replaces records.
pub(crate) fn check_settings(bucket: &str, config: &StreamConfig) -> Result<()> {
    let refuse =
        |problem: &str, remedy: &str| Err(Error::invalid_config(format!("the bucket {bucket:?} {problem}; {remedy}")));
    if config.mirror.is_some() {
        return refuse("is a mirror, which lags behind its origin", "use the original bucket");
    }
    if !config.sources.is_empty() {
        return refuse("has sources, which can overwrite a held lock", NEW_BUCKET);
    }
    if config.max_age > 0 {
        let remedy = format!("remove it with `nats stream edit KV_{bucket} --max-age=0s`, or {NEW_BUCKET}");
        return refuse("has a TTL (max_age), which deletes held locks", &remedy);
    }
    if config.retention != "limits" {
        return refuse("has a retention policy other than limits, which deletes held locks", NEW_BUCKET);
    }
    if config.discard != "new" && (config.max_bytes > 0 || config.max_msgs > 0) {
        let remedy = format!("run `nats stream edit KV_{bucket} --discard=new`");
        return refuse("discards old records when it is full, which deletes held locks", &remedy);
    }
    if config.subject_transform.is_some() {
        return refuse("has a subject transform, which stores locks under other keys", NEW_BUCKET);
    }
    Ok(())
}

/// Returns true if a write is in a file before it is acknowledged.
pub(crate) fn is_persistent(config: &StreamConfig) -> bool {
    config.storage == "file" && config.persist_mode != "async"
}

pub(crate) fn facts(config: &StreamConfig, durable: Option<bool>) -> Vec<Fact> {
    let storage = if config.storage == "file" {
        Fact::confirmed("storage", "the bucket has file storage")
    } else {
        Fact::refuted("storage", "the bucket has memory storage, so a restart loses its locks", NEW_BUCKET)
    };
    let persistence = if config.persist_mode == "async" {
        Fact::refuted("persistence", "the bucket has persist_mode async, so a crash loses recent writes", NEW_BUCKET)
    } else {
        Fact::confirmed("persistence", "a write is stored before it is acknowledged")
    };
    let sync = Fact::unknown(
        "durability",
        "a client cannot see whether the servers sync each write, and by default they do not",
        "set `sync_interval: always` on every server, and add durable=true to the URL",
    );
    vec![storage.protects(SURVIVES), persistence.protects(SURVIVES), sync.protects(NEED_SYNC).declared_durable(durable)]
}
