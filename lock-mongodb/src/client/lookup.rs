//! The query that reads several records at once, together with the server's clock.

use lock_core::Result;
use mongodb::bson::{Bson, Document, doc};

use super::reply;

/// A command or its reply is one document of at most 16 MiB, and a record has up to 256 KiB.
pub(super) const MAX_KEYS: usize = 60;

/// What a query has found for one key.
pub(crate) struct Lookup {
    pub(crate) document: Option<Document>,
    /// The server's clock during the query.
    pub(crate) now: Bson,
}

/// The reply to a [`query`].
pub(super) struct Found {
    documents: Vec<Document>,
    now: Bson,
}

/// Makes a query see only what a failover cannot roll back. A grant could otherwise rest on a lost write.
///
/// `linearizable` would cost as much as a write. A standalone server shows unsynced writes, but that grants nothing: the
/// conflict before such a read waits for the sync.
pub(crate) fn only_committed(mut query: Document) -> Document {
    query.insert("readConcern", doc! { "level": "majority" });
    query
}

/// An expression for the server's clock, in Unix milliseconds.
pub(crate) fn now() -> Document {
    doc! { "$toLong": "$$NOW" }
}

pub(super) fn query(collection: &str, keys: Vec<&str>) -> Document {
    // `$facet` yields a row for the clock even if nothing matches.
    let pipeline = vec![
        doc! { "$match": { "_id": { "$in": keys } } },
        doc! { "$facet": { "found": [{ "$project": { "v": 1, "body": 1 } }] } },
        doc! { "$set": { "now": "$$NOW" } },
    ];
    only_committed(doc! { "aggregate": collection, "pipeline": pipeline, "cursor": {} })
}

impl Found {
    /// Returns `None` if the reply has no row, which is how `mongos` reports a missing database.
    pub(super) fn parse(answer: &Document) -> Result<Option<Found>> {
        let Some(row) = reply::batch(answer)?.pop() else { return Ok(None) };
        let documents = reply::documents(row, "found")?.into_iter().cloned().collect();
        let now = row.get("now").ok_or_else(|| reply::missing("now"))?.clone();
        Ok(Some(Found { documents, now }))
    }

    /// No documents, at the time of this reply to `hello`.
    pub(super) fn nothing(hello: &Document) -> Result<Found> {
        let now = hello.get("localTime").ok_or_else(|| reply::missing("localTime"))?.clone();
        Ok(Found { documents: Vec::new(), now })
    }

    pub(super) fn get(&self, key: &str) -> Lookup {
        let document = self.documents.iter().find(|document| document.get_str("_id").is_ok_and(|id| id == key));
        Lookup { document: document.cloned(), now: self.now.clone() }
    }
}
