//! Reads the parts that several replies share.

use lock_core::{Error, ErrorExt as _, Result};
use mongodb::bson::{Bson, Document};

/// The documents in the first batch of a cursor.
pub(crate) fn batch(reply: &Document) -> Result<Vec<&Document>> {
    let cursor = reply.get_document("cursor").map_err(|_| missing("cursor"))?;
    documents(cursor, "firstBatch")
}

pub(crate) fn documents<'a>(parent: &'a Document, field: &str) -> Result<Vec<&'a Document>> {
    let array = parent.get_array(field).map_err(|_| missing(field))?;
    Ok(array.iter().filter_map(Bson::as_document).collect())
}

/// The document that a `findAndModify` has matched.
pub(crate) fn matched(reply: &Document) -> Result<Option<&Document>> {
    match reply.get("value") {
        Some(Bson::Document(document)) => Ok(Some(document)),
        Some(Bson::Null) => Ok(None),
        _ => Err(missing("value")),
    }
}

/// Returns true if this reply to `hello` is from `mongos`.
pub(crate) fn is_router(hello: &Document) -> bool {
    matches!(hello.get_str("msg"), Ok("isdbgrid"))
}

/// Returns true if this reply to `hello` is from neither a member of a replica set nor `mongos`.
pub(crate) fn is_standalone(hello: &Document) -> bool {
    // A member that has not loaded its configuration does not know the set's name.
    let is_member = hello.contains_key("setName") || hello.contains_key("isreplicaset");
    !is_member && !is_router(hello)
}

pub(crate) fn missing(field: &str) -> Error {
    Error::unexpected_reply(format!("a reply lacks a valid {field:?}; check that the server is MongoDB 5.0 or later"))
}
