//! How a record is stored in a Lease. An annotation holds the record, and `spec` mirrors it for other clients.
//!
//! client-go keeps annotations when it takes a Lease over. So a second annotation repeats the `holderIdentity` that was
//! written with the record, and the record's leases are void once the two differ.

mod lease;

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use lock_cas::{MAX_TOKENS_PER_WRITE, Occupancy, Rival, Stored, Update};
use lock_core::{Error, ErrorExt as _, Result};

pub(crate) use self::lease::Lease;
use self::lease::{LeaseSpec, Time};

pub(crate) const LABEL: &str = "leasehold";
const RECORD: &str = "leasehold/record";
const HOLDER: &str = "leasehold/holder";

pub(crate) fn decode<V>(lease: Lease, version: impl FnOnce(Lease) -> V) -> Stored<V> {
    let annotation = |key: &str| lease.metadata.annotations.as_ref()?.get(key).cloned();
    let spec = lease.spec.as_ref();
    let holder = spec.and_then(|spec| spec.holder_identity.as_deref()).unwrap_or_default();
    let is_superseded = holder != annotation(HOLDER).unwrap_or_default();
    let has_rival = is_superseded && !holder.is_empty();
    let rival = if has_rival { spec.map(|spec| rival(&lease, spec, holder)) } else { None };
    let body = annotation(RECORD);
    let id = lease.metadata.uid.clone();
    let mut stored = Stored::new(version(lease), body);
    stored.id = id;
    stored.is_superseded = is_superseded;
    stored.rival = rival;
    stored
}

fn rival(lease: &Lease, spec: &LeaseSpec, holder: &str) -> Rival {
    let mut beat = DefaultHasher::new();
    (holder, spec.renew_time.as_ref().map(|time| time.0), spec.lease_transitions).hash(&mut beat);
    // A holder that states no duration keeps the Lease until it releases it.
    let ttl = Duration::from_secs(spec.lease_duration_seconds.unwrap_or(i32::MAX).unsigned_abs().into());
    // The server dates each client's last change, in whole seconds. `renewTime` is on the rival's clock.
    let changes = lease.metadata.managed_fields.iter().flatten();
    let changed = changes.filter_map(|change| SystemTime::try_from(change.time.as_ref()?.0).ok()).max();
    let ends = changed.and_then(|changed| changed.checked_add(Duration::from_secs(1) + ttl));
    Rival { name: holder.to_owned(), beat: beat.finish(), ttl, ends }
}

/// Returns true if another client has changed `spec` since leasehold last did.
///
/// A released Lease looks the same whoever released it, but the server notes who last changed each field. leasehold is
/// recognised by its annotation, because an application's client or a proxy can change the name under which it writes.
pub(crate) fn is_last_written_by_other(lease: &Lease) -> bool {
    let mut changes = lease.metadata.managed_fields.iter().flatten();
    changes.any(|change| change.has_spec_field() && !change.has_annotation(RECORD))
}

/// Returns the Lease to write. It keeps the metadata of other clients.
pub(crate) fn encode(name: &str, before: Option<&Lease>, update: &Update) -> Lease {
    let mut lease = before.cloned().unwrap_or_default();
    let spec = lease.spec.get_or_insert_default();
    let holder = match &update.occupancy {
        Occupancy::Rival => String::new(),
        Occupancy::Free => {
            free(spec, Timestamp::now());
            String::new()
        }
        Occupancy::Held { holder, remaining } => {
            let identity = format!("leasehold-{holder}");
            hold(spec, &identity, *remaining, Timestamp::now());
            identity
        }
    };
    lease.api_version = "coordination.k8s.io/v1".to_owned();
    lease.kind = "Lease".to_owned();
    let metadata = &mut lease.metadata;
    metadata.name = Some(name.to_owned());
    metadata.labels.get_or_insert_default().insert(LABEL.to_owned(), "true".to_owned());
    let annotations = [(RECORD.to_owned(), update.body.clone()), (HOLDER.to_owned(), holder)];
    metadata.annotations.get_or_insert_default().extend(annotations);
    lease
}

/// Writes the fields as client-go does on release. Some clients fail on a missing field, and some ignore an empty
/// identity and wait for the duration.
fn free(spec: &mut LeaseSpec, now: Timestamp) {
    spec.holder_identity = Some(String::new());
    spec.lease_duration_seconds = Some(1);
    spec.acquire_time = Some(Time(now));
    spec.renew_time = Some(Time(now));
    spec.lease_transitions.get_or_insert(0);
}

fn hold(spec: &mut LeaseSpec, identity: &str, remaining: Duration, now: Timestamp) {
    let is_new = spec.holder_identity.as_deref() != Some(identity);
    // client-go restarts its timer only when `spec` changes, and it compares times in whole seconds. The counter
    // makes every renewal visible, whatever this machine's clock does.
    if is_new || spec.renew_time.as_ref().is_some_and(|before| now.as_second() <= before.0.as_second()) {
        spec.lease_transitions = Some(spec.lease_transitions.and_then(|count| count.checked_add(1)).unwrap_or(0));
    }
    if is_new {
        spec.holder_identity = Some(identity.to_owned());
        spec.acquire_time = Some(Time(now));
    }
    spec.renew_time = Some(Time(now));
    spec.lease_duration_seconds = Some(i32::try_from(remaining.as_secs().saturating_add(1)).unwrap_or(i32::MAX));
}

/// Every write raises the cluster's version, so a recreated Lease starts above all tokens of the deleted one.
pub(crate) fn token_floor(lease: &Lease) -> Result<u64> {
    let text = lease.metadata.resource_version.as_deref().unwrap_or_default();
    let version: u64 = text.parse().map_err(|_| {
        Error::unexpected_reply(format!("the resourceVersion {text:?} is not a 64-bit number; use another store"))
    })?;
    // No counter gets this far. Such a version is a time in nanoseconds, which already rises fast enough.
    Ok(if version >> 54 == 0 { version * MAX_TOKENS_PER_WRITE } else { version })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_and_released_leases_are_free_for_every_client() {
        let mut held = Lease::default();
        let spec = held.spec.insert(LeaseSpec::default());
        hold(spec, "a", Duration::from_secs(60), Timestamp::now());
        spec.lease_transitions = Some(7);
        for (before, transitions) in [(None, 0), (Some(&held), 7)] {
            let lease = encode("job", before, &Update::new("record".to_owned()));
            let spec = lease.spec.clone().unwrap();
            assert_eq!(spec.holder_identity.as_deref(), Some(""));
            assert_eq!(spec.lease_duration_seconds, Some(1));
            assert_eq!(spec.lease_transitions, Some(transitions));
            assert!(spec.acquire_time.is_some() && spec.renew_time.is_some(), "{spec:?}");
            let stored = decode(lease, drop);
            assert!(!stored.is_superseded && stored.rival.is_none());
        }
    }

    #[test]
    fn every_renewal_is_visible_in_whole_seconds() {
        let mut spec = LeaseSpec::default();
        let mut seen = std::collections::HashSet::new();
        for millis in [5_000, 5_400, 9_000, 5_000, 9_000] {
            hold(&mut spec, "a", Duration::from_secs(10), Timestamp::from_millisecond(millis).unwrap());
            assert!(seen.insert((spec.renew_time.clone().unwrap().0.as_second(), spec.lease_transitions)));
        }
    }
}
