//! Protects the realm's record from two faults of older servers.
//!
//! - The realm ends with an ID, which is the bucket's creation time. Some servers change that time although the bucket
//!   keeps its data, so the record stores the ID in a header. Version 0.1.3 ignores the header, and computes the same
//!   realm until the time changes.
//! - Before 2.10.28 and 2.11.2, a restart empties a stream that still has the message numbered `first_seq`. The realm
//!   is the first record of a bucket, and would stay for ever, so it is written a second time.

use async_nats::HeaderMap;
use lock_core::Result;

use crate::client::{Entry, Stream, StreamInfo};

/// The key under which `lock-cas` keeps the realm.
pub(crate) const KEY: &str = "lh-realm";
/// Its value is `BUCKET/ID`, so that a copy in another bucket has another realm.
const HEADER: &str = "Leasehold-Bucket";

/// The ID of a realm that is created now.
pub(crate) fn current_id(info: &StreamInfo) -> String {
    format!("{:x}", info.created.as_microsecond())
}

/// The ID in the header of the realm's record.
pub(crate) fn stored_id<'a>(bucket: &str, entry: &'a Entry) -> Option<&'a str> {
    let (origin, id) = entry.header(HEADER)?.split_once('/')?;
    if origin == bucket { Some(id) } else { None }
}

/// The ID of the realm in this record.
pub(crate) fn id(bucket: &str, info: &StreamInfo, entry: &Entry) -> String {
    // Only a single server has the fault. In a cluster, a new time can mean a restored backup, whose tokens repeat.
    if info.is_in_cluster() {
        return current_id(info);
    }
    match stored_id(bucket, entry) {
        Some(id) => id.to_owned(),
        None => current_id(info),
    }
}

/// The headers for a write of the realm's record.
pub(crate) fn headers(bucket: &str, id: &str) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(HEADER, format!("{bucket}/{id}"));
    headers
}

pub(crate) fn is_protected(bucket: &str, info: &StreamInfo, entry: &Entry) -> bool {
    stored_id(bucket, entry).is_some() && entry.sequence != info.config.first_seq
}

/// Writes the realm's record again unless it is protected. The realm keeps its text.
pub(crate) async fn protect(stream: &Stream) -> Result<()> {
    let Some(entry) = stream.get(KEY).await? else { return Ok(()) };
    let Some(body) = &entry.body else { return Ok(()) };
    let info = stream.existing_info().await?;
    if is_protected(&stream.bucket, &info, &entry) {
        return Ok(());
    }
    let id = id(&stream.bucket, &info, &entry);
    // After a conflict, another process has done the same or replaced the realm.
    stream.put(KEY, entry.sequence, headers(&stream.bucket, &id), body).await?;
    Ok(())
}
