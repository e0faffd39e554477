//! The run records of two stores.
//!
//! Processes on one store write only there, so a read merges both texts. A write replaces the old store's first, which
//! decides between concurrent writers.

use async_trait::async_trait;
use futures_util::future::try_join;

use super::Moving;
use super::parts::{NEW, OLD};
use crate::contract::{Claim, RunStore, StoredRuns};
use crate::jobs::format::{self, Contents};
use crate::types::{Error, ErrorKind, LockName, Result};

/// How often a read tries to copy records that others keep changing.
const MAX_COPY_ATTEMPTS: usize = 5;

/// The text of one name in each store.
pub(super) type Texts = [Option<StoredRuns>; 2];

impl Moving {
    fn runs_of(&self, side: usize) -> Result<&dyn RunStore> {
        let refusal = || Error::refused(ErrorKind::TooWeak, "one of the two stores does not keep run records");
        self.stores[side].run_store().ok_or_else(refusal)
    }

    pub(super) async fn read_texts(&self, name: &LockName) -> Result<Texts> {
        let (old, new) = try_join(self.runs_of(OLD)?.read_runs(name), self.runs_of(NEW)?.read_runs(name)).await?;
        Ok([old, new])
    }

    /// Replaces the text of each store that does not have its new one yet. Returns false if a store refuses.
    pub(super) async fn write_texts(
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

    /// Gives both stores the same runs. Each keeps its holder's mark, which a process on one store removes only there.
    async fn copy_runs(&self, name: &LockName, texts: &Texts) -> Result<bool> {
        let Ok([old, new]) = decode(name, texts) else { return Ok(true) };
        if old.runs == new.runs {
            return Ok(true);
        }
        let runs = Contents::merge(old.clone(), new.clone()).runs;
        let [old, new] = [old, new].map(|own| format::encode(&Contents { runs: runs.clone(), ..own }));
        self.write_texts(name, None, texts, [old.as_deref(), new.as_deref()]).await
    }
}

#[async_trait]
impl RunStore for Moving {
    /// After a write with an unknown outcome, the core takes what it reads as proof, so that must be in both stores.
    async fn read_runs(&self, name: &LockName) -> Result<Option<StoredRuns>> {
        for _ in 0..MAX_COPY_ATTEMPTS {
            let texts = self.read_texts(name).await?;
            if !self.copies || self.copy_runs(name, &texts).await? {
                return Ok(merged(name, &texts).map(StoredRuns::new));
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
        let texts = self.read_texts(name).await?;
        if merged(name, &texts).as_ref() != before.map(|before| &before.text) {
            return Ok(false);
        }
        self.write_texts(name, holder, &texts, [text; 2]).await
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

pub(super) fn decode(name: &LockName, texts: &Texts) -> Result<[Contents; 2]> {
    Ok([format::decode_stored(name, texts[OLD].as_ref())?, format::decode_stored(name, texts[NEW].as_ref())?])
}

/// The text that stands for both. One that cannot be parsed wins, because it must not count as "not run yet".
fn merged(name: &LockName, texts: &Texts) -> Option<String> {
    let text = |side: usize| texts[side].as_ref().map(|stored| stored.text.clone());
    if text(OLD) == text(NEW) {
        return text(OLD);
    }
    match texts.each_ref().map(|stored| format::decode_stored(name, stored.as_ref())) {
        [Ok(old), Ok(new)] => format::encode(&Contents::merge(old, new)),
        [Err(_), _] => text(OLD),
        [_, Err(_)] => text(NEW),
    }
}
