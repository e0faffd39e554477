//! Keeps the realm's record from being the first message of its bucket.
//!
//! Before 2.10.28 and 2.11.2, a restart empties a stream that still has the message numbered `first_seq`. The realm is
//! the first record of a bucket, and would stay for ever, so it is written a second time.

use lock_core::Result;

use crate::client::{Stream, StreamInfo};

/// The key under which `lock-cas` keeps the realm.
pub(crate) const KEY: &str = "lh-realm";

/// The end of the realm's text: the bucket's creation time.
///
/// Some servers change that time although the bucket keeps its data. It must not be stored to hide that, because a
/// restored backup shows the same change, and its tokens repeat. A single server before 2.15 writes its own start time
/// there, both when a stream is edited and into a backup.
pub(crate) fn id(info: &StreamInfo) -> String {
    format!("{:x}", info.created.as_microsecond())
}

pub(crate) fn is_first_message(info: &StreamInfo, sequence: u64) -> bool {
    sequence == info.config.first_seq
}

/// Writes the realm's record again if it is the first message. The realm keeps its text.
pub(crate) async fn protect(stream: &Stream) -> Result<()> {
    let Some(entry) = stream.get(KEY).await? else { return Ok(()) };
    let Some(body) = &entry.body else { return Ok(()) };
    let info = stream.existing_info().await?;
    if is_first_message(&info, entry.sequence) {
        // After a conflict, another process has done the same or replaced the realm.
        stream.put(KEY, entry.sequence, body).await?;
    }
    Ok(())
}
