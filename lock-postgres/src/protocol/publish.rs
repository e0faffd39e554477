//! Notifying the observers of published values.

use lock_core::kit::has_news;
use lock_core::{Claim, HeldBy, LockName, Result};

use crate::client::connection::ConnectionKind;
use crate::client::subscribers::Topic;
use crate::layout::statement::Value;
use crate::protocol::Context;

/// Notifies observers of a new holder that publishes a value. If that fails, they see it on their next read.
pub(super) async fn announce(cx: &Context, claim: &Claim) {
    if let Err(failed) =
        cx.client.run(&cx.statements.announce, &[Value::text(claim.name()), claim.holder().into()]).await
    {
        let error = failed.error;
        tracing::debug!(target: "leasehold", store = "postgres", %error, "could not notify observers of a new holder");
    }
}

/// Waits for a notification, unless the `holders` already differ from those that were `seen`.
pub(super) async fn changed(
    cx: &Context,
    name: &LockName,
    seen: &[HeldBy],
    holders: impl Future<Output = Result<Vec<HeldBy>>>,
) -> Result<()> {
    let mut subscription = cx.wakeups.subscribe(Topic::Releases(name.to_string()));
    if cx.client.kind() == ConnectionKind::Direct {
        cx.wakeups.ensure_listening().await?;
    }
    // Read only now, so that no notification is missed.
    if !has_news(&holders.await?, seen) {
        subscription.recv().await;
    }
    Ok(())
}
