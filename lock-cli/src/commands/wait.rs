//! `leasehold wait`: waits until a lock is free.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::changes::Changes;
use super::{holders, outage};
use crate::cli::{StoreArgs, Wait};
use crate::failure::{Failure, status};
use crate::{output, store};

/// Waits until the lock is free. This provides no exclusion: another process may acquire it right away.
pub(crate) async fn run(args: Wait, store_args: &StoreArgs) -> Result<(), Failure> {
    let name = store::name(&args.name)?;
    let mut wait = args.wait;
    let locks = super::locks_within(store_args, &mut wait).await?;
    let until = wait.and_then(|limit| Instant::now().checked_add(limit));
    let mut changes = Changes::of(&locks, &name).await;
    let mut had_access = false;
    loop {
        let is_over = until.is_some_and(|until| Instant::now() >= until);
        let mut left = Some(until.map_or(Duration::MAX, |until| until.saturating_duration_since(Instant::now())));
        let inspect = async || holders::inspect(&locks, &name).await;
        let held = if had_access {
            outage::retry_with_access(&mut left, inspect).await?
        } else {
            outage::retry(&mut left, inspect).await?
        };
        had_access = true;
        if held.is_empty() {
            return Ok(());
        }
        if is_over {
            let limit = output::format_duration(args.wait.unwrap_or_default());
            let text = format!("\"{name}\" {}; the wait timed out after {limit}", output::held_by(&held));
            return Err(Failure::new(status::NOT_FREE, text));
        }
        tracing::debug!(%name, "waiting for the holder");
        match until {
            Some(until) => _ = timeout_at(until, changes.next()).await,
            None => changes.next().await,
        }
    }
}
