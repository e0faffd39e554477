//! The realm: a random mark that is stored beside the locks.
//!
//! Every transaction that may grant a lock checks the mark. So a handle grants nothing after the data was replaced,
//! or after an operator started another realm.

use lock_core::{Error, ErrorExt as _, Realm, Result, random};

use crate::client::{CallKind, Client};
use crate::layout::kv::{KvOp, Pair};

pub(crate) struct RealmMark {
    pub(crate) realm: Realm,
    pub(super) key: String,
    index: u64,
}

impl RealmMark {
    pub(crate) async fn load(client: &Client, key: &str) -> Result<Option<RealmMark>> {
        let pair = client.read_key(CallKind::Request, key).await?;
        if !pair.exists() {
            return Ok(None);
        }
        if pair.value.is_empty() || !pair.value.iter().all(u8::is_ascii_alphanumeric) {
            return Err(Error::unexpected_reply(format!("the Consul key {key} does not contain a valid realm")));
        }
        let realm = Realm::new(format!("consul:{}", String::from_utf8_lossy(&pair.value)));
        Ok(Some(RealmMark { realm, key: pair.key, index: pair.modify_index }))
    }

    pub(crate) async fn load_or_create(client: &Client, key: &str) -> Result<RealmMark> {
        if let Some(mark) = RealmMark::load(client, key).await? {
            return Ok(mark);
        }
        if client.config.must_exist {
            return Err(Error::unused_store());
        }
        // If another process is first, its mark is used.
        write(client, "creating the realm", key, 0).await?;
        reload(client, key).await
    }

    pub(super) async fn replace(&self, client: &Client) -> Result<RealmMark> {
        let action = "starting a new realm";
        if !write(client, action, &self.key, self.index).await? {
            let text =
                format!("{action} failed: the realm is no longer {}; another client started a new one", self.realm);
            return Err(Error::invalid_config(text));
        }
        reload(client, &self.key).await
    }

    /// The condition that the realm is unchanged. It must be the first operation of a transaction.
    pub(super) fn is_unchanged(&self) -> KvOp {
        KvOp::check_index(&self.key, self.index)
    }

    pub(super) fn is_in(&self, pair: &Pair) -> bool {
        (&pair.key, pair.modify_index) == (&self.key, self.index)
    }
}

/// Writes a new mark if the key was last changed at this index.
async fn write(client: &Client, action: &'static str, key: &str, index: u64) -> Result<bool> {
    let ops = [KvOp::set_if(key, index, random::hex128().as_bytes(), 0)];
    Ok(client.transact(CallKind::Request, action, &ops, false).await?.is_ok())
}

async fn reload(client: &Client, key: &str) -> Result<RealmMark> {
    RealmMark::load(client, key).await?.ok_or_else(|| Error::unexpected_reply("the realm key disappeared from Consul"))
}
