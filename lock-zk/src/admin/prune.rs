//! Deleting the ended holds that their processes have left behind.

use lock_core::Result;

use super::list::names_after;
use crate::client::bulk::MAX_BATCH_NODES;
use crate::protocol::{Context, vacancy};

/// Deletes every minimum hold that has ended, and returns their number.
///
/// The servers then delete the empty containers. A client cannot tell those from the persistent nodes that kazoo needs.
pub(crate) async fn prune(cx: &Context) -> Result<u64> {
    let mut deleted = 0;
    for names in names_after(cx, None).await?.chunks(MAX_BATCH_NODES) {
        let lock_paths: Vec<_> = names.iter().map(|name| cx.layout.lock_path(name)).collect();
        deleted += vacancy::sweep(cx, &lock_paths).await?.deleted;
    }
    Ok(deleted)
}
