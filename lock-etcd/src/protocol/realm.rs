//! The realm's mark in etcd.

use etcd_client::{Compare, TxnOp, TxnOpResponse};
use lock_core::{Effect, Error, ErrorExt as _, Realm, Result, random};

use crate::client::Client;
use crate::client::connect::CallKind;
use crate::client::identity::RealmMark;
use crate::client::txn::{absent, get, has_value, txn};
use crate::error::unexpected_results;
use crate::layout::keys::Keys;

/// Loads the mark; `None` if there is none.
pub(crate) async fn load(client: &Client, keys: &Keys, action: &str) -> Result<Option<RealmMark>> {
    let read = client.get(action, &keys.realm_key(), None).await?;
    read.kvs().first().map(|kv| parse(client, kv.key(), kv.value())).transpose()
}

pub(crate) async fn load_or_create(client: &Client, keys: &Keys, must_exist: bool) -> Result<RealmMark> {
    if let Some(mark) = load(client, keys, "connecting").await? {
        return Ok(mark);
    }
    if must_exist {
        return Err(Error::unused_store());
    }
    let key = keys.realm_key();
    let mark = random::hex128().into_bytes();
    parse(client, &key, &put(client, "creating the realm", &key, &mark, absent(&key)).await?)
}

/// Begins a new realm of the same data, by replacing the `current` mark.
pub(crate) async fn begin(client: &Client, keys: &Keys, current: &RealmMark) -> Result<RealmMark> {
    let action = "starting a new realm";
    let key = keys.realm_key();
    let mark = random::hex128().into_bytes();
    let limit = client.scan_request_timeout();
    let write = put(client, action, &key, &mark, current.is_unchanged.clone());
    let Ok(stored) = tokio::time::timeout(limit, write).await else {
        return Err(Error::no_answer(action, limit, Effect::Unknown));
    };
    if stored? != mark {
        let text =
            format!("{action} failed: the realm is no longer {}; another client started a new one", current.realm);
        return Err(Error::invalid_config(text));
    }
    parse(client, &key, &mark)
}

fn parse(client: &Client, key: &[u8], mark: &[u8]) -> Result<RealmMark> {
    let cluster = client.identity.id().ok_or_else(|| Error::unexpected_reply("etcd did not report its cluster ID"))?;
    if !mark.iter().all(u8::is_ascii_alphanumeric) {
        let key = String::from_utf8_lossy(key);
        return Err(Error::unexpected_reply(format!("the etcd key {key} does not contain a valid realm")));
    }
    let realm = Realm::new(format!("etcd:{cluster:x}-{}", String::from_utf8_lossy(mark)));
    Ok(RealmMark { realm, is_unchanged: has_value(key, mark) })
}

/// Writes the mark if `condition` holds, and returns the mark that is stored.
async fn put(client: &Client, action: &str, key: &[u8], mark: &[u8], condition: Compare) -> Result<Vec<u8>> {
    let write = txn([condition], [TxnOp::put(key, mark, None)], [get(key)]);
    let reply = client.execute(CallKind::Request, action, write).await?;
    match reply.ops.first() {
        Some(TxnOpResponse::Put(_)) => Ok(mark.to_vec()),
        Some(TxnOpResponse::Get(_)) => Ok(reply.key(0).map(|found| found.value).unwrap_or_default()),
        _ => Err(unexpected_results()),
    }
}
