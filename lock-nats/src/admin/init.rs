//! Creates a bucket.

use std::time::Duration;

use jiff::Timestamp;
use lock_core::kit::Retry;
use lock_core::{Effect, Error, ErrorExt as _, ErrorKind, Result};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::guarantees::check_settings;
use super::realm;
use crate::client::{Creation, Stream, StreamInfo};

/// How long attempts are repeated. Servers that are starting must elect a leader, and so must a new bucket.
const RETRY_TIME: Duration = Duration::from_secs(30);
/// A cluster without a leader drops requests silently, so the first attempt must not use up that time.
const ATTEMPT_TIME: Duration = Duration::from_secs(10);
/// How far the clock of the host that ran `init` may have been from the server's.
const MAX_CLOCK_DIFFERENCE: Duration = Duration::from_secs(60);

/// Creates the bucket, or checks the one that exists.
pub(crate) async fn init(stream: &Stream, response_timeout: Duration) -> Result<()> {
    let mut limit = response_timeout.min(ATTEMPT_TIME);
    let mut retry = Retry::new(Some(RETRY_TIME));
    loop {
        let delay = match timeout(limit, attempt(stream)).await {
            Ok(Ok(Creation::Exists)) => break,
            Ok(Ok(Creation::Unplaced(refusal))) => {
                // The other servers may still be starting. If they never come, the configuration is at fault.
                let outage = Error::refused(ErrorKind::Unavailable, refusal.to_string());
                retry.next_delay(&outage).map_err(|_| refusal)?
            }
            Ok(Err(error)) => retry.next_delay(&error)?,
            Err(_) => {
                stream.reset_connection();
                let servers = Vec::from_iter(stream.addresses()).join(",");
                let silence = Error::no_answer(format_args!("JetStream at {servers}"), limit, Effect::Unknown);
                // An attempt takes several round trips, so a slow server may only need more time.
                limit = response_timeout.max(ATTEMPT_TIME);
                retry.next_delay(&silence)?
            }
        };
        sleep(delay).await;
    }
    // This user may lack the permission to write keys. The next process that takes locks then does it.
    let _ = timeout(limit, realm::protect(stream)).await;
    Ok(())
}

/// Returns true if the bucket's sequence numbers start at its creation time, as `init` makes them.
///
/// That is false for a restored backup, and for a later copy of such a bucket's settings. Both repeat the numbers of
/// their original.
pub(crate) fn is_from_init(info: &StreamInfo) -> bool {
    let Ok(created) = u64::try_from(info.created.as_millisecond()) else { return false };
    Duration::from_millis(created.abs_diff(info.config.first_seq)) <= MAX_CLOCK_DIFFERENCE
}

async fn attempt(stream: &Stream) -> Result<Creation> {
    let Some(info) = stream.info().await? else { return stream.create(settings(stream)).await };
    check_settings(&stream.bucket, &info.config)?;
    Ok(Creation::Exists)
}

fn settings(stream: &Stream) -> Value {
    json!({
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
    })
}
