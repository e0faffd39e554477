//! Findings about a bucket that deletes the records, or keeps every version of them.
//!
//! They come from response headers, because reading the bucket's configuration would need further privileges.

use lock_core::{Finding, Result};

use crate::client::Client;
use crate::client::transport::Retention;

/// It is never rewritten, so it is the first object that a rule deletes.
const REALM: &str = "lh-realm";

pub(crate) async fn diagnose(client: &Client) -> Vec<Finding> {
    match sample(client).await {
        Ok(retention) => vec![lifecycle(retention), versioning(retention)],
        Err(error) => {
            let unchecked = |code| Finding::warning(code, format!("cannot be checked: {error}"));
            vec![unchecked("lifecycle"), unchecked("versioning")]
        }
    }
}

async fn sample(client: &Client) -> Result<Retention> {
    let of_realm = client.retention(REALM).await?;
    // The realm may be older than the versioning setting. A policy for single keys may refuse these two calls.
    if let Ok(Some(name)) = client.recent_object().await
        && let Ok(of_recent) = client.retention(&name).await
    {
        return Ok(Retention { expires: of_realm.expires || of_recent.expires, ..of_recent });
    }
    Ok(of_realm)
}

fn lifecycle(retention: Retention) -> Finding {
    if !retention.expires {
        return Finding::info("lifecycle", "the server announces no deletion of the records");
    }
    Finding::warning(
        "lifecycle",
        "a lifecycle rule expires the records, so fences will reject new tokens and jobs can run again; exclude the \
         prefix from that rule",
    )
}

fn versioning(retention: Retention) -> Finding {
    if !retention.is_versioned {
        return Finding::info("versioning", "the server reports no versions of the records");
    }
    Finding::warning(
        "versioning",
        "every renewal keeps a version, which costs storage and can slow writes; use storage without versioning, or \
         have old versions deleted",
    )
}
