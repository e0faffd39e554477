//! Starts a new realm.

use std::sync::Arc;

use lock_core::kit::locked;
use lock_core::{Realm, Result};

use super::list::for_each_name;
use crate::backend::Backend;
use crate::client::Policy;
use crate::protocol::draft::Draft;
use crate::protocol::realm;
use crate::protocol::records::Records;

pub(crate) async fn new_realm<B: Backend>(records: &Arc<Records<B>>) -> Result<Realm> {
    realm::replace(&records.client, records.config.kind).await?;
    let realm = realm::load(&records.client, records.config.kind, &Policy::SETUP).await?.realm;
    locked(&records.realm).clone_from(&realm);
    // Other handles reload the realm when they meet a different one in a record.
    let rewrite = |draft: &mut Draft<'_>| {
        draft.must_write |= !draft.record.writes.is_empty();
        Ok(())
    };
    for_each_name(records, rewrite).await?;
    Ok(realm)
}
