//! Reading, describing and replacing the holders of a lock or semaphore.

use std::num::NonZeroU32;

use futures_util::future::BoxFuture;
use lock_core::{HeldBy, HolderInfo, LockName, Result, Share, Space};

use super::Context;
use super::hold::end_holds;
use crate::client::CallKind;
use crate::layout::kv::{KvOp, LOCK_FLAGS, MAX_TXN_OPS, Pair, SEMAPHORE_FLAGS};
use crate::layout::record::{Blocker, HolderRecord, encode_vacant, held_by, record_in, with_lasting_hold};
use crate::layout::semaphore::Semaphore;

/// A snapshot of one name.
pub(crate) struct Holders<'a> {
    cx: &'a Context,
    name: &'a LockName,
    space: Space,
    /// The lock's key, or the semaphore's document.
    pub(crate) main: Pair,
    /// Empty for a lock.
    pub(super) semaphore: Semaphore,
}

impl<'a> Holders<'a> {
    pub(crate) async fn read(cx: &'a Context, kind: CallKind, name: &'a LockName, space: Space) -> Result<Self> {
        let main = cx.client.read_key(kind, &cx.keys.main_key(name, space)).await?;
        Holders::of(cx, kind, name, space, main).await
    }

    /// Reads a name after ending its minimum holds that are over.
    pub(crate) async fn current(cx: &'a Context, name: &'a LockName, space: Space) -> Result<Self> {
        Holders::read(cx, CallKind::Request, name, space).await?.without_ended_holds().await
    }

    /// Completes the snapshot from its main key. The keys of permits are read after the document, so a missing one
    /// belongs to a holder that has ended.
    pub(crate) fn of(
        cx: &'a Context,
        kind: CallKind,
        name: &'a LockName,
        space: Space,
        main: Pair,
    ) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            let mut semaphore = if space == Space::Permits { Semaphore::parse(&main)? } else { Semaphore::default() };
            for sessions in semaphore.sessions().chunks(MAX_TXN_OPS) {
                let keys: Vec<_> = sessions.iter().map(|session| cx.keys.permit_key(name, session)).collect();
                let pairs = cx.client.read(kind, &keys).await?.into_iter().map(with_lasting_hold);
                semaphore.holders.extend(sessions.iter().cloned().zip(pairs));
            }
            Ok(Holders { cx, name, space, main: with_lasting_hold(main), semaphore })
        })
    }

    pub(crate) async fn without_ended_holds(self) -> Result<Self> {
        if end_holds(self.cx, self.keys()).await? {
            Holders::read(self.cx, CallKind::Request, self.name, self.space).await
        } else {
            Ok(self)
        }
    }

    /// The keys that exclude other claims.
    pub(super) fn keys(&self) -> Vec<&Pair> {
        match self.space {
            Space::Locks => Some(&self.main).into_iter().filter(|pair| pair.is_held()).collect(),
            Space::Permits => self.semaphore.live().collect(),
        }
    }

    /// True if there is room for new holders with these limits.
    pub(super) fn admit(&self, limits: &[u32]) -> bool {
        match self.space {
            Space::Locks => !self.main.is_held() && limits.len() == 1,
            Space::Permits => self.semaphore.admits(limits),
        }
    }

    /// Like [`keys`](Holders::keys), but a permit's key is not mistaken for a lock.
    pub(crate) fn listed(&self) -> Vec<&Pair> {
        if self.space == Space::Locks && self.main.flags == SEMAPHORE_FLAGS { Vec::new() } else { self.keys() }
    }

    pub(crate) async fn describe_all(&self) -> Result<Vec<HeldBy>> {
        let mut holders = Vec::new();
        for pair in self.listed() {
            holders.push(self.describe(pair).await?);
        }
        Ok(holders)
    }

    pub(crate) fn describe<'b>(&'b self, pair: &'b Pair) -> BoxFuture<'b, Result<HeldBy>> {
        Box::pin(async move {
            let mut by = match record_in(pair) {
                Some(record) => held_by(record, &self.cx.realm(), pair.create_index),
                None => describe_by_session(self.cx, pair).await?,
            };
            if self.space == Space::Permits {
                by.share = Share::Permit(NonZeroU32::new(self.semaphore.limit_of(pair)).unwrap_or(NonZeroU32::MIN));
            }
            Ok(by)
        })
    }

    /// Atomically removes a holder, and puts the blocker in its place if there is one. Returns the highest index
    /// that was written, or `None` if the keys have changed since the snapshot.
    pub(crate) fn replace<'b>(
        &'b self,
        holder: &'b Pair,
        blocker: Option<&'b Blocker>,
    ) -> BoxFuture<'b, Result<Option<u64>>> {
        Box::pin(async move {
            let (action, flags) = match self.space {
                Space::Locks => ("blocking a name", LOCK_FLAGS),
                Space::Permits => ("releasing a permit", SEMAPHORE_FLAGS),
            };
            let mut ops = vec![KvOp::check_index(&holder.key, holder.modify_index), KvOp::delete(&holder.key)];
            if let Some(blocker) = blocker {
                let key = self.cx.keys.holder_key(self.name, self.space, &blocker.id);
                ops.push(KvOp::lock(&key, &blocker.id, &encode_vacant(record_in(holder).as_ref(), blocker), flags));
            }
            if self.space == Space::Permits {
                ops.extend(self.semaphore.replace(&holder.session, blocker.map(|blocker| blocker.id.as_str())));
            }
            let outcome = self.cx.client.transact(CallKind::Release, action, &ops, false).await?;
            Ok(outcome.ok().and_then(|pairs| pairs.iter().map(|pair| pair.modify_index).max()))
        })
    }
}

/// Describes a holder that publishes a value, or that is another program.
async fn describe_by_session(cx: &Context, pair: &Pair) -> Result<HeldBy> {
    let session = cx.client.session_info(CallKind::Request, &pair.session).await?.map(|session| session.name);
    if let Some(record) = session.as_ref().and_then(|name| HolderRecord::decode(name.as_bytes())) {
        let mut by = held_by(record, &cx.realm(), pair.create_index);
        by.value = Some(pair.value.clone());
        return Ok(by);
    }
    let session = match session.as_deref() {
        None => "ended or hidden by ACLs",
        Some("") => "without a name",
        Some(name) => name,
    };
    let mut by = HeldBy::default();
    by.info = Some(HolderInfo::new("", 0, &format!("another program, session {session} {}", pair.session)));
    // Its lease began at this index or earlier.
    by.token = cx.token(pair.modify_index);
    by.value = (!pair.value.is_empty()).then(|| pair.value.clone());
    Ok(by)
}
