//! [`Stream`]: the JetStream calls on the stream behind a bucket.
//!
//! The key-value API of `async-nats` is not used: it reads from any replica, and omits the server's clock.
//!
//! | call | requests |
//! |---|---|
//! | read | `STREAM.MSG.GET`, which only the leader answers |
//! | write | a publish with `Nats-Expected-Last-Subject-Sequence` |
//! | delete | `STREAM.PURGE` of the subject up to a sequence number, which leaves a later write alone |
//! | page for pruning | `STREAM.MSG.GET` with `next_by_subj`, or for several sequence numbers at once |
//! | watch | a subscription to the subject |

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use async_nats::header::NATS_EXPECTED_LAST_SUBJECT_SEQUENCE;
use async_nats::{HeaderMap, Request, Subscriber};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use jiff::Timestamp;
use lock_core::kit::Cause;
use lock_core::{Effect, Error, ErrorExt as _, ErrorKind, Result};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::connection::ServerDetails;
use super::description::{Cluster, StreamConfig, StreamInfo};
use super::servers::Servers;
use crate::config::Config;

/// A server drops all its pending API requests, also those of other clients, when it has 10,000.
const MAX_REQUESTS: usize = 512;

/// The remedy for full storage. `--idle` alone would also delete the records that keep jobs from running twice.
pub(crate) const FREE_SPACE: &str = "remove unused names with `leasehold prune --idle 1h`, or raise the storage limit";

const ACCOUNT_FULL: u32 = 10002;
const NO_PEERS: u32 = 10005;
const SERVER_FULL: u32 = 10023;
const NO_MESSAGE: u32 = 10037;
const NOT_ENABLED_FOR_ACCOUNT: u32 = 10039;
const MESSAGE_TOO_LARGE: u32 = 10054;
const STREAM_EXISTS: u32 = 10058;
const STREAM_NOT_FOUND: u32 = 10059;
const WRONG_LAST_SEQUENCE: u32 = 10071;
const NOT_CLUSTERED: u32 = 10074;
const NOT_ENABLED: u32 = 10076;
const STORE_FAILED: u32 = 10077;
const WRITE_IN_PROGRESS: u32 = 10164;

pub(crate) struct Stream {
    pub(crate) bucket: String,
    servers: Arc<Servers>,
    requests: Semaphore,
}

/// The server's answer to the creation of a bucket.
pub(crate) enum Creation {
    Exists,
    /// Too few servers can take a replica.
    Unplaced(Error),
}

/// The last message of a key.
pub(crate) struct Entry {
    pub(crate) key: String,
    pub(crate) sequence: u64,
    /// The server's clock when it stored the message.
    pub(crate) written: SystemTime,
    /// `None` for the marker that deleting a key leaves.
    pub(crate) body: Option<String>,
}

/// The fields of all the replies. Each call uses a few.
#[derive(Deserialize)]
struct Reply {
    error: Option<ApiError>,
    seq: Option<u64>,
    message: Option<StoredMessage>,
    config: Option<StreamConfig>,
    created: Option<String>,
    ts: Option<String>,
    state: Option<State>,
    cluster: Option<Cluster>,
    total: Option<usize>,
    purged: Option<u64>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ApiError {
    code: u16,
    err_code: u32,
    description: String,
}

#[derive(Deserialize)]
struct StoredMessage {
    subject: String,
    seq: u64,
    time: String,
    data: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct State {
    first_seq: u64,
    last_seq: u64,
    bytes: u64,
    messages: u64,
    subjects: BTreeMap<String, u64>,
}

impl Reply {
    fn has_error(&self, code: u32) -> bool {
        self.error.as_ref().is_some_and(|error| error.err_code == code)
    }
}

impl Stream {
    /// Prepares the calls. The first one connects.
    pub(crate) fn new(config: &Config) -> Result<Stream> {
        let servers = Arc::new(Servers::new(config)?);
        Ok(Stream { bucket: config.bucket.clone(), servers, requests: Semaphore::new(MAX_REQUESTS) })
    }

    /// The same bucket, on a dedicated connection to this server.
    pub(crate) fn through(&self, address: &str) -> Stream {
        let servers = Arc::new(self.servers.only(address));
        Stream { bucket: self.bucket.clone(), servers, requests: Semaphore::new(MAX_REQUESTS) }
    }

    pub(crate) fn addresses(&self) -> BTreeSet<&str> {
        self.servers.addresses.iter().map(String::as_str).collect()
    }

    /// Describes the server that calls go to.
    pub(crate) async fn server(&self) -> Result<ServerDetails> {
        Ok(self.servers.connection().await?.server())
    }

    pub(crate) fn subject(&self, key: &str) -> String {
        format!("$KV.{}.{key}", self.bucket)
    }

    pub(crate) fn timeout_hint(&self) -> Option<String> {
        self.servers.timeout_hint.get()
    }

    pub(crate) fn reset_connection(&self) {
        self.servers.reset();
    }

    /// Returns `None` if the bucket does not exist.
    pub(crate) async fn info(&self) -> Result<Option<StreamInfo>> {
        let reply = self.call("INFO", &json!({}), Effect::None).await?;
        if reply.has_error(STREAM_NOT_FOUND) {
            return Ok(None);
        }
        self.check(&reply, Effect::None)?;
        let state = reply.state.unwrap_or_default();
        Ok(Some(StreamInfo {
            config: required(reply.config, "config")?,
            created: required(reply.created.and_then(|text| text.parse().ok()), "created")?,
            now: required(reply.ts.and_then(|text| system_time(&text)), "ts")?,
            first_sequence: state.first_seq,
            last_sequence: state.last_seq,
            bytes: state.bytes,
            messages: state.messages,
            cluster: reply.cluster.unwrap_or_default(),
        }))
    }

    /// As [`info`](Stream::info), and fails if the bucket does not exist.
    pub(crate) async fn existing_info(&self) -> Result<StreamInfo> {
        self.info().await?.ok_or_else(|| self.missing())
    }

    /// Reads a key from the leader.
    pub(crate) async fn get(&self, key: &str) -> Result<Option<Entry>> {
        self.message(json!({ "last_by_subj": self.subject(key) })).await
    }

    /// Reads the message with this sequence number, unless it has been replaced or removed.
    pub(crate) async fn get_at(&self, sequence: u64) -> Result<Option<Entry>> {
        self.message(json!({ "seq": sequence })).await
    }

    /// Reads the oldest message with at least this sequence number.
    pub(crate) async fn get_from(&self, sequence: u64) -> Result<Option<Entry>> {
        self.message(json!({ "seq": sequence, "next_by_subj": self.subject(">") })).await
    }

    async fn message(&self, request: Value) -> Result<Option<Entry>> {
        let reply = self.call("MSG.GET", &request, Effect::None).await?;
        if reply.has_error(NO_MESSAGE) {
            return Ok(None);
        }
        self.check(&reply, Effect::None)?;
        let message = required(reply.message, "message")?;
        let body = match message.data {
            Some(data) => Some(decode_text(&data)?),
            None => None,
        };
        let key = message.subject.strip_prefix(&self.subject("")).unwrap_or_default().to_owned();
        let written = required(system_time(&message.time), "time")?;
        Ok(Some(Entry { key, sequence: message.seq, written, body }))
    }

    /// Writes a key if its last message has this sequence number, which is zero if it has none. Returns the new number,
    /// or `None` after a conflict.
    pub(crate) async fn put(&self, key: &str, expected: u64, body: &str) -> Result<Option<u64>> {
        let mut headers = HeaderMap::new();
        headers.insert(NATS_EXPECTED_LAST_SUBJECT_SEQUENCE, expected.to_string());
        let request = Request::new().headers(headers).payload(body.to_owned().into());
        let reply = self.send(&self.subject(key), request, Effect::Unknown).await?;
        if reply.has_error(WRONG_LAST_SEQUENCE) || reply.has_error(WRITE_IN_PROGRESS) {
            return Ok(None);
        }
        self.check(&reply, Effect::Unknown)?;
        required(reply.seq, "seq").map(Some)
    }

    /// Removes a key's messages up to this sequence number, and returns true if there were any. A later write stays.
    pub(crate) async fn purge(&self, key: &str, sequence: u64) -> Result<bool> {
        let request = json!({ "filter": self.subject(key), "seq": sequence.saturating_add(1) });
        let reply = self.call("PURGE", &request, Effect::Unknown).await?;
        self.check(&reply, Effect::Unknown)?;
        Ok(required(reply.purged, "purged")? > 0)
    }

    /// Returns one page of keys, and the offset of the next if there is one. The server chooses its size.
    pub(crate) async fn keys_from(&self, offset: usize) -> Result<(Vec<String>, Option<usize>)> {
        let request = json!({ "subjects_filter": self.subject(">"), "offset": offset });
        let reply = self.call("INFO", &request, Effect::None).await?;
        self.check(&reply, Effect::None)?;
        let subjects = required(reply.state, "state")?.subjects;
        let end = offset + subjects.len();
        let has_more = !subjects.is_empty() && end < reply.total.unwrap_or(0);
        let prefix = self.subject("");
        let keys = subjects.keys().filter_map(|subject| subject.strip_prefix(&prefix)).map(str::to_owned).collect();
        Ok((keys, has_more.then_some(end)))
    }

    /// Creates the stream unless it exists, with three replicas in a cluster.
    pub(crate) async fn create(&self, mut config: Value) -> Result<Creation> {
        config["num_replicas"] = 3.into();
        let mut reply = self.call("CREATE", &config, Effect::Unknown).await?;
        if reply.has_error(NOT_CLUSTERED) {
            config["num_replicas"] = 1.into();
            reply = self.call("CREATE", &config, Effect::Unknown).await?;
        }
        match self.check(&reply, Effect::Unknown) {
            Ok(()) => Ok(Creation::Exists),
            Err(_) if reply.has_error(STREAM_EXISTS) => Ok(Creation::Exists),
            Err(error) if reply.has_error(NO_PEERS) => Ok(Creation::Unplaced(error)),
            Err(error) => Err(error),
        }
    }

    /// Runs `listen` on a subscription to the writes that clients send for a key.
    pub(crate) async fn with_subscription<F>(&self, key: &str, listen: impl FnOnce(Subscriber) -> F) -> Result<()>
    where
        F: Future<Output = Result<()>>,
    {
        self.servers.connection().await?.with_subscription(&self.subject(key), listen).await
    }

    fn missing(&self) -> Error {
        Error::invalid_config(format!("the bucket {:?} does not exist; create it with `leasehold init`", self.bucket))
            .with_cause(Cause::UnusedStore)
    }

    async fn call(&self, operation: &str, request: &Value, effect: Effect) -> Result<Reply> {
        let subject = format!("$JS.API.STREAM.{operation}.KV_{}", self.bucket);
        self.send(&subject, Request::new().payload(request.to_string().into()), effect).await
    }

    async fn send(&self, subject: &str, request: Request, effect: Effect) -> Result<Reply> {
        let _permit = self.requests.acquire().await;
        let connection = self.servers.connection().await?;
        // Another server may reach the leader, and a new login may have more permissions.
        let message = connection.request(subject, request, effect).await.inspect_err(|_| self.servers.reset())?;
        serde_json::from_slice(&message.payload)
            .map_err(|error| Error::unexpected_reply(format!("the reply to {subject} is not from JetStream: {error}")))
    }

    fn check(&self, reply: &Reply, effect: Effect) -> Result<()> {
        let Some(error) = &reply.error else { return Ok(()) };
        let text = format!("NATS refused a call on the bucket {:?}: {:?}", self.bucket, error.description);
        let misconfigured =
            |remedy: &str| Err(Error::new(ErrorKind::InvalidConfig, effect, format!("{text}; {remedy}")));
        match error.err_code {
            STREAM_NOT_FOUND => Err(self.missing()),
            NOT_ENABLED | NOT_ENABLED_FOR_ACCOUNT => {
                Err(Error::invalid_config(format!("{text}; enable JetStream for the server and the account")))
            }
            NO_PEERS => misconfigured("start three servers with free storage, or create the bucket with `nats kv add`"),
            MESSAGE_TOO_LARGE => misconfigured(&format!("run `nats stream edit KV_{} --max-msg-size=-1`", self.bucket)),
            ACCOUNT_FULL => misconfigured(FREE_SPACE),
            // The leader has answered, so another connection would not help.
            SERVER_FULL | STORE_FAILED => {
                Err(Error::new(ErrorKind::Unavailable, effect, format!("{text}; if storage is full, {FREE_SPACE}")))
            }
            // The codes are those of HTTP.
            _ if error.code >= 500 || error.code == 429 => {
                self.servers.reset();
                Err(Error::new(ErrorKind::Unavailable, effect, text))
            }
            _ => misconfigured("check the limits of the bucket and the account"),
        }
    }
}

fn decode_text(base64: &str) -> Result<String> {
    let bytes = required(BASE64_STANDARD.decode(base64).ok(), "data")?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn system_time(text: &str) -> Option<SystemTime> {
    let micros = u64::try_from(text.parse::<Timestamp>().ok()?.as_microsecond()).ok()?;
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_micros(micros))
}

fn required<T>(field: Option<T>, name: &str) -> Result<T> {
    field.ok_or_else(|| Error::unexpected_reply(format!("a reply from JetStream has no valid {name:?}")))
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream").field("bucket", &self.bucket).finish_non_exhaustive()
    }
}
