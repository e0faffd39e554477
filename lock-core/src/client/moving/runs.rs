//! The run records of two stores.
//!
//! Processes on one store write only there, so a read merges both texts. A write replaces the old store's first, which
//! decides between concurrent writers. [`Merged`] has the rules.

use std::sync::atomic::Ordering;

use async_trait::async_trait;
use futures_util::future::try_join;

use super::Moving;
use super::holders::sorted_union;
use super::sides::{Side, Sides, try_both};
use crate::client::jobs::format::{self, Contents};
use crate::client::jobs::merged::Merged;
use crate::contract::{Claim, RunStore, StoredRuns};
use crate::types::{Error, ErrorExt as _, ErrorKind, LockName, Result};

/// How often a read tries to copy records that others keep changing.
pub(super) const MAX_COPY_ATTEMPTS: usize = 5;

/// The text of one name in each store.
pub(super) type Texts = Sides<Option<StoredRuns>>;

impl Moving {
    pub(super) fn runs_of(&self, side: Side) -> Result<&dyn RunStore> {
        let refusal = || Error::refused(ErrorKind::TooWeak, "one of the two stores does not keep run records");
        self.stores[side].run_store().ok_or_else(refusal)
    }

    pub(super) async fn read_texts(&self, name: &LockName) -> Result<Texts> {
        let old = self.runs_of(Side::Old)?.read_runs(name);
        let new = self.runs_of(Side::New)?.read_runs(name);
        try_both(old, new).await
    }

    /// Replaces the text of each store that does not have its new one yet. Returns false if a store refuses.
    async fn write_texts(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: &Texts,
        texts: Sides<Option<&str>>,
    ) -> Result<bool> {
        // The old store goes first, so that only one of two concurrent writers gets to the new one.
        for side in Side::BOTH {
            let part = holder.map(|claim| self.parts(claim).claim(side));
            let stored = before[side].as_ref();
            let stored_text = stored.map(|stored| stored.text.as_str());
            if stored_text == texts[side] {
                continue;
            }
            let is_replaced = self.runs_of(side)?.replace_runs(name, part.as_ref(), stored, texts[side]).await?;
            if !is_replaced {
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
        let wanted = merged.changed_to(contents, &self.clock);
        let old = format::encode(&wanted.old);
        let new = format::encode(&wanted.new);
        // The lists of earlier IDs are never cut, and two that have grown separately may not fit together.
        if [&old, &new].into_iter().flatten().any(|text| text.len() > StoredRuns::MAX_BYTES) {
            let text = format!("the run records of \"{name}\" are too large to be merged; delete them in one store");
            return Err(Error::unexpected_reply(text));
        }
        self.write_texts(name, holder, before, Sides { old: old.as_deref(), new: new.as_deref() }).await
    }
}

#[async_trait]
impl RunStore for Moving {
    /// After a write with an unknown outcome, the core takes what it reads as proof, so that must be in both stores.
    async fn read_runs(&self, name: &LockName) -> Result<Option<StoredRuns>> {
        for _ in 0..MAX_COPY_ATTEMPTS {
            let texts = self.read_texts(name).await?;
            let Ok(merged) = merge(name, &texts) else {
                return Ok(damaged_text(name, &texts).map(StoredRuns::new));
            };
            if self.copies_on_read.load(Ordering::Relaxed) && !merged.is_settled() {
                let is_copied = self.write_merged(name, None, &texts, &merged, merged.contents()).await?;
                if !is_copied {
                    continue;
                }
            }
            return Ok(merged_text(&merged).map(StoredRuns::new));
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
        self.copies_on_read.store(true, Ordering::Relaxed);
        let texts = self.read_texts(name).await?;
        let merged = merge(name, &texts);
        // `before` is neither store's text, so it is compared with what a read would return now.
        let current = match &merged {
            Ok(merged) => merged_text(merged),
            Err(_) => damaged_text(name, &texts),
        };
        if current.as_ref() != before.map(|before| &before.text) {
            return Ok(false);
        }
        let replacement = text.map(StoredRuns::new);
        match (merged, format::decode_stored(name, replacement.as_ref())) {
            (Ok(merged), Ok(contents)) => self.write_merged(name, holder, &texts, &merged, &contents).await,
            // A text that cannot be parsed cannot be merged, so both stores get the new one as it is.
            _ => self.write_texts(name, holder, &texts, Sides { old: text, new: text }).await,
        }
    }

    async fn list_runs(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
        let old = self.scan(Side::Old, self.runs_of(Side::Old)?.list_runs(after, limit));
        let new = self.scan(Side::New, self.runs_of(Side::New)?.list_runs(after, limit));
        let (old, new) = try_join(old, new).await?;
        let mut names = sorted_union(old, new);
        names.truncate(limit);
        Ok(names)
    }
}

pub(super) fn merge(name: &LockName, texts: &Texts) -> Result<Merged> {
    let old = format::decode_stored(name, texts.old.as_ref())?;
    let new = format::decode_stored(name, texts.new.as_ref())?;
    Ok(Merged::new(old, new))
}

/// The text that a reader gets. The time of the last copy is left out unless there is nothing else, so that a copy
/// does not look like a change.
fn merged_text(merged: &Merged) -> Option<String> {
    let mut contents = merged.contents().clone();
    if !contents.is_empty() {
        contents.copies = None;
    }
    format::encode(&contents)
}

/// The first text that cannot be parsed. It stands for both, because it must not count as "not run yet".
fn damaged_text(name: &LockName, texts: &Texts) -> Option<String> {
    for side in Side::BOTH {
        if let Some(stored) = &texts[side]
            && format::decode_stored(name, Some(stored)).is_err()
        {
            return Some(stored.text.clone());
        }
    }
    None
}
