//! [`Member`] and its stored state: [`SeatMap`] and [`Acceptor`].

/// A bit set of data identities. A member gets a new identity when it loses its data.
pub(crate) type Data = u16;

/// The membership: which data identities have a seat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct SeatMap {
    pub(crate) generation: u8,
    pub(crate) realm: u8,
    pub(crate) founders: Data,
    pub(crate) seats: Data,
}

/// A member's Paxos acceptor state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Acceptor {
    /// The highest promised proposal, as `(round, client)`.
    pub(crate) promised: (u8, u8),
    pub(crate) accepted: Option<((u8, u8), SeatMap)>,
}

/// One member and its stored state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Member {
    /// The bit of its data identity, which changes when it loses its data.
    pub(crate) data: Data,
    pub(crate) seat_map: Option<SeatMap>,
    pub(crate) forming: Acceptor,
    pub(crate) joining: Acceptor,
}

/// The subject of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Goal {
    Form(u8),
    Join(SeatMap, Data),
}

impl SeatMap {
    fn age(&self) -> (u8, u32) {
        (self.generation, self.seats.count_ones())
    }

    /// Adds as many of the joining members as there are free seats.
    pub(crate) fn joined_by(mut self, joining: Data, of: u32) -> SeatMap {
        for bit in (0..Data::BITS).map(|at| 1 << at).filter(|bit| joining & bit != 0) {
            if self.seats & bit == 0 && self.seats.count_ones() < of {
                self.seats |= bit;
            }
        }
        self
    }
}

impl Member {
    pub(crate) fn generation(&self) -> u8 {
        self.seat_map.map_or(0, |seat_map| seat_map.generation)
    }

    pub(crate) fn learn(&mut self, seat_map: SeatMap) {
        let same = self.seat_map.is_some_and(|known| known.realm == seat_map.realm);
        let later = self.seat_map.is_none_or(|known| match same {
            true => known.age() < seat_map.age(),
            false => known.generation < seat_map.generation,
        });
        if later {
            self.seat_map = Some(seat_map);
            if !same {
                self.joining = Acceptor::default();
            }
        }
    }

    pub(crate) fn acceptor(&mut self, next: Goal) -> Option<&mut Acceptor> {
        match next {
            Goal::Form(generation) => (self.generation() < generation).then_some(&mut self.forming),
            Goal::Join(seat_map, _) => {
                self.learn(seat_map);
                self.seat_map.is_some_and(|known| known.realm == seat_map.realm).then_some(&mut self.joining)
            }
        }
    }
}

impl Acceptor {
    pub(crate) fn promise(&mut self, proposal: (u8, u8)) -> bool {
        let promises = self.promised <= proposal;
        if promises {
            self.promised = proposal;
        }
        promises
    }

    pub(crate) fn accept(&mut self, proposal: (u8, u8), seat_map: SeatMap) -> bool {
        let accepts = self.promise(proposal);
        if accepts {
            self.accepted = Some((proposal, seat_map));
        }
        accepts
    }
}
