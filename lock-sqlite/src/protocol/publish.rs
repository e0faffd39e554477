//! Replaces the value of a holder.

use lock_core::{Claim, Result};
use rusqlite::params;

use crate::client::{Client, OpKind};
use crate::layout::keys::Key;
use crate::layout::record::bytes_of;
use crate::layout::statements::Sql;

pub(crate) async fn publish(client: &Client, claim: &Claim, value: &[u8]) -> Result<bool> {
    let key = Key::of(claim);
    let holder = bytes_of(claim.holder());
    let value = value.to_vec();
    let publish = client.run(OpKind::Write, move |tx| {
        let values = params![holder, value, tx.now()];
        Ok(tx.execute(Sql::Publish, &key, values)? || tx.execute(Sql::PublishSharer, &key, values)?)
    });
    publish.await
}
