//! [`Write`]: the conditional write of one record, and the commands that carry it.
//!
//! A single write is a `findAndModify`, which returns the resulting document. Several share one `update`, whose reply only
//! counts the changed documents, so a query then finds out which they are. Each write has a new random version:
//!
//! - A write was **applied** if its document has that version.
//! - The others were **refused** if the applied ones account for every change.
//! - Otherwise another client has already replaced an applied write. Nothing shows which, so the others are
//!   **unconfirmed**. They are treated like writes whose reply was lost: sent again, and then recognised by the ID in
//!   their body.

use lock_core::Result;
use mongodb::bson::{Bson, Document, Uuid, doc};

use super::lookup::{now, only_committed};
use super::reply;

#[derive(Clone)]
pub(crate) struct Write {
    key: String,
    /// The version to replace, or `None` to create the record.
    before: Option<String>,
    version: String,
    body: String,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Outcome {
    /// `at` is the server's clock during the write.
    Applied {
        version: String,
        at: Bson,
    },
    Refused,
    Unconfirmed,
}

impl Write {
    pub(crate) fn new(key: &str, before: Option<&String>, body: &str) -> Write {
        Write { key: key.to_owned(), before: before.cloned(), version: Uuid::new().to_string(), body: body.to_owned() }
    }

    fn filter(&self) -> Document {
        match &self.before {
            Some(before) => doc! { "_id": &self.key, "v": before },
            None => doc! { "_id": &self.key },
        }
    }

    fn pipeline(&self) -> Vec<Document> {
        let fields = doc! { "v": &self.version, "body": { "$literal": &self.body }, "at": now() };
        if self.before.is_some() {
            return vec![doc! { "$set": fields }];
        }
        // An existing document stays as it is. A duplicate-key error would hide a missed write concern.
        let is_new = doc! { "$eq": ["$$ROOT", { "_id": "$_id" }] };
        let created = doc! { "$mergeObjects": ["$$ROOT", fields] };
        vec![doc! { "$replaceWith": { "$cond": [is_new, created, "$$ROOT"] } }]
    }

    /// The command for this write alone.
    pub(super) fn find_and_modify(&self, collection: &str) -> Document {
        doc! {
            "findAndModify": collection,
            "query": self.filter(),
            "update": self.pipeline(),
            "upsert": self.before.is_none(),
            "new": true,
            "fields": { "v": 1, "at": 1 },
        }
    }

    /// Reads the reply to [`find_and_modify`](Write::find_and_modify).
    pub(super) fn outcome(&self, answer: &Document) -> Result<Outcome> {
        match reply::matched(answer)? {
            Some(document) if self.has_produced(document) => self.applied(document),
            _ => Ok(Outcome::Refused),
        }
    }

    fn has_produced(&self, document: &Document) -> bool {
        document.get_str("v").is_ok_and(|version| version == self.version)
    }

    fn applied(&self, document: &Document) -> Result<Outcome> {
        let at = document.get("at").ok_or_else(|| reply::missing("at"))?;
        Ok(Outcome::Applied { version: self.version.clone(), at: at.clone() })
    }
}

/// The command for several writes.
pub(super) fn update(collection: &str, writes: &[&Write]) -> Document {
    let mut updates = Vec::new();
    for write in writes {
        updates.push(doc! { "q": write.filter(), "u": write.pipeline(), "upsert": write.before.is_none() });
    }
    doc! { "update": collection, "updates": updates, "ordered": false }
}

/// The number of documents that an [`update`] has replaced or created.
pub(super) fn count_changes(answer: &Document) -> Result<usize> {
    let replaced = answer.get_i32("nModified").ok().and_then(|count| usize::try_from(count).ok());
    let replaced = replaced.ok_or_else(|| reply::missing("nModified"))?;
    let created = answer.get_array("upserted").map_or(0, Vec::len);
    Ok(replaced + created)
}

/// The query for the versions that the documents of these writes have now.
pub(super) fn versions_query(collection: &str, writes: &[&Write]) -> Document {
    let keys: Vec<&str> = writes.iter().map(|write| write.key.as_str()).collect();
    only_committed(doc! {
        "find": collection,
        "filter": { "_id": { "$in": keys } },
        "projection": { "v": 1, "at": 1 },
        "singleBatch": true,
    })
}

/// Decides each write of an [`update`], from its number of changes and the documents that a later query has found.
pub(super) fn outcomes(writes: &[&Write], changes: usize, documents: &[&Document]) -> Result<Vec<Outcome>> {
    let document_of = |write: &Write| documents.iter().find(|document| write.has_produced(document));
    let confirmed = writes.iter().filter(|write| document_of(write).is_some()).count();
    let mut outcomes = Vec::new();
    for write in writes {
        outcomes.push(match document_of(write) {
            Some(document) => write.applied(document)?,
            None if confirmed == changes => Outcome::Refused,
            None => Outcome::Unconfirmed,
        });
    }
    Ok(outcomes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_is_refused_only_if_others_account_for_every_change() -> Result<()> {
        let first = Write::new("a", None, "");
        let second = Write::new("b", None, "");
        let own = doc! { "_id": "a", "v": &first.version, "at": 7_i64 };
        let foreign = doc! { "_id": "b", "v": "of another client", "at": 8_i64 };
        let decide = |changes| outcomes(&[&first, &second], changes, &[&foreign, &own]);
        let applied = Outcome::Applied { version: first.version.clone(), at: Bson::Int64(7) };
        assert_eq!(decide(1)?, [applied.clone(), Outcome::Refused]);
        assert_eq!(decide(2)?, [applied.clone(), Outcome::Unconfirmed]);
        // A proxy has sent the command twice, and the reply is that of the copy.
        assert_eq!(decide(0)?, [applied, Outcome::Unconfirmed]);
        Ok(())
    }
}
