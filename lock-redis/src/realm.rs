//! The realm of the data: reading it, beginning a new one, and scripts that depend on it.

use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::try_join_all;
use lock_core::{Effect, Error, ErrorKind, Realm, Result, random};

use crate::error;
use crate::reply::{TokenReply, status};
use crate::script::Script;
use crate::script_call::ScriptCall;
use crate::store::RedisStore;
use crate::tokens::{is_realm_id, realm_from_id};
use crate::value::flag;

/// Retries of a call after the realm was found to have changed.
const MAX_REALM_CHANGES: usize = 4;

impl RedisStore {
    /// The id of the realm; a new realm begins if there is none, or with `anew`.
    pub(crate) async fn read_realm(&self, anew: bool) -> Result<String> {
        self.read_id(self.keys.realm(), anew).await
    }

    /// The random id at a key; a new one is written if there is none, or with `anew`.
    async fn read_id(&self, key: String, anew: bool) -> Result<String> {
        let call = ScriptCall::new(Script::Realm, &[&*key], &[&random::hex128(), flag(anew)]);
        let (answer, connection) = self.connections()?.router.run(self.keys.slot(&key), call).await?;
        let realm = redis::from_redis_value::<String>(answer).ok().filter(|realm| is_realm_id(realm));
        realm.ok_or_else(|| {
            let text = format!("{}: the key {key:?} does not contain a valid realm", connection.endpoint);
            Error::refused(ErrorKind::Protocol, text)
        })
    }

    /// Registers a cluster slot's origin with the realm. Returns the realm, and the one that it has replaced
    /// if the slot's data turns out to be lost.
    async fn register_slot(&self, slot: u16) -> Result<(String, Option<String>)> {
        let origin = self.read_id(self.keys.origin(slot), false).await?;
        let keys = [self.keys.realm(), self.keys.registration(slot)];
        let call = ScriptCall::new(Script::RegisterSlot, &keys, &[random::hex128(), origin]);
        let (answer, connection) = self.connections()?.router.run(self.keys.slot(&keys[0]), call).await?;
        match redis::from_redis_value::<(String, String)>(answer) {
            Ok((realm, replaced)) if is_realm_id(&realm) => Ok((realm, Some(replaced).filter(|id| is_realm_id(id)))),
            _ => Err(error::unexpected_reply(&connection.endpoint.to_string(), Script::RegisterSlot.action())),
        }
    }

    /// Reads the realm again after a slot's counter was found to be new; true if it is still `id`.
    async fn is_realm_unchanged(&self, slot: u16, id: &str) -> Result<bool> {
        let (now, replaced) = match self.keys.has_slots() {
            true => self.register_slot(slot).await?,
            false => (self.read_realm(false).await?, None),
        };
        if let Some(old) = replaced
            && let Err(error) = self.move_counters(&old, &now).await
        {
            tracing::warn!(target: "leasehold", store = "redis", "{error}");
        }
        if self.tokens.adopt(&now) {
            tracing::warn!(
                target: "leasehold",
                store = "redis",
                before = %realm_from_id(id),
                now = %realm_from_id(&now),
                "the realm changed because the data was lost or a new realm was started; new tokens are not \
                 comparable with earlier ones"
            );
        }
        Ok(now == id)
    }

    /// Runs a script that takes a token. `make_call` is given the id of the realm, the highest
    /// token known, and whether the counter may be new. `new_in` is the realm in which an earlier
    /// call has found the counter to be new.
    pub(crate) async fn run_with_realm(
        &self,
        slot: u16,
        make_call: impl Fn(&str, u64, bool) -> ScriptCall,
        mut new_in: Option<Arc<str>>,
    ) -> Result<TokenReply> {
        for _ in 0..MAX_REALM_CHANGES {
            let may_be_new = match new_in {
                Some(id) => self.is_realm_unchanged(slot, &id).boxed().await?,
                None => false,
            };
            let (realm_id, known) = self.tokens.snapshot(slot);
            let call = make_call(&realm_id, known, may_be_new);
            let (answer, connection) = self.connections()?.router.run(slot, call).await?;
            if status(&answer) != Some("new") {
                return Ok(TokenReply { answer, realm_id, connection });
            }
            new_in = Some(realm_id);
        }
        let text = "the realm changed repeatedly while acquiring a lock";
        Err(Error::refused(ErrorKind::Unavailable, text))
    }

    /// Begins a new realm, in which the counters continue.
    pub(crate) async fn begin_realm(&self) -> Result<Realm> {
        let old = self.read_realm(false).await?;
        // The realm first: a process that finds the counters gone reads it again.
        let new = self.read_realm(true).await?;
        self.move_counters(&old, &new).await?;
        self.tokens.adopt(&new);
        Ok(self.tokens.realm())
    }

    /// Renames the counters of the old realm, so that they continue in the new one and running processes
    /// notice the change.
    async fn move_counters(&self, old: &str, new: &str) -> Result<()> {
        let moved = match self.keys.has_slots() {
            true => self.move_slot_counters(old, new).await,
            false => self.move_counter(0, old, new).await,
        };
        moved.map_err(|error| {
            let text = format!(
                "the realm {} has started, but running processes may keep the old one until they restart: {error}",
                realm_from_id(new)
            );
            Error::new(error.kind(), Effect::Unknown, text)
        })
    }

    async fn move_slot_counters(&self, old: &str, new: &str) -> Result<()> {
        let pattern = self.keys.counters(old);
        for node in self.connections()?.router.all().await? {
            let mut cursor = 0;
            loop {
                let (next, keys) = self.scan(&node, cursor, &pattern).await?;
                let slots = keys.iter().filter_map(|key| Some(self.keys.slot(std::str::from_utf8(key).ok()?)));
                try_join_all(slots.map(|slot| async move {
                    self.register_slot(slot).await?;
                    self.move_counter(slot, old, new).await
                }))
                .await?;
                cursor = next;
                if cursor == 0 {
                    break;
                }
            }
        }
        Ok(())
    }

    async fn move_counter(&self, slot: u16, old: &str, new: &str) -> Result<()> {
        let keys = [self.keys.counter(slot, old), self.keys.counter(slot, new)];
        self.connections()?.router.run(slot, ScriptCall::new(Script::MoveCounter, &keys, &[])).await.map(drop)
    }
}
