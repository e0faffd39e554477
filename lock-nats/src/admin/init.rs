//! Creates a bucket.

use jiff::Timestamp;
use lock_core::Result;
use serde_json::json;

use super::guarantees::check_settings;
use crate::client::Stream;

/// Creates the bucket, or checks the one that exists.
pub(crate) async fn init(stream: &Stream) -> Result<()> {
    if let Some(info) = stream.info().await? {
        return check_settings(&stream.bucket, &info.config);
    }
    let config = json!({
        "name": format!("KV_{}", stream.bucket),
        "description": "leasehold locks",
        "subjects": [stream.subject(">")],
        "storage": "file",
        // The sequence numbers then differ from those of an earlier bucket, whose writes may still be in flight.
        "first_seq": Timestamp::now().as_millisecond(),
        // The usual settings of a key-value bucket, so that other tools can show it.
        "max_msgs_per_subject": 1,
        "discard": "new",
        "allow_direct": true,
        "allow_rollup_hdrs": true,
        "deny_delete": true,
    });
    stream.create(config).await
}
