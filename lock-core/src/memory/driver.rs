//! [`MemoryDriver`]: opens a [`MemoryStore`](super::MemoryStore) by its URL.

use std::sync::Arc;

use async_trait::async_trait;

use super::MemoryStore;
use crate::contract::LockStore;
use crate::open::{Driver, Registry, StoreKind, StoreUrl};
use crate::words::{Clock, Error, Result};

/// The driver for `memory:`. Each connection creates a separate store.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemoryDriver;

#[async_trait]
impl Driver for MemoryDriver {
    fn kind(&self) -> StoreKind {
        StoreKind { schemes: &["memory"], example: "memory:", at_best: MemoryStore::new().guarantees(), provided: "" }
    }

    async fn open(&self, url: &StoreUrl, _all: &Registry, clock: &Clock) -> Result<Arc<dyn LockStore>> {
        url.only_keys(&[])?;
        if !url.path().is_empty() || !url.hosts().is_empty() {
            let text = format!("{url} is invalid: the in-memory store takes no host or path; use memory:");
            return Err(Error::invalid_config(text));
        }
        Ok(Arc::new(MemoryStore::with_clock(clock.clone())))
    }
}
