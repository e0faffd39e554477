//! `leasehold prune`: deletes the records of unused locks, and on request the records of idle jobs.

use crate::cli::{Prune, StoreArgs};
use crate::failure::Failure;
use crate::{output, store};

const SQL_SCHEMES: [&str; 5] = ["sqlite", "postgres", "postgresql", "mysql", "mariadb"];

/// Prunes the store, and prints how much was deleted.
pub(crate) async fn run(args: Prune, store_args: &StoreArgs) -> Result<(), Failure> {
    let store_args = store_args.or_at(args.url.as_ref());
    let url = store::chosen(&store_args)?.store_url()?;
    let rows = leasehold::registry().prune(&url, args.idle).await?;
    if let Some(rows) = rows {
        let is_sql = SQL_SCHEMES.contains(&url.clone().with_standard_scheme().scheme());
        let noun = if is_sql { "rows" } else { "records" };
        output::print(&format!("{rows} {noun} removed"))?;
    }
    // Some stores have nothing to prune, so only this step finds out that they are down.
    let locks = super::locks(&store_args).await?;
    // A deleted record lets its run start again, so there is no default.
    let jobs = match args.jobs_idle {
        Some(idle) => locks.prune_runs(idle).await?,
        None => 0,
    };
    match (rows, jobs) {
        (None, 0) => output::print_notice(&format!("{url} has nothing to prune")),
        (_, 0) => {}
        _ => output::print(&format!("{jobs} job records removed"))?,
    }
    Ok(())
}
