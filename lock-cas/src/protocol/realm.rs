//! The realm, which has a record of its own.

use lock_core::{Error, ErrorKind, Realm, Result};

use crate::backend::{Backend, Stamp, Update};
use crate::client::Client;
use crate::layout::keys;
use crate::layout::record::{RealmRecord, decode, encode, foreign};

/// Returns a record with a new realm. No other body equals it.
pub(crate) fn fresh_record(kind: &str) -> Update {
    Update::new(encode(&RealmRecord { realm: Realm::fresh(kind) }))
}

/// Reads the realm, and creates it if there is none.
pub(crate) async fn load<B: Backend>(client: &Client<B>, kind: &str) -> Result<(Realm, Stamp)> {
    for _ in 0..3 {
        let read = client.read(keys::REALM).await?;
        let Some(stored) = read.stored else {
            client.write(keys::REALM, None, fresh_record(kind)).await?;
            continue;
        };
        let RealmRecord { realm } = decode(keys::REALM, &stored.body.ok_or_else(|| foreign(keys::REALM))?)?;
        return Ok((stored.id.map_or(realm.clone(), |id| Realm::new(format!("{realm}-{id}"))), read.stamp));
    }
    let text = "the server does not return a record that was just written; use an endpoint without a cache or replica";
    Err(Error::refused(ErrorKind::Unavailable, text))
}

/// Replaces the realm. A conflict means that another call has just done so.
pub(crate) async fn replace<B: Backend>(client: &Client<B>, kind: &str) -> Result<()> {
    let before = client.read(keys::REALM).await?.stored.map(|stored| stored.version);
    client.write(keys::REALM, before, fresh_record(kind)).await.map(drop)
}
