//! The data of an entry's node.

use std::time::Duration;

use lock_core::kit::saturating_millis;
use lock_core::{Claim, Error, Holder, HolderInfo, Share, kit};
use serde::{Deserialize, Serialize};
use zookeeper_client::Stat;

use super::entry_name::{EntryName, Form};

/// What Curator's `Revoker` writes into a node to ask its holder for the lock.
const CURATOR_REVOKE: &[u8] = b"__REVOKE__";

/// The default `jute.maxbuffer`. Clients cannot read that setting.
const MAX_REQUEST_BYTES: usize = (1 << 20) - 1;
/// Room for a request's headers, node names and ACL.
const REQUEST_OVERHEAD_BYTES: usize = 2048;

/// The record in a holder's node. Curator writes its host's address instead. Mutual exclusion never depends on it.
pub(crate) type HolderRecord = kit::HolderRecord<Extra>;

/// The fields that this store adds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Extra {
    /// The session's TTL in milliseconds. In a vacancy, how long the name stays blocked after this was written.
    ttl: u64,
    /// The token, if it was kept from a node that this one replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    token: Option<i64>,
    /// The published value, unless that is the node's whole data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) value: Option<Vec<u8>>,
}

impl Extra {
    fn of(ttl: Duration) -> Extra {
        Extra { ttl: saturating_millis(ttl), ..Extra::default() }
    }

    fn ttl(&self) -> Duration {
        Duration::from_millis(self.ttl)
    }
}

/// Returns a claim's record. `since` is the time of the grant, if known, and `token` that of a replaced node.
pub(crate) fn claim_record(claim: &Claim, ttl: Duration, since: Option<u64>, token: Option<i64>) -> HolderRecord {
    let value = claim.value().map(|value| value.to_vec());
    HolderRecord::of(claim, since, Extra { value, token, ..Extra::of(ttl) })
}

/// Returns the form and the data of the node with which a claim enters a queue.
pub(crate) fn entry_data(claim: &Claim, ttl: Duration, since: Option<u64>) -> (Form, Vec<u8>) {
    match claim.value() {
        // Curator's `LeaderSelector` expects the bare value.
        Some(value) if claim.share() == Share::Lock => (Form::Value(ttl), value.to_vec()),
        _ => (Form::Record, claim_record(claim, ttl, since, None).encode()),
    }
}

/// Refuses data that is too large for a node in the directory `dir`. A server would close the connection, which looks
/// like an outage and interrupts the session's other calls.
pub(crate) fn check_size(dir: &str, data: &[u8]) -> Result<(), Error> {
    // A request that replaces a node has two paths.
    let limit = MAX_REQUEST_BYTES.saturating_sub(REQUEST_OVERHEAD_BYTES + 2 * dir.len());
    if data.len() <= limit {
        return Ok(());
    }
    Err(Error::invalid_config(format!(
        "a value that takes {} bytes in ZooKeeper exceeds the limit of {limit} bytes, just under 1 MiB; use a smaller \
         one, such as an address",
        data.len()
    )))
}

/// Encodes the record of a node that keeps a name blocked for `time`. No claim has the holder `nobody`.
pub(crate) fn encode_vacancy(nobody: Holder, before: Option<&HolderRecord>, time: Duration) -> Vec<u8> {
    HolderRecord::blocker(nobody, before, Extra::of(time)).encode()
}

/// An entry of a queue, with the content of its node.
pub(crate) struct ListedEntry {
    pub(crate) path: String,
    pub(crate) entry_name: EntryName,
    pub(crate) data: Vec<u8>,
    pub(crate) stat: Stat,
    /// `None` if the data is a bare value, or another program wrote it.
    pub(crate) record: Option<HolderRecord>,
}

impl ListedEntry {
    pub(crate) fn new(path: String, entry_name: &EntryName, data: Vec<u8>, stat: Stat) -> ListedEntry {
        let record = if matches!(entry_name.form, Form::Value(_)) { None } else { HolderRecord::decode(&data) };
        ListedEntry { path, entry_name: entry_name.clone(), data, stat, record }
    }

    /// The holder, if this store created the entry, even if Curator has overwritten its record.
    pub(crate) fn holder(&self) -> Option<Holder> {
        match &self.record {
            Some(record) => Some(record.holder),
            None if self.is_own_value() || self.data == CURATOR_REVOKE => self.entry_name.holder(),
            // So that an operator can break a vacancy of an unknown kind, which is in both spaces.
            None if self.entry_name.form == Form::Vacancy => self.entry_name.holder(),
            None => None,
        }
    }

    /// The holder's published value. For another program, such as Curator's `LeaderSelector`, it is the node's data.
    pub(crate) fn value(&self) -> Option<Vec<u8>> {
        match &self.record {
            Some(record) => record.extra.value.clone(),
            None => Some(self.data.clone()).filter(|data| !data.is_empty() || self.is_own_value()),
        }
    }

    fn is_own_value(&self) -> bool {
        matches!(self.entry_name.form, Form::Value(_))
    }

    /// Returns `true` if the node is only named like an entry. Every entry is ephemeral, except for vacancies.
    pub(crate) fn is_data(&self) -> bool {
        let is_vacancy = self.entry_name.form == Form::Vacancy && self.entry_name.holder().is_some();
        self.stat.ephemeral_owner == 0 && !is_vacancy
    }

    /// Refuses a node that [is data](ListedEntry::is_data): it must be neither waited for nor deleted.
    pub(crate) fn refuse_data(&self) -> Result<(), Error> {
        if !self.is_data() {
            return Ok(());
        }
        Err(Error::invalid_config(format!(
            "the persistent ZooKeeper node {} is not a lock, but is named like one; use another name or prefix",
            self.path
        )))
    }

    /// A description of a holder that is another program.
    pub(crate) fn foreign_info(&self) -> Option<HolderInfo> {
        let node = &self.entry_name.node;
        let text = if self.data == CURATOR_REVOKE {
            format!("asked to give it back (__REVOKE__), node {node}")
        } else if self.is_own_value() {
            return None;
        } else if self.is_data() {
            format!("not a lock: persistent node {node}")
        } else {
            format!("another program, node {node}")
        };
        Some(HolderInfo::new("", 0, &text))
    }

    /// The TTL of its holder's session, if this store knows it.
    pub(crate) fn session_ttl(&self) -> Option<Duration> {
        match self.entry_name.form {
            Form::Value(ttl) => Some(ttl),
            _ => self.record.as_ref().map(|record| record.extra.ttl()),
        }
    }

    /// Returns `true` if this entry has no holder, and only keeps the name blocked.
    pub(crate) fn is_vacant(&self) -> bool {
        self.record.as_ref().is_some_and(|record| record.revoked)
    }

    /// How much longer the name stays blocked at `now`, in milliseconds by the servers' clock. The result never exceeds
    /// the original duration, even if that clock was set back. A vacancy with an unknown record never ends.
    pub(crate) fn vacant_for(&self, now: i64) -> Duration {
        let Some(time) = self.record.as_ref().map(|record| record.extra.ttl()) else { return Duration::MAX };
        let passed = u64::try_from(now - self.stat.mtime).unwrap_or_default();
        time.saturating_sub(Duration::from_millis(passed))
    }

    /// The token number: the ID of the transaction that created the node, unless a conversion has kept an older one.
    pub(crate) fn token(&self) -> i64 {
        self.record.as_ref().and_then(|record| record.extra.token).unwrap_or(self.stat.czxid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_format_is_stable_across_versions() {
        let holder = "000000000000000000000000000000ab";
        for (revoked, json) in [
            (false, format!(r#"{{"holder":"{holder}","host":"h","pid":7,"since":9,"ttl":4000}}"#)),
            (true, format!(r#"{{"holder":"{holder}","host":"h","pid":7,"ttl":4000,"revoked":true}}"#)),
        ] {
            let record = HolderRecord::decode(json.as_bytes()).unwrap();
            assert_eq!((record.extra.ttl(), record.revoked), (Duration::from_secs(4), revoked));
            assert_eq!(String::from_utf8(record.encode()).unwrap(), json);
        }
        assert!(HolderRecord::decode(b"10.0.0.1").is_none());
    }
}
