//! Waiting until a lock has other holders or published values.

use std::time::Duration;

use lock_core::{HeldBy, LockName, Result, Space};

use super::inspect::inspect;
use crate::client::watch::current_version;
use crate::protocol::Context;

/// The pause between polls without notifications. No handover waits for an observer, and every process may have one.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn changed(cx: &Context, name: &LockName, seen: &[HeldBy]) -> Result<()> {
    if !cx.is_notified() {
        // The pause comes first, because the caller has just read `seen`.
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if differs(&inspect(cx, Space::Locks, name).await?, seen) {
                return Ok(());
            }
        }
    }
    // Releases are announced on the channel of the lock, and new values on that of its shares.
    let [releases, values] = [cx.keys.lock(name), cx.keys.shares(Space::Locks, name)];
    let node = cx.client()?.node(cx.keys.lock_slot(name)).await?;
    let releases = node.subscribe(&releases).await?;
    let values = node.subscribe(&values).await?;
    // Read before inspecting, so that no later change is missed.
    let version = current_version();
    if !differs(&inspect(cx, Space::Locks, name).await?, seen) {
        tokio::select! {
            () = releases.changed_since(version) => {}
            () = values.changed_since(version) => {}
        }
    }
    Ok(())
}

/// True if the holders or their values differ from `seen`. Only as many holders are compared as were seen, and at least
/// one. Vacant entries do not count.
fn differs(now: &[HeldBy], seen: &[HeldBy]) -> bool {
    let identity = |by: &HeldBy| (by.holder, by.token.as_ref().map(|token| token.number()), by.value.clone());
    let holders = |all: &[HeldBy]| {
        let held = all.iter().filter(|by| !by.vacant).take(seen.len().max(1));
        held.map(identity).collect::<Vec<_>>()
    };
    holders(now) != holders(seen)
}

#[cfg(test)]
mod tests {
    use lock_core::Holder;

    use super::*;

    #[test]
    fn observer_wakes_only_for_changed_holders_or_values() {
        let by = |holder: u128, value: &str| {
            let mut by = HeldBy::holder(Holder::from_u128(holder));
            by.value = Some(value.into());
            by
        };
        let [mut vacant, one, changed] = [by(9, "x"), by(1, "x"), by(1, "y")].map(|by| [by]);
        vacant[0].vacant = true;
        let two = [one[0].clone(), by(2, "x")];
        assert!(differs(&one, &[]) && differs(&[], &one) && differs(&changed, &one));
        assert!(!differs(&vacant, &[]) && differs(&vacant, &one));
        assert!(!differs(&two, &one), "only the first holder should be compared");
        assert!(differs(&one, &two));
    }
}
