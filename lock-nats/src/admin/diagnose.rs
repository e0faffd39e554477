//! The findings about the bucket's servers, replicas and limits.

use std::time::Duration;

use futures_util::future::{join, join_all};
use lock_core::{Effect, Error, ErrorExt as _, Finding, Result};
use tokio::time::timeout;

use crate::client::{FREE_SPACE, Replica, ServerDetails, Stream, StreamInfo};

/// The largest record that `lock-cas` writes. A message also has headers.
const MAX_RECORD_BYTES: u64 = 256 * 1024;
/// A replica answers its leader every second, but the server can take minutes to report it as offline.
const MAX_REPLICA_SILENCE: Duration = Duration::from_secs(5);
const NEARLY_FULL_PERCENT: u64 = 90;

/// What one of the URL's servers has answered.
struct Endpoint {
    server: ServerDetails,
    info: StreamInfo,
}

/// Checks the bucket, and gives each of the URL's servers `limit` to answer.
pub(crate) async fn diagnose(stream: &Stream, limit: Duration) -> Vec<Finding> {
    let addresses = stream.addresses();
    let endpoints = join_all(addresses.iter().map(|address| ask(stream, address, limit)));
    let (endpoints, info) = join(endpoints, stream.existing_info()).await;

    let mut findings = Vec::new();
    match &info {
        Ok(info) => {
            findings.push(replica_count(info));
            findings.extend(info.cluster.replicas.iter().map(replica));
            findings.push(failover(info));
            findings.push(capacity(info));
            findings.push(max_message_size(&stream.bucket, info));
        }
        Err(error) => findings.push(Finding::warning("replicas", format!("cannot be checked: {error}"))),
    }
    for (address, answer) in addresses.into_iter().zip(endpoints) {
        match answer {
            Ok(answer) => {
                findings.push(max_payload(&answer.server).about(address));
                findings.push(endpoint(&answer, info.as_ref().ok()).about(address));
                findings.push(version(&answer).about(address));
                findings.push(creation_time(&answer).about(address));
            }
            Err(error) => findings.push(Finding::warning("endpoint", error.to_string()).about(address)),
        }
    }
    findings
}

/// A server that is cut off from the others still accepts clients, so it must also describe the bucket.
async fn ask(stream: &Stream, address: &str, limit: Duration) -> Result<Endpoint> {
    // The handle's own connection can only be to this server if the URL lists no other.
    let dedicated = (stream.addresses().len() > 1).then(|| stream.through(address));
    let stream = dedicated.as_ref().unwrap_or(stream);
    let calls = async {
        let server = stream.server().await?;
        let info = stream.existing_info().await?;
        Ok(Endpoint { server, info })
    };
    match timeout(limit, calls).await {
        Ok(answer) => answer,
        Err(_) => Err(Error::no_answer(format_args!("NATS at {address}"), limit, Effect::None)),
    }
}

fn endpoint(answer: &Endpoint, expected: Option<&StreamInfo>) -> Finding {
    if answer.info.lacks_leader() {
        return Finding::warning("endpoint", "it knows no leader of the bucket; check its routes to the other servers");
    }
    if expected.is_some_and(|expected| expected.created != answer.info.created) {
        let text =
            "it has another bucket of this name, so a lock can have two holders; list the servers of one cluster only";
        return Finding::error("endpoint", text);
    }
    Finding::info("endpoint", "it serves the bucket")
}

fn version(answer: &Endpoint) -> Finding {
    let Endpoint { server, info } = answer;
    let text = format!("NATS {}", server.version);
    let has_first_message = info.messages > 0 && info.first_sequence == info.config.first_seq;
    let purges_at_start = matches!(server.version_numbers()[..], [2, 10, 0..28, ..] | [2, 11, 0..2, ..]);
    if has_first_message && purges_at_start {
        let remedy = "run `leasehold init`, or upgrade it to 2.10.28, 2.11.2 or later";
        return Finding::warning("version", format!("{text} empties this bucket when it restarts; {remedy}"));
    }
    Finding::info("version", text)
}

fn replica_count(info: &StreamInfo) -> Finding {
    if info.lacks_leader() {
        return Finding::error("replicas", "the bucket has no leader; start a majority of its servers");
    }
    // The list omits the leader.
    let placed = info.cluster.replicas.len() + 1;
    match info.config.num_replicas {
        0 | 1 => {
            Finding::info("replicas", "the bucket has one replica, so locks are unavailable while its server is down")
        }
        2 => Finding::warning("replicas", "the bucket has two replicas, and needs both; use three"),
        count if placed < count as usize => {
            Finding::warning("replicas", format!("the bucket has only {placed} of its {count} replicas; add a server"))
        }
        count => Finding::info("replicas", format!("the bucket has {count} replicas, and needs a majority of them")),
    }
}

fn replica(replica: &Replica) -> Finding {
    let silence = Duration::from_nanos(replica.active.max(0).unsigned_abs());
    let was_never_seen = silence.is_zero() && !replica.current;
    let finding = if replica.offline || was_never_seen || silence > MAX_REPLICA_SILENCE {
        Finding::warning("replicas", "this replica does not answer the leader; start its server, or check its routes")
    } else if replica.current {
        Finding::info("replicas", "this replica is up to date")
    } else {
        // On a busy bucket, a healthy replica is often behind.
        Finding::info("replicas", format!("this replica is {} operations behind", replica.lag))
    };
    finding.about(&replica.name)
}

/// This only advises, because a warning would fail the health checks of working deployments.
fn failover(info: &StreamInfo) -> Finding {
    let text = if info.config.num_replicas < 3 {
        "none, so locks are unavailable while a server of the bucket is down"
    } else {
        "replacing a lost leader can stop writes for about 10s; leases need a TTL of at least 30s to survive that"
    };
    Finding::info("failover", text)
}

fn capacity(info: &StreamInfo) -> Finding {
    let mut usage = Vec::new();
    let mut is_nearly_full = false;
    for (used, limit, unit) in
        [(info.bytes, info.config.max_bytes, "bytes"), (info.messages, info.config.max_msgs, "messages")]
    {
        let Ok(limit @ 1..) = u64::try_from(limit) else { continue };
        usage.push(format!("{used} of {limit} {unit}"));
        if used.saturating_mul(100) / limit >= NEARLY_FULL_PERCENT {
            is_nearly_full = true;
        }
    }
    if usage.is_empty() {
        let text = format!("the bucket uses {} bytes; only the account and the servers limit it", info.bytes);
        return Finding::info("capacity", text);
    }
    let text = format!("the bucket uses {}", usage.join(" and "));
    if is_nearly_full {
        return Finding::warning("capacity", format!("{text}, and leases end when it is full; {FREE_SPACE}"));
    }
    Finding::info("capacity", text)
}

/// This is no warning, because exclusion holds, and a fence reports the new realm.
fn creation_time(answer: &Endpoint) -> Finding {
    let Endpoint { server, info } = answer;
    if info.is_in_cluster() || server.version_numbers() >= vec![2, 15] {
        return Finding::info("creation-time", "an edit of the bucket keeps its creation time, and so the realm");
    }
    let text = format!(
        "on a single server before 2.15, such as this {}, an edit of the bucket can start a new realm at the next \
         restart, which fences must then adopt; upgrade to 2.15 before you edit the bucket",
        server.version
    );
    Finding::info("creation-time", text)
}

fn max_message_size(bucket: &str, info: &StreamInfo) -> Finding {
    let Ok(limit @ 1..) = u64::try_from(info.config.max_msg_size) else {
        return Finding::info("record-size", "the bucket has no max_msg_size");
    };
    record_size("max_msg_size", limit, &format!("run `nats stream edit KV_{bucket} --max-msg-size=-1`"))
}

fn max_payload(server: &ServerDetails) -> Finding {
    record_size("max_payload", server.max_payload as u64, "raise it to 1MB")
}

fn record_size(setting: &str, limit: u64, remedy: &str) -> Finding {
    let text = format!("{setting} is {limit} bytes");
    if limit > MAX_RECORD_BYTES {
        return Finding::info("record-size", text);
    }
    Finding::warning("record-size", format!("{text}, but a lock's record can grow to 256 KiB; {remedy}"))
}
