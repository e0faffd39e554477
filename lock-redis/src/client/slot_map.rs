//! [`SlotMap`]: the owners of a cluster's slots.

use std::sync::Arc;

use lock_core::Result;
use redis::Value;

use super::advice;
use super::node::Node;
use crate::error;
use crate::layout::keys::SLOT_COUNT;
use crate::layout::reply::parsed;

/// The owners of the slots, as one cluster node knows them.
#[derive(Debug)]
pub(crate) struct SlotMap {
    /// First slot, last slot, and the host and port of the master.
    pub(crate) ranges: Vec<(u16, u16, String, u16)>,
    /// The node's `cluster_current_epoch`, the newest configuration that it has seen; 0 if this user may not read it.
    epoch: u64,
}

impl SlotMap {
    /// True if every slot has an owner.
    pub(crate) fn is_complete(&self) -> bool {
        self.slot_count() == SLOT_COUNT
    }

    /// Number of slots that have an owner.
    fn slot_count(&self) -> u16 {
        self.ranges.iter().map(|(first, last, ..)| last.saturating_sub(*first) + 1).fold(0, u16::saturating_add)
    }

    /// True if this map is preferable. A node that was removed from the cluster knows fewer slots, or has an older
    /// epoch.
    pub(crate) fn is_newer_than(&self, other: &SlotMap) -> bool {
        (self.slot_count(), self.epoch) > (other.slot_count(), other.epoch)
    }

    pub(crate) async fn query(node: &Arc<Node>) -> Result<SlotMap> {
        const ACTION: &str = "reading the slot map";
        let mut queries = redis::pipe();
        queries.cmd("CLUSTER").arg("SLOTS").cmd("CLUSTER").arg("INFO");
        let mut answers = node.commands(ACTION, &queries).await?.into_iter();
        let slots = answers.next().unwrap_or(Value::Nil).extract_error();
        let slots = slots.map_err(|failure| {
            if error::is_cluster_disabled(&failure) {
                advice::not_a_cluster_node(node.config(), node.endpoint())
            } else {
                error::classify(&node.name, ACTION, failure)
            }
        })?;
        let ranges = parse_ranges(slots).ok_or_else(|| error::unexpected_reply(&node.name, ACTION))?;
        Ok(SlotMap { ranges, epoch: answers.next().and_then(parse_epoch).unwrap_or(0) })
    }
}

/// The epoch in a reply to `CLUSTER INFO`.
fn parse_epoch(reply: Value) -> Option<u64> {
    let info: String = redis::from_redis_value(reply).ok()?;
    info.lines().find_map(|line| line.strip_prefix("cluster_current_epoch:"))?.trim().parse().ok()
}

/// The ranges in a reply to `CLUSTER SLOTS`.
fn parse_ranges(reply: Value) -> Option<Vec<(u16, u16, String, u16)>> {
    let Value::Array(rows) = reply else { return None };
    let number = |value: &Value| redis::from_redis_value_ref(value).ok();
    let range = |row: &Value| {
        let [first, last, master, ..] = row.as_sequence()? else { return None };
        let [host, port, ..] = master.as_sequence()? else { return None };
        Some((number(first)?, number(last)?, parsed(host).unwrap_or_default(), number(port)?))
    };
    rows.iter().map(range).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(ends: &[(u16, u16)], epoch: u64) -> SlotMap {
        SlotMap { ranges: ends.iter().map(|(first, last)| (*first, *last, "h".to_owned(), 1)).collect(), epoch }
    }

    #[test]
    fn map_with_more_slots_or_newer_epoch_is_preferred() {
        let whole = map(&[(0, 5_000), (5_001, SLOT_COUNT - 1)], 7);
        assert_eq!(whole.slot_count(), SLOT_COUNT);
        for worse in [map(&[], 9), map(&[(0, SLOT_COUNT - 2)], 9), map(&[(0, SLOT_COUNT - 1)], 6)] {
            assert!(whole.is_newer_than(&worse) && !worse.is_newer_than(&whole), "{worse:?}");
        }
    }
}
