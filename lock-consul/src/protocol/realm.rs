//! [`RealmMark`]: the realm of the data, and its mark beside them.

use lock_core::{Error, Realm, Result, random};

use crate::client::api::TxnOutcome;
use crate::client::{CallKind, Client};
use crate::layout::kv::{KvOp, Pair};

/// The realm of the data: a random mark that was written beside them.
///
/// Every transaction that may grant a lock checks the mark. So a store that was opened before the
/// data were replaced, or before an operator began another realm, grants nothing any more.
#[derive(Clone, Debug)]
pub(crate) struct RealmMark {
    pub(crate) realm: Realm,
    key: String,
    index: u64,
}

impl RealmMark {
    /// Loads the mark; `None` if there is none.
    pub(crate) async fn load(client: &Client, key: &str) -> Result<Option<RealmMark>> {
        let pair = client.read_key(CallKind::Request, key).await?;
        if pair.exists() { RealmMark::of(&pair).map(Some) } else { Ok(None) }
    }

    /// Loads the mark; creates it if there is none.
    pub(crate) async fn load_or_create(client: &Client, key: &str) -> Result<RealmMark> {
        if let Some(mark) = RealmMark::load(client, key).await? {
            return Ok(mark);
        }
        write(client, "creating the realm", key, 0).await?;
        // Another process may have been first.
        RealmMark::load(client, key)
            .await?
            .ok_or_else(|| Error::unexpected_reply("the realm key disappeared from Consul"))
    }

    /// Begins a new realm of the same data, with a new mark.
    pub(crate) async fn begin_realm(&self, client: &Client) -> Result<RealmMark> {
        let action = "starting a new realm";
        if !write(client, action, &self.key, self.index).await? {
            let text =
                format!("{action} failed: the realm is no longer {}; another client started a new one", self.realm);
            return Err(Error::invalid_config(text));
        }
        RealmMark::load(client, &self.key)
            .await?
            .ok_or_else(|| Error::unexpected_reply("the realm key disappeared from Consul"))
    }

    /// The condition that the realm is unchanged. It must be the first operation of a transaction.
    pub(crate) fn is_unchanged(&self) -> KvOp {
        KvOp::check_index(&self.key, self.index)
    }

    pub(crate) fn key(&self) -> &str {
        &self.key
    }

    /// True if this is its key, unchanged.
    pub(crate) fn is_in(&self, pair: &Pair) -> bool {
        (&pair.key, pair.modify_index) == (&self.key, self.index)
    }

    fn of(pair: &Pair) -> Result<RealmMark> {
        let text = std::str::from_utf8(&pair.value)
            .ok()
            .filter(|text| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric()));
        let text = text.ok_or_else(|| {
            Error::unexpected_reply(format!("the Consul key {} does not contain a valid realm", pair.key))
        })?;
        let realm = Realm::new(format!("consul:{text}"));
        Ok(RealmMark { realm, key: pair.key.clone(), index: pair.modify_index })
    }
}

/// Writes a new mark, if the key was last changed at this index.
async fn write(client: &Client, action: &'static str, key: &str, index: u64) -> Result<bool> {
    let ops = [KvOp::set_if(key, index, random::hex128().as_bytes(), 0)];
    Ok(matches!(client.transact(CallKind::Request, action, &ops, false).await?, TxnOutcome::Applied(_)))
}
