//! [`Collection`]: the backend. Each record is a document with these fields:
//!
//! - `_id`: the key.
//! - `v`: the version, which is random.
//! - `body`: the record's text.
//! - `at`: the server's time of the write, in Unix milliseconds. It is not a date, so no TTL index can expire it.
//!
//! Waiters poll, because each change stream scans the whole oplog.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use lock_cas::{Backend, PRUNING_PAGE_RECORDS, Page, Read, Stamp, Stored, Update, read_pages};
use lock_core::{Effect, Error, ErrorKind, Finding, Result, StoreHints, async_trait};
use mongodb::bson::{Bson, Document, doc};

use crate::admin::diagnose::diagnose;
use crate::client::{Client, Outcome, Write, now, only_committed, reply};

/// The tokens of a pruned name continue from the clock, so they rise unless that goes back by more than this.
pub(crate) const MIN_PRUNED_AGE: Duration = Duration::from_secs(60);
/// A page must cross a slow link within one timeout. The server also ends it at 16 MiB.
const PAGE_RECORDS: i32 = 1000;

#[derive(Debug)]
pub(crate) struct Collection {
    client: Arc<Client>,
}

impl Collection {
    pub(crate) fn new(client: Arc<Client>) -> Collection {
        Collection { client }
    }

    fn name(&self) -> &str {
        &self.client.config.collection
    }

    /// Pages by key, because a server's cursor would outlive a dropped call, and could not repeat a page.
    async fn page(&self, after: Option<String>, size: i32) -> Result<Page<String>> {
        let after = after.unwrap_or_default();
        let command = doc! {
            "find": self.name(),
            "filter": { "_id": { "$gt": after }, "v": { "$type": "string" }, "body": { "$type": "string" } },
            "sort": { "_id": 1 },
            "projection": { "v": 1, "body": 1, "now": now() },
            "batchSize": size,
            "singleBatch": true,
        };
        let answer = self.client.read(only_committed(command)).await?;
        let mut records = Vec::new();
        for document in reply::batch(&answer)? {
            let read = Read { stored: Some(self.stored(document)?), stamp: stamp_in(document, "now")? };
            records.push((key_of(document)?.to_owned(), read));
        }
        // A short page may have reached the size limit, so only an empty one is the last.
        let next = records.last().map(|(key, _)| key.clone());
        Ok(Page::of_records(records, next))
    }

    fn stored(&self, document: &Document) -> Result<Stored<String>> {
        if let Ok(version) = document.get_str("v")
            && let Ok(body) = document.get_str("body")
        {
            return Ok(Stored::new(version.to_owned(), Some(body.to_owned())));
        }
        let key = key_of(document)?;
        let namespace = self.client.config.namespace();
        let text =
            format!("the document {key:?} in {namespace} is not leasehold's; name another collection in the URL");
        Err(Error::refused(ErrorKind::Protocol, text))
    }
}

fn key_of(document: &Document) -> Result<&str> {
    document.get_str("_id").map_err(|_| reply::missing("_id"))
}

fn stamp_in(document: &Document, field: &str) -> Result<Stamp> {
    document.get(field).and_then(stamp_at).ok_or_else(|| reply::missing(field))
}

fn stamp_at(time: &Bson) -> Option<Stamp> {
    let millis = match time {
        Bson::Int64(millis) => *millis,
        Bson::DateTime(date) => date.timestamp_millis(),
        _ => return None,
    };
    let millis = u64::try_from(millis).ok()?;
    // Tokens start at the time in microseconds, so that they keep rising after a document is deleted.
    // `operationTime` cannot serve, because it lags when idle and clients can advance it.
    let token_floor = millis.saturating_mul(1000);
    Some(Stamp { date: SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(millis)), token_floor })
}

#[async_trait]
impl Backend for Collection {
    type Version = String;

    async fn read(&self, key: &str) -> Result<Read<String>> {
        let found = self.client.look_up(key).await?;
        let stored = match &found.document {
            Some(document) => Some(self.stored(document)?),
            None => None,
        };
        let stamp = stamp_at(&found.now).ok_or_else(|| reply::missing("now"))?;
        Ok(Read { stored, stamp })
    }

    async fn write(&self, key: &str, before: Option<&String>, update: &Update) -> Result<Option<(String, Stamp)>> {
        match self.client.write_record(Write::new(key, before, &update.body)).await? {
            Outcome::Applied { version, at } => {
                let stamp = stamp_at(&at).ok_or_else(|| reply::missing("at"))?;
                Ok(Some((version, stamp)))
            }
            Outcome::Refused => Ok(None),
            Outcome::Unconfirmed => {
                let text = format!("another client changed {key:?} before MongoDB had confirmed a write; retry");
                Err(Error::new(ErrorKind::Unavailable, Effect::Unknown, text))
            }
        }
    }

    async fn keys(&self) -> Result<Vec<String>> {
        Ok(read_pages(|cursor| self.list_page(cursor)).await?.into_keys().collect())
    }

    async fn list_page(&self, after: Option<String>) -> Result<Page<String>> {
        self.page(after, PAGE_RECORDS).await
    }

    async fn pruning_page(&self, after: Option<String>, _idle: Duration) -> Result<Page<String>> {
        self.page(after, PRUNING_PAGE_RECORDS as i32).await
    }

    async fn delete(&self, key: &str, version: &String) -> Result<bool> {
        let is_old = doc! { "$lt": ["$at", { "$subtract": [now(), MIN_PRUNED_AGE.as_millis() as i64] }] };
        let query = doc! { "_id": key, "v": version, "$expr": is_old };
        let command = doc! { "findAndModify": self.name(), "query": query, "remove": true, "fields": { "v": 1 } };
        Ok(reply::matched(&self.client.write(command).await?)?.is_some())
    }

    fn reset_connections(&self) {
        self.client.reset();
    }

    fn hints(&self) -> StoreHints {
        let mut hints = StoreHints::default();
        hints.bounds_diagnosis = true;
        hints.timeout_hint = self.client.timeout_hint.get();
        hints
    }

    async fn diagnose(&self) -> Vec<Finding> {
        diagnose(&self.client).await
    }
}
