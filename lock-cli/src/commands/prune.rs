//! `leasehold prune`: removes what a store keeps of names that nobody locks any more.

use crate::cli::{Prune, StoreArgs};
use crate::failure::Failure;
use crate::{output, store};

/// Removes what the store of the command line, or at the URL of its own, keeps of old names, and says how
/// much that was.
pub(crate) async fn run(args: Prune, store_args: &StoreArgs) -> Result<(), Failure> {
    let url = store::chosen(&store_args.or_at(args.url.as_ref()))?.store_url()?;
    match leasehold::registry().prune(&url, args.idle).await? {
        Some(removed) => output::print(&format!("{removed} rows removed")),
        None => {
            output::print_notice(&format!("{url} has nothing to prune"));
            Ok(())
        }
    }
}
