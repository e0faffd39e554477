//! The run records of two stores.
//!
//! Processes on one store write only there, so a read merges both texts. A write replaces the old store's first, which
//! decides between concurrent writers. [`Merged`] has the rules.

use std::sync::atomic::Ordering;

use async_trait::async_trait;
use futures_util::future::try_join;

use super::Moving;
use super::parts::{NEW, OLD};
use crate::contract::{Claim, RunStore, StoredRuns};
use crate::jobs::format::{self, Contents};
use crate::jobs::merged::Merged;
use crate::types::{Error, ErrorKind, LockName, Result};

/// How often a read tries to copy records that others keep changing.
pub(super) const MAX_COPY_ATTEMPTS: usize = 5;

/// The text of one name in each store.
pub(super) type Texts = [Option<StoredRuns>; 2];

impl Moving {
    pub(super) fn runs_of(&self, side: usize) -> Result<&dyn RunStore> {
        let refusal = || Error::refused(ErrorKind::TooWeak, "one of the two stores does not keep run records");
        self.stores[side].run_store().ok_or_else(refusal)
    }

    pub(super) async fn read_texts(&self, name: &LockName) -> Result<Texts> {
        let (old, new) = try_join(self.runs_of(OLD)?.read_runs(name), self.runs_of(NEW)?.read_runs(name)).await?;
        Ok([old, new])
    }

    /// Replaces the text of each store that does not have its new one yet. Returns false if a store refuses.
    async fn write_texts(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: &Texts,
        texts: [Option<&str>; 2],
    ) -> Result<bool> {
        for side in [OLD, NEW] {
            let (part, before) = (holder.map(|claim| self.parts(claim).claim(side)), before[side].as_ref());
            if before.map(|stored| stored.text.as_str()) != texts[side]
                && !self.runs_of(side)?.replace_runs(name, part.as_ref(), before, texts[side]).await?
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Replaces the `merged` texts, so that they mean `contents`. Returns false if a store refuses.
    pub(super) async fn write_merged(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: &Texts,
        merged: &Merged,
        contents: &Contents,
    ) -> Result<bool> {
        let [old, new] = merged.changed_to(contents, &self.clock).map(|own| format::encode(&own));
        self.write_texts(name, holder, before, [old.as_deref(), new.as_deref()]).await
    }
}

#[async_trait]
impl RunStore for Moving {
    /// After a write with an unknown outcome, the core takes what it reads as proof, so that must be in both stores.
    async fn read_runs(&self, name: &LockName) -> Result<Option<StoredRuns>> {
        for _ in 0..MAX_COPY_ATTEMPTS {
            let texts = self.read_texts(name).await?;
            let Ok(merged) = merge(name, &texts) else { return Ok(damaged(name, &texts).map(StoredRuns::new)) };
            let needs_copy = self.copies.load(Ordering::Relaxed) && !merged.is_settled();
            if !needs_copy || self.write_merged(name, None, &texts, &merged, merged.contents()).await? {
                return Ok(format::encode(&as_read(&merged)).map(StoredRuns::new));
            }
        }
        let text = format!("the run records of \"{name}\" kept changing while they were copied; try again");
        Err(Error::refused(ErrorKind::Unavailable, text))
    }

    async fn replace_runs(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: Option<&StoredRuns>,
        text: Option<&str>,
    ) -> Result<bool> {
        // If only the old store takes this write, the read of the retry must complete it.
        self.copies.store(true, Ordering::Relaxed);
        let texts = self.read_texts(name).await?;
        let merged = merge(name, &texts);
        let current = match &merged {
            Ok(merged) => format::encode(&as_read(merged)),
            Err(_) => damaged(name, &texts),
        };
        if current.as_ref() != before.map(|before| &before.text) {
            return Ok(false);
        }
        match (merged, format::decode_stored(name, text.map(StoredRuns::new).as_ref())) {
            (Ok(merged), Ok(contents)) => self.write_merged(name, holder, &texts, &merged, &contents).await,
            _ => self.write_texts(name, holder, &texts, [text; 2]).await,
        }
    }

    async fn list_runs(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
        let old = self.scan(&*self.stores[OLD], self.runs_of(OLD)?.list_runs(after, limit));
        let new = self.scan(&*self.stores[NEW], self.runs_of(NEW)?.list_runs(after, limit));
        let (mut names, new) = try_join(old, new).await?;
        names.extend(new);
        names.sort();
        names.dedup();
        names.truncate(limit);
        Ok(names)
    }
}

pub(super) fn merge(name: &LockName, texts: &Texts) -> Result<Merged> {
    let old = format::decode_stored(name, texts[OLD].as_ref())?;
    let new = format::decode_stored(name, texts[NEW].as_ref())?;
    Ok(Merged::new([old, new]))
}

/// The contents that a reader gets. The time of the last copy is left out unless there is nothing else, so that a copy
/// does not look like a change.
fn as_read(merged: &Merged) -> Contents {
    let mut contents = merged.contents().clone();
    if !contents.is_empty() {
        contents.copies = None;
    }
    contents
}

/// The text that cannot be parsed. It stands for both, because it must not count as "not run yet".
fn damaged(name: &LockName, texts: &Texts) -> Option<String> {
    let stored = texts.iter().flatten().find(|stored| format::decode_stored(name, Some(stored)).is_err())?;
    Some(stored.text.clone())
}
