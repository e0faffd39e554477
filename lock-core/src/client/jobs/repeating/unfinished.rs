//! Finds a run that began before this process did, and may need another attempt.

use std::future::pending;

use crate::client::jobs::records::identity::RunId;
use crate::client::jobs::records::log::RunLog;
use crate::client::jobs::records::record::RunOutcome;

/// Completes once the period has a run that has not succeeded, and has used fewer than `attempts`.
///
/// One read is not enough: the store may be down, or the process that this one replaces may still be starting the run.
pub(super) async fn wait_for_unfinished_run(log: RunLog, id: RunId, attempts: u32) {
    let began = log.engine.clock.now();
    loop {
        match log.read().await {
            Ok(mut runs) => {
                runs.retain(|run| run.outcome != RunOutcome::Missed && id.matches(run));
                if runs.iter().any(|run| run.is_final(attempts)) {
                    return pending().await;
                }
                if !runs.is_empty() {
                    return;
                }
            }
            // The start at the next planned time reports an error that lasts.
            Err(error) => tracing::debug!(name = %log.name, %error, "could not look for an unfinished run"),
        }
        log.sleep_before_poll(began).await;
    }
}
