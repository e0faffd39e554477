//! [`MemoryDriver`]: opens a [`MemoryStore`](super::MemoryStore) by its URL.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use async_trait::async_trait;

use super::MemoryStore;
use super::state::Memory;
use crate::contract::LockStore;
use crate::open::{Driver, Registry, StoreKind, StoreUrl, StoreUrlExt as _};
use crate::types::sync::locked;
use crate::types::{Clock, Error, Result};

/// The driver for `memory:`, which creates a separate store for each connection, and for `memory:NAME`, whose
/// connections within one process share a store for as long as one of them is in use.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemoryDriver;

#[async_trait]
impl Driver for MemoryDriver {
    fn kind(&self) -> StoreKind {
        StoreKind { schemes: &["memory"], example: "memory:", at_best: MemoryStore::new().guarantees(), provided: "" }
    }

    async fn open(&self, url: &StoreUrl, _all: &Registry, clock: &Clock) -> Result<Arc<dyn LockStore>> {
        url.only_keys(&[])?;
        if !url.hosts().is_empty() {
            let text = format!("{url} is invalid: the in-memory store takes no host; use memory: or memory:NAME");
            return Err(Error::invalid_config(text));
        }
        let new = || MemoryStore::with_clock(clock.clone());
        if url.path().is_empty() {
            return Ok(Arc::new(new()));
        }
        static NAMED: Mutex<BTreeMap<String, Weak<Memory>>> = Mutex::new(BTreeMap::new());
        let mut named = locked(&NAMED);
        named.retain(|_, store| store.strong_count() > 0);
        let store = match named.get(url.path()).and_then(Weak::upgrade) {
            Some(memory) => MemoryStore { memory, sessions: None },
            None => new(),
        };
        named.insert(url.path().to_owned(), Arc::downgrade(&store.memory));
        Ok(Arc::new(store))
    }
}
