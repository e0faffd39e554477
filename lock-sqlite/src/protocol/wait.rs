//! Waits until a new request would be granted. A claim without an entry also wakes to leave a mark or to retry sooner.

use std::sync::atomic::Ordering;

use lock_core::{Claim, Contention, Result};

use super::acquire::admission::{Admission, evaluate};
use super::{acquire, leases};
use crate::client::{Client, Unmet};
use crate::layout::keys::Key;

pub(crate) async fn wait(client: &Client, claim: &Claim, held: &Contention) -> Result<()> {
    let state = claim.store_state_if_any::<acquire::IsBlocked>();
    let claim = claim.clone();
    let retry_at = held.version;
    let waited = client.watch(Key::of(&claim), move |tx, key| {
        let row = leases::find(tx, key)?;
        let Admission::Blocked(blocked) = evaluate(tx, key, row.as_ref(), &claim)? else { return Ok(None) };
        let (token, mark) = row.map_or((0, None), |row| (row.token, row.mark));
        let ends_sooner = tx.after(blocked.ends_in).unsigned_abs() < retry_at;
        // A queued claim retries within a second anyway.
        if !blocked.queues && (ends_sooner || mark.is_none() && acquire::wants_mark(&claim, mark, &blocked)) {
            return Ok(None);
        }
        Ok(Some(Unmet { turns: blocked.turns, progress: token, valid_for: blocked.ends_in }))
    });
    let waited = waited.await;
    if let Some(is_blocked) = state {
        is_blocked.0.store(false, Ordering::Relaxed);
    }
    // If the file is gone, the next request reports it without a delay.
    waited.or_else(|error| if client.shared.gone().is_some() { Ok(()) } else { Err(error) })
}
