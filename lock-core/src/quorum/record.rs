//! [`Record`]: the quorum state that each member stores.

use serde::{Deserialize, Serialize};

use super::seat_map::SeatMap;
use crate::types::{Error, ErrorKind, Result, random};

/// The quorum state that each member stores: the last seat map it learned, and its acceptor state for pending
/// decisions. Members are Paxos acceptors, and clients are proposers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    /// The last decided seat map that it learned.
    #[serde(rename = "roll", default, skip_serializing_if = "Option::is_none")]
    pub(super) seat_map: Option<SeatMap>,
    /// The decision on the founders of a quorum.
    #[serde(default)]
    pub(super) forming: Decision,
    /// The decision on members that join the quorum of its seat map.
    #[serde(default)]
    pub(super) joining: Decision,
}

/// A member's acceptor state for one decision.
///
/// `promised` never decreases, and the proposal in `accepted` is never later than it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Decision {
    /// Earlier proposals are rejected.
    promised: Proposal,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) accepted: Option<(Proposal, SeatMap)>,
}

/// A proposal number, ordered by round and then by proposer.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Proposal {
    round: u64,
    by: String,
}

impl Record {
    /// Parses a record.
    pub(super) fn read(text: Option<&str>) -> Result<Record> {
        let Some(text) = text else { return Ok(Record::default()) };
        serde_json::from_str(text).map_err(|error| {
            let text = format!("cannot parse the member's quorum record: {error}");
            Error::refused(ErrorKind::Protocol, text)
        })
    }

    pub(super) fn text(&self) -> String {
        serde_json::to_string(self).expect("BUG: a record is text, numbers and lists")
    }

    /// A proposal that is later than every one that these records have seen.
    pub(super) fn propose<'r>(records: impl Iterator<Item = &'r Record>) -> Proposal {
        let round = records.map(|record| record.forming.promised.round.max(record.joining.promised.round)).max();
        Proposal { round: round.unwrap_or(0) + 1, by: random::hex128() }
    }

    /// Learns a decided seat map. A member never goes back to an earlier quorum, so that its promises
    /// and acceptances there can be forgotten.
    pub(super) fn learn(&mut self, seat_map: &SeatMap) {
        let is_same_quorum = self.belongs_to(seat_map);
        let is_later = match &self.seat_map {
            None => true,
            Some(known) if is_same_quorum => known.age(seat_map).is_lt(),
            Some(known) => known.generation < seat_map.generation,
        };
        if !is_later {
            return;
        }
        self.seat_map = Some(seat_map.clone());
        if !is_same_quorum {
            self.joining = Decision::default();
        }
    }

    /// True if the last seat map that it learned is of the same quorum as this one.
    fn belongs_to(&self, seat_map: &SeatMap) -> bool {
        self.seat_map.as_ref().is_some_and(|known| known.realm == seat_map.realm)
    }

    /// Generation of the quorum that it belongs to; 0 for none.
    pub(super) fn generation(&self) -> u64 {
        self.seat_map.as_ref().map_or(0, |seat_map| seat_map.generation)
    }

    /// The acceptor state for choosing this generation's founders; `None` if the member already belongs to that
    /// generation or a later one.
    pub(super) fn forming(&mut self, generation: u64) -> Option<&mut Decision> {
        if self.generation() >= generation {
            return None;
        }
        Some(&mut self.forming)
    }

    /// The acceptor state for joins to this quorum; `None` if the member belongs to another.
    pub(super) fn joining(&mut self, seat_map: &SeatMap) -> Option<&mut Decision> {
        // Learn it first, because a founder may have missed the decision that formed the quorum.
        self.learn(seat_map);
        if !self.belongs_to(seat_map) {
            return None;
        }
        Some(&mut self.joining)
    }
}

impl Decision {
    /// Promises to accept no earlier proposal. Returns false if it has promised a later one.
    pub(super) fn promise(&mut self, proposal: &Proposal) -> bool {
        if *proposal < self.promised {
            return false;
        }
        self.promised = proposal.clone();
        true
    }

    /// Accepts a seat map. Returns false if it has promised a later proposal.
    pub(super) fn accept(&mut self, proposal: &Proposal, seat_map: &SeatMap) -> bool {
        if !self.promise(proposal) {
            return false;
        }
        self.accepted = Some((proposal.clone(), seat_map.clone()));
        true
    }
}
