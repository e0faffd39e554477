//! Parsing of script replies.

use std::time::Duration;

use lock_core::Holder;
use redis::Value;

use super::record::LockValue;

/// The reply to a request or a conversion.
pub(crate) enum Outcome {
    /// `raised` means that the counter had fallen behind, and was set above the highest token known here.
    Granted { token: u64, raised: bool },
    /// `share_limit` is that of the current holder, and `counter` the value of the token counter, or 0.
    Held { by: LockValue, share_limit: u32, remaining: Option<Duration>, counter: u64 },
    /// Another claim is waiting for the sharers to leave, and keeps new ones out.
    Marked { waiting: Option<Holder>, remaining: Option<Duration> },
    /// The holders leave room, but this queue entry comes first.
    Reserved { entry: String },
    /// The request was withdrawn before the server ran it.
    Withdrawn,
    /// An operator has removed the claim from the queue.
    Evicted,
    /// The lease cannot be converted.
    Refused,
}

impl Outcome {
    /// Returns `None` for a malformed reply.
    pub(crate) fn parse(reply: &Value) -> Option<Outcome> {
        // The common reply is a bare token, if it is exact as a Lua number.
        if let Value::Int(token) = reply {
            return Some(Outcome::Granted { token: u64::try_from(*token).ok()?, raised: false });
        }
        Some(match (status(reply)?, reply.as_sequence()?) {
            ("granted", [_, token, Value::Int(raised)]) => {
                Outcome::Granted { token: parsed(token)?, raised: *raised == 1 }
            }
            ("held", [_, Value::BulkString(value), Value::Int(pttl), rest @ ..]) => Outcome::Held {
                by: LockValue::parse(value),
                remaining: remaining_from_pttl(*pttl),
                counter: rest.first().and_then(parsed).unwrap_or(0),
                share_limit: rest.get(1).and_then(parsed).unwrap_or(1),
            },
            ("marked", [_, waiting, Value::Int(pttl)]) => {
                Outcome::Marked { waiting: parsed(waiting), remaining: remaining_from_pttl(*pttl) }
            }
            ("reserved", [_, Value::BulkString(entry)]) => {
                Outcome::Reserved { entry: String::from_utf8_lossy(entry).into_owned() }
            }
            ("withdrawn", _) => Outcome::Withdrawn,
            ("evicted", _) => Outcome::Evicted,
            ("refused", _) => Outcome::Refused,
            _ => return None,
        })
    }
}

/// The queue state that accompanies a refusal.
#[derive(Clone, Copy)]
pub(crate) struct QueuePosition {
    /// 0 for the first waiter, and `None` without an entry. With an inbox, it is 1 for the others, or 2
    /// if the entry was extended for longer because it is far from the front.
    pub(crate) rank: Option<u32>,
    /// The time until an entry ahead can lapse.
    pub(crate) next_lapse: Duration,
}

impl QueuePosition {
    /// Splits the reply to a request into its [`Outcome`] part and the queue's part, if any.
    pub(crate) fn split(reply: &Value) -> (&Value, Option<QueuePosition>) {
        match (status(reply), reply.as_sequence()) {
            (Some("queued"), Some([_, refusal, Value::Int(rank), Value::Int(ms)])) => {
                let next_lapse = remaining_from_pttl(*ms).unwrap_or_default();
                (refusal, Some(QueuePosition { rank: u32::try_from(*rank).ok(), next_lapse }))
            }
            _ => (reply, None),
        }
    }
}

/// The remaining time in a reply to `PTTL`; `None` for a key without expiry.
pub(crate) fn remaining_from_pttl(pttl: i64) -> Option<Duration> {
    u64::try_from(pttl).ok().map(|left| Duration::from_millis(left + 1))
}

/// The status word that starts an array reply.
pub(crate) fn status(reply: &Value) -> Option<&str> {
    text(reply.as_sequence()?.first()?)
}

/// Parses a string reply.
pub(crate) fn parsed<T: std::str::FromStr>(reply: &Value) -> Option<T> {
    text(reply)?.parse().ok()
}

fn text(reply: &Value) -> Option<&str> {
    match reply {
        Value::BulkString(bytes) => std::str::from_utf8(bytes).ok(),
        Value::SimpleString(text) => Some(text),
        _ => None,
    }
}
