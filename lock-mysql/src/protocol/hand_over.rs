//! Passing a lock to the next waiter of this process, in one statement.

use lock_core::{Claim, Lease, Result};

use crate::client::batch::Outcome;
use crate::layout::record::grant_values;
use crate::layout::statement::Value;
use crate::protocol::Context;
use crate::protocol::acquire::granted;

pub(super) async fn pass(cx: &Context, from: &Claim, to: &Claim) -> Result<Option<Lease>> {
    let mut values = grant_values(to, cx.decoder.realm.current().to_string().into());
    values.extend([from.holder().into(), Value::token_of(from)]);
    match cx.client.try_run(cx.statements.hand_over.with(&values)).await? {
        Outcome::Done(reply) => granted(cx, &reply, to).await,
        // The lease fences a transaction.
        Outcome::RowLocked(_) => Ok(None),
    }
}
