//! [`Collection`]: the backend. Each record is a document with these fields:
//!
//! - `_id`: the key.
//! - `v`: the version, which is random.
//! - `body`: the record's text.
//! - `at`: the server's time of the write, in Unix milliseconds. It is not a date, so no TTL index can expire it.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use lock_cas::{Backend, PRUNING_PAGE_RECORDS, Page, Read, Stamp, Stored, Update, read_pages};
use lock_core::{Error, ErrorKind, Finding, Result, StoreHints, async_trait};
use mongodb::bson::{Bson, Document, Uuid, doc};

use crate::admin::diagnose::diagnose;
use crate::client::{Client, only_committed, reply};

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

    /// Runs `findAndModify`, and returns the `v` and `at` of the document that it matched.
    async fn find_and_modify(&self, arguments: Document) -> Result<Option<Document>> {
        let mut command = doc! { "findAndModify": self.name(), "fields": { "v": 1, "at": 1 } };
        command.extend(arguments);
        match self.client.write(command).await?.remove("value") {
            Some(Bson::Document(document)) => Ok(Some(document)),
            Some(Bson::Null) => Ok(None),
            _ => Err(reply::missing("value")),
        }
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

/// An expression for the server's clock, in Unix milliseconds.
fn now() -> Document {
    doc! { "$toLong": "$$NOW" }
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
        let version = Uuid::new().to_string();
        let fields = doc! { "v": &version, "body": { "$literal": &update.body }, "at": now() };
        let arguments = match before {
            Some(before) => doc! { "query": { "_id": key, "v": before }, "update": [{ "$set": fields }], "new": true },
            None => {
                // An existing document stays as it is. A duplicate-key error would hide a missed write concern.
                let is_new = doc! { "$eq": ["$$ROOT", { "_id": "$_id" }] };
                let created = doc! { "$mergeObjects": ["$$ROOT", fields] };
                let create = doc! { "$replaceWith": { "$cond": [is_new, created, "$$ROOT"] } };
                doc! { "query": { "_id": key }, "update": [create], "upsert": true, "new": true }
            }
        };
        let Some(after) = self.find_and_modify(arguments).await? else { return Ok(None) };
        if after.get_str("v").ok() != Some(&version) {
            return Ok(None);
        }
        Ok(Some((version, stamp_in(&after, "at")?)))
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
        let arguments = doc! { "query": { "_id": key, "v": version, "$expr": is_old }, "remove": true };
        Ok(self.find_and_modify(arguments).await?.is_some())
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
