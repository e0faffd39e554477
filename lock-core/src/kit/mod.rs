//! A kit for authors of stores: what several stores need and would otherwise each write by hand.
//!
//! It is less stable than the contract. A store need not use any of it.

pub(crate) mod address;
pub(crate) mod batcher;
pub(crate) mod certificate_refusal;
pub(crate) mod clock_offset;
pub(crate) mod concurrency_limit;
pub(crate) mod connection_pool;
pub(crate) mod duration;
pub(crate) mod holder_record;
pub(crate) mod idle_connections;
pub(crate) mod name_encoding;
pub(crate) mod news;
#[cfg(feature = "net")]
pub(crate) mod plain_question;
pub(crate) mod refuse_beside;
pub(crate) mod sessions;
pub(crate) mod single_flight;
pub mod sql;
pub(crate) mod text_file;

pub use self::address::host_and_port;
pub use self::batcher::{
    BatchExecutor, Batcher, OpQueue, PendingOp, Permit, Priority, ReplyReceiver, ReplySender, Submission, Taken,
    reply_channel,
};
pub use self::certificate_refusal::{certificate_refusal, suggest_certificate};
pub use self::clock_offset::ClockOffset;
pub use self::concurrency_limit::{ConcurrencyLimit, ConcurrencyPermit};
pub use self::connection_pool::{ConnectionPool, Connector, PooledConnection};
pub use self::duration::{TIMEOUT_RANGE, check_duration};
pub use self::holder_record::{HolderRecord, unix_seconds};
pub use self::idle_connections::IdleConnections;
pub use self::name_encoding::{decode_name, encode_name};
pub use self::news::has_news;
#[cfg(feature = "net")]
pub use self::plain_question::ask_plainly;
pub use self::refuse_beside::refuse_beside;
pub use self::sessions::{Heartbeat, SessionBackend, SessionHandle, Sessions};
pub use self::single_flight::SingleFlight;
pub use self::text_file::{read_secret, read_text};
pub use crate::open::likely_mistake::{MISTAKE_TARGET, duration_mistake, warn_of_mistake};
pub use crate::open::redact::{redact, redact_value, resembles_store_url};
pub use crate::sync::locked;
