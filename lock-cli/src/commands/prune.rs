//! `leasehold prune`: deletes the rows of unused locks and the records of abandoned jobs.

use std::time::Duration;

use crate::cli::{Prune, StoreArgs};
use crate::failure::Failure;
use crate::{output, store};

/// Longer than for locks, because a deleted record lets its period run again.
const DEFAULT_RUNS_IDLE: Duration = Duration::from_secs(90 * 86_400);

/// Prunes the store, and prints how much was deleted.
pub(crate) async fn run(args: Prune, store_args: &StoreArgs) -> Result<(), Failure> {
    let store_args = store_args.or_at(args.url.as_ref());
    let url = store::chosen(&store_args)?.store_url()?;
    let rows = leasehold::registry().prune(&url, args.idle).await?;
    if let Some(rows) = rows {
        output::print(&format!("{rows} rows removed"))?;
    }
    // Most stores have no rows to prune, so only this step finds out that they are down.
    let locks = super::locks(&store_args).await?;
    let jobs = locks.prune_runs(args.jobs_idle.or(args.idle).unwrap_or(DEFAULT_RUNS_IDLE)).await?;
    match (rows, jobs) {
        (None, 0) => output::print_notice(&format!("{url} has nothing to prune")),
        (_, 0) => {}
        _ => {
            output::print(&format!("{jobs} job records removed"))?;
            output::print_advice("their --once-for IDs can run again; to keep jobs for longer, pass --jobs-idle");
        }
    }
    Ok(())
}
