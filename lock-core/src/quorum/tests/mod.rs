//! The rules of a quorum that only rare orders of events reach, each tested alone.

mod seats;
mod votes;

use super::seat_map::SeatMap;
use crate::types::Realm;

fn seat_map(generation: u64, members: usize, founders: &[&str]) -> SeatMap {
    SeatMap::formed(generation, members, founders.iter().map(Realm::new).collect())
}
