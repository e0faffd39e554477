//! [`Offer`]: a change to a semaphore that any client may apply for the one that needs it.
//!
//! An offer is a key beside the semaphore's tickets, with the value that the permit's key will have. The session that is
//! to get the permit locks it, so it ends with that session. Clients that do not know offers ignore it, because it is
//! not a ticket.

use super::kv::{KvOp, Pair};
use super::record::{HolderRecord, record_in};

const SEGMENT: &str = "offer/";

#[derive(Clone)]
pub(crate) struct Offer {
    pub(crate) pair: Pair,
    pub(crate) record: HolderRecord,
    /// The session of the holder whose permit it takes over, for a minimum hold.
    pub(crate) replaces: Option<String>,
}

/// The key of this session's offer, below the queue's `prefix`.
pub(crate) fn offer_key(prefix: &str, session: &str, replaces: Option<&str>) -> String {
    match replaces {
        None => format!("{prefix}{SEGMENT}{session}"),
        Some(holder) => format!("{prefix}{SEGMENT}{session}/{holder}"),
    }
}

/// True for a key of a queue that was an offer. A session on an agent's node can end without deleting its keys.
pub(crate) fn is_ended_offer(pair: &Pair) -> bool {
    pair.exists() && !pair.is_held() && pair.key.contains(&format!("/%waiting/permits/{SEGMENT}"))
}

impl Offer {
    /// Returns `None` for other keys, and if the session has ended.
    pub(crate) fn parse(prefix: &str, pair: &Pair) -> Option<Offer> {
        let sessions = pair.key.strip_prefix(prefix)?.strip_prefix(SEGMENT)?;
        if !pair.is_held() {
            return None;
        }
        let record = record_in(pair)?;
        let replaces = sessions.split_once('/').map(|(_, holder)| holder.to_owned());
        Some(Offer { pair: pair.clone(), record, replaces })
    }

    pub(crate) fn session(&self) -> &str {
        &self.pair.session
    }

    /// Deletes the offer. Fails if it was withdrawn since it was read.
    pub(crate) fn consume(&self) -> [KvOp; 2] {
        [KvOp::check_index(&self.pair.key, self.pair.modify_index), KvOp::delete(&self.pair.key)]
    }
}
