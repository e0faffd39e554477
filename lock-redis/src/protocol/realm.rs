//! The realm of the data: reading it, starting a new one, and running scripts that depend on it.
//!
//! The *realm* is a random ID that is stored with the data. Each counter's key contains it, so a script that finds no
//! counter has met either a new counter or another realm. The client then reads the realm again.
//!
//! On a cluster, a slot can lose its counter while the realm's slot survives. So each used slot has an *origin*: a
//! random ID that is lost together with the counter. Before creating a counter, a client registers the slot's origin
//! beside the realm. If another origin is registered in that realm, the slot has lost its data, and a new realm starts.
//! Counters without an origin are registered when an operator starts a new realm.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use lock_core::kit::{WEAKENED_EVENT, erased};
use lock_core::{Effect, Error, ErrorKind, Realm, Result, random};

use super::tokens::{Counter, TokenReply, is_realm_id, realm_from_id};
use super::{Context, Rights, plain_read};
use crate::layout::reply::status;
use crate::layout::script::{self, Call, NO_ARGUMENTS};

/// The most attempts while the realm keeps changing.
const MAX_REALM_CHANGES: usize = 4;

/// The id of the realm, which is created if there is none.
pub(crate) fn read(cx: &Context) -> BoxFuture<'_, Result<String>> {
    Box::pin(async move {
        if cx.rights() == Rights::ReadWithoutScripts {
            return read_existing(cx).await;
        }
        // Only while connecting: a running process continues after Redis has lost its data.
        let must_exist = cx.config.must_exist && cx.tokens.realm() == realm_from_id("");
        if must_exist && plain_read::get(cx, &cx.keys.realm()).await?.is_none() {
            return Err(Error::unused_store());
        }
        read_id(cx, &cx.keys.realm(), false).await
    })
}

/// The id of the realm, for a user who cannot create one.
async fn read_existing(cx: &Context) -> Result<String> {
    let key = cx.keys.realm();
    match plain_read::get(cx, &key).await? {
        Some(id) if is_realm_id(&id) => Ok(id),
        Some(_) => Err(Error::refused(ErrorKind::Protocol, format!("the key {key:?} does not contain a valid realm"))),
        None => {
            let text = format!(
                "Redis has no store with prefix={}, and this user may not create one; check the prefix and the \
                 database, or connect once as a user who may take locks",
                cx.config.prefix
            );
            Err(Error::refused(ErrorKind::Denied, text))
        }
    }
}

/// The random id at a key. A new one is written if there is none, or with `replace`.
async fn read_id(cx: &Context, key: &str, replace: bool) -> Result<String> {
    let call = Call::new(&script::REALM, cx.keys.slot(key), &[key], (random::hex128(), replace));
    let reply = cx.client()?.run(call).await?;
    reply.parse::<String>().ok().filter(|id| is_realm_id(id)).ok_or_else(|| {
        let text = format!("{}: the key {key:?} does not contain a valid realm", reply.connection.endpoint);
        Error::refused(ErrorKind::Protocol, text)
    })
}

/// Registers a cluster slot's origin with the realm. Returns the realm, and the one that it has replaced if the
/// slot's data turns out to be lost.
async fn register_slot(cx: &Context, slot: u16) -> Result<(String, Option<String>)> {
    let origin = read_id(cx, &cx.keys.origin(slot), false).await?;
    let keys = [cx.keys.realm(), cx.keys.registration(slot)];
    let call = Call::new(&script::REGISTER_SLOT, cx.keys.slot(&keys[0]), &keys, (random::hex128(), origin));
    let reply = cx.client()?.run(call).await?;
    match reply.parse::<(String, String)>()? {
        (realm, replaced) if is_realm_id(&realm) => Ok((realm, Some(replaced).filter(|id| is_realm_id(id)))),
        _ => Err(reply.unexpected()),
    }
}

/// Reads the realm again after a slot's counter was found missing. Returns true if it is still `id`.
fn is_unchanged<'a>(cx: &'a Context, slot: u16, id: &'a str) -> BoxFuture<'a, Result<bool>> {
    Box::pin(async move {
        let (now, replaced) =
            if cx.config.is_cluster() { register_slot(cx, slot).await? } else { (read(cx).await?, None) };
        if let Some(old) = replaced
            && let Err(error) = move_counters(cx, &old, &now).await
        {
            tracing::warn!(target: "leasehold", store = "redis", "{error}");
        }
        if cx.tokens.adopt(&now) {
            tracing::warn!(
                name: WEAKENED_EVENT,
                target: "leasehold",
                store = "redis",
                before = %realm_from_id(id),
                now = %realm_from_id(&now),
                "the realm changed because the data was lost or a new realm was started; new tokens are not \
                 comparable with earlier ones"
            );
        }
        Ok(now == id)
    })
}

/// Runs a script that takes a token, and checks the realm whenever the script finds no counter. `new_in` is the realm
/// in which an earlier call found none.
pub(crate) async fn run_with_realm(
    cx: &Context,
    slot: u16,
    call: &(dyn Fn(&Counter) -> Call + Sync),
    mut new_in: Option<Arc<str>>,
) -> Result<TokenReply> {
    for _ in 0..MAX_REALM_CHANGES {
        let may_be_new = match new_in {
            Some(id) => is_unchanged(cx, slot, &id).await?,
            None => false,
        };
        let counter = Counter { may_be_new, ..cx.tokens.counter(&cx.keys, slot) };
        let reply = cx.client()?.run(call(&counter)).await?;
        if status(&reply.value) != Some("new") {
            return Ok((reply, counter.realm_id));
        }
        new_in = Some(counter.realm_id);
    }
    Err(Error::refused(ErrorKind::Unavailable, "the realm changed repeatedly while acquiring a lock"))
}

/// Starts a new realm, in which the counters continue.
pub(crate) fn start_new(cx: &Context) -> BoxFuture<'_, Result<Realm>> {
    Box::pin(async move {
        let old = read(cx).await?;
        // The realm first: a process that finds the counters gone reads it again.
        let new = read_id(cx, &cx.keys.realm(), true).await?;
        move_counters(cx, &old, &new).await?;
        cx.tokens.adopt(&new);
        Ok(cx.tokens.realm())
    })
}

/// Renames the counters of the old realm, so that they continue in the new one and running processes notice.
async fn move_counters(cx: &Context, old: &str, new: &str) -> Result<()> {
    let client = &cx.client()?;
    let mut slots = BTreeSet::new();
    let scanned = if cx.config.is_cluster() {
        let mut visit = |key: &[u8]| slots.extend(std::str::from_utf8(key).map(|key| cx.keys.slot(key)));
        client.scan(&cx.keys.counters(old), &mut visit).await
    } else {
        slots.insert(0);
        Ok(())
    };
    // Even after a failed scan, the counters that were found are moved.
    let moves = slots.into_iter().map(|slot| async move {
        if cx.config.is_cluster() {
            register_slot(cx, slot).await?;
        }
        let keys = [cx.keys.counter(slot, old), cx.keys.counter(slot, new)];
        client.run(Call::new(&script::MOVE_COUNTER, slot, &keys, NO_ARGUMENTS)).await.map(drop)
    });
    erased::try_join_all(moves).await.and(scanned).map_err(|error| {
        let text = format!(
            "the realm {} has started, but running processes may keep the old one until they restart: {error}",
            realm_from_id(new)
        );
        Error::new(error.kind(), Effect::Unknown, text).with_causes_of(&error)
    })
}
