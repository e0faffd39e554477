//! The realm, which is stored in a dedicated record.
//!
//! A handle reloads it when a name's record is missing or names another realm. Losing all records therefore starts a new realm.

use lock_core::{Error, ErrorKind, Realm, Result};

use crate::backend::{Backend, Stamp, Stored, Update};
use crate::client::{Client, Policy, in_doubt};
use crate::layout::keys;
use crate::layout::record::{RealmRecord, decode, encode};

/// A write is followed by a read, which shows whose realm has won.
const MAX_ATTEMPTS: usize = 3;

/// The result of reading the realm's record.
pub(crate) struct Found<R> {
    pub(crate) realm: R,
    pub(crate) stamp: Stamp,
}

/// Returns a record with a new realm. No other body equals it.
pub(crate) fn fresh_record(kind: &str) -> Update {
    Update::new(encode(&RealmRecord { realm: Realm::fresh(kind) }))
}

/// A placeholder for the realm of a store that has not been used. No token belongs to it.
pub(crate) fn unused(kind: &str) -> Realm {
    Realm::new(format!("{kind}:unused"))
}

/// A record without a body has no realm. A deployment creates one if its clients may not create records.
fn realm_of<V>(stored: Option<&Stored<V>>) -> Result<Option<Realm>> {
    let Some(Stored { body: Some(body), id, .. }) = stored else { return Ok(None) };
    let RealmRecord { realm } = decode(keys::REALM, body)?;
    match id {
        Some(id) => Ok(Some(Realm::new(format!("{realm}-{id}")))),
        None => Ok(Some(realm)),
    }
}

/// Reads the realm, if there is one.
pub(crate) async fn find<B: Backend>(client: &Client<B>, policy: &Policy) -> Result<Found<Option<Realm>>> {
    let read = client.read(keys::REALM, policy).await?;
    let realm = realm_of(read.stored.as_ref())?;
    Ok(Found { realm, stamp: read.stamp })
}

/// Reads the realm, and creates it if there is none.
pub(crate) async fn load<B: Backend>(client: &Client<B>, kind: &str, policy: &Policy) -> Result<Found<Realm>> {
    for _ in 0..MAX_ATTEMPTS {
        let read = client.read(keys::REALM, policy).await?;
        if let Some(realm) = realm_of(read.stored.as_ref())? {
            return Ok(Found { realm, stamp: read.stamp });
        }
        let before = read.stored.map(|stored| stored.version);
        client.write(keys::REALM, before, fresh_record(kind), policy).await?;
    }
    let text = "the server does not return a record that was just written; use an endpoint without a cache or replica";
    Err(Error::refused(ErrorKind::Unavailable, text))
}

/// Replaces the realm, unless another call does so meanwhile.
pub(crate) async fn replace<B: Backend>(client: &Client<B>, kind: &str) -> Result<()> {
    let body_of = |stored: &Option<Stored<B::Version>>| stored.as_ref().and_then(|stored| stored.body.clone());
    let mut stored = client.read(keys::REALM, &Policy::SETUP).await?.stored;
    let old_body = body_of(&stored);
    for _ in 0..MAX_ATTEMPTS {
        let before = stored.map(|stored| stored.version);
        if client.write(keys::REALM, before, fresh_record(kind), &Policy::SETUP).await?.is_some() {
            return Ok(());
        }
        // A change of the record's metadata causes a conflict too.
        stored = client.read(keys::REALM, &Policy::SETUP).await?.stored;
        if body_of(&stored) != old_body {
            return Ok(());
        }
    }
    let text = format!("the server keeps refusing to replace the record {}; try again", keys::REALM);
    Err(in_doubt(Error::refused(ErrorKind::Unavailable, text)))
}
