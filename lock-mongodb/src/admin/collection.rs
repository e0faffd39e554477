//! Creates and checks the collection, and refuses one that would break exclusion.

use std::sync::Arc;

use lock_core::{Error, ErrorKind, Result};
use mongodb::bson::doc;

use crate::client::{Client, is_existing_collection, reply};

const ANOTHER: &str = "name another one with collection=NAME in the URL";

/// Returns true if the collection exists, and fails if it cannot hold locks.
pub(crate) async fn check(client: &Arc<Client>) -> Result<bool> {
    let name = &client.config.collection;
    let refuse = |problem: &str, remedy: &str| {
        let namespace = client.config.namespace();
        Err(Error::invalid_config(format!("the collection {namespace} {problem}; {remedy}")))
    };
    let listing = client.read(doc! { "listCollections": 1, "filter": { "name": name } }).await?;
    let Some(collection) = reply::batch(&listing)?.pop() else { return Ok(false) };
    if !matches!(collection.get_str("type"), Ok("collection")) {
        return refuse("is a view or a time series, which has no conditional update", ANOTHER);
    }
    let options = collection.get_document("options").map_err(|_| reply::missing("options"))?;
    if matches!(options.get_bool("capped"), Ok(true)) {
        return refuse("is capped, which deletes held locks", ANOTHER);
    }
    if options.contains_key("collation") {
        return refuse("has a collation, which can make different names equal", ANOTHER);
    }
    if options.contains_key("expireAfterSeconds") {
        return refuse("has a TTL, but only leasehold may delete locks", ANOTHER);
    }
    // A collection has at most 64 indexes, which fit in one batch.
    let indexes = client.read(doc! { "listIndexes": name }).await?;
    for index in reply::batch(&indexes)? {
        if index.contains_key("expireAfterSeconds") {
            let index = index.get_str("name").unwrap_or_default();
            let problem = format!("has the TTL index {index:?}, but only leasehold may delete locks");
            // Another library may depend on the index, but leaving a collection that is in use would split the locks.
            let remedy = format!(
                "if the collection is another program's, {ANOTHER}; if it is leasehold's alone, replace the index \
                 with `leasehold prune`"
            );
            return refuse(&problem, &remedy);
        }
    }
    Ok(true)
}

/// The first write would create it too, but its storage engine must be known before that.
pub(crate) async fn create(client: &Arc<Client>) -> Result<()> {
    match client.write(doc! { "create": &client.config.collection }).await {
        Ok(_) => Ok(()),
        // Somebody else was first, perhaps with other options.
        Err(error) if is_existing_collection(&error) => check(client).await.map(drop),
        Err(error) => Err(error),
    }
}

/// Fails while the server cannot confirm writes, although it may answer reads. A command would otherwise connect, and
/// then wait for its lock without a limit.
pub(crate) async fn check_writes(client: &Arc<Client>) -> Result<()> {
    // No record has an empty key. A write that changes nothing still waits until the server's last write is confirmed.
    let command = doc! {
        "findAndModify": &client.config.collection,
        "query": { "_id": "" },
        "update": [{ "$set": { "_id": "$_id" } }],
    };
    match client.write(command).await {
        Ok(_) => Ok(()),
        // A user who may only read can still inspect locks.
        Err(error) if error.kind() == ErrorKind::Denied => Ok(()),
        Err(error) => Err(error),
    }
}
