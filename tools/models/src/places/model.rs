//! [`Model`]: actions and state transitions of the membership model.

use stateright::Property;

use super::Rule;
use super::member::{Data, Goal, Member, SeatMap};

/// Limits of a model.
const MAX_MEMBERS: usize = 5;
const MAX_CLIENTS: usize = 3;

/// The model and its bounds.
#[derive(Clone, Debug)]
pub struct Model {
    /// The rule for assigning seats.
    pub rule: Rule,
    /// Number of members.
    pub members: usize,
    /// Number of members that have formed a quorum before; 0 for none.
    pub founders: usize,
    /// Greatest number of members that a client sees.
    pub sees: u32,
    /// Number of tries of each client to open the quorum.
    pub tries: &'static [u8],
    /// Number of times that a member loses its data.
    pub losses: u8,
    /// Whether members promise durability, so that only an operator can readmit one that lost its data.
    pub lasting: bool,
}

/// A state of the model.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    members: [Member; MAX_MEMBERS],
    clients: [Client; MAX_CLIENTS],
    losses: u8,
    next_data: u8,
    next_realm: u8,
    /// For each realm, the data identities that have a seat in any published seat map.
    seats: [Data; 8],
    /// The bit set of opened realms.
    opened: u8,
    /// Whether a member has joined after missing the formation.
    joined: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Client {
    tries: u8,
    /// The goal of the current attempt, or `None` between attempts.
    next: Option<Goal>,
    proposal: (u8, u8),
    /// The data identity of each member that it saw, and 0 for the others.
    seen: [Data; MAX_MEMBERS],
    /// The bit set of members that have promised.
    promised: u8,
    /// The latest seat map that one of them had accepted.
    latest: Option<((u8, u8), SeatMap)>,
    seat_map: Option<SeatMap>,
    /// The members that have accepted.
    accepted: u8,
    is_decided: bool,
}

/// A step of the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// A client reads the members in this bit set, opens the quorum if it can, and starts any necessary proposal.
    Read {
        client: usize,
        at: u8,
    },
    Promise {
        client: usize,
        member: usize,
    },
    Propose {
        client: usize,
    },
    /// Whether the reply arrives does not matter: a decision holds even if the client never learns of it.
    Accept {
        client: usize,
        member: usize,
    },
    Learn {
        client: usize,
        member: usize,
    },
    /// A client stops at any point and may retry. Never retrying is equivalent to retrying much later.
    Stop {
        client: usize,
    },
    Lose {
        member: usize,
    },
}

impl Model {
    fn majority(&self) -> u32 {
        self.members as u32 / 2 + 1
    }

    fn seats(&self) -> u32 {
        self.members as u32
    }

    fn is_acceptor(&self, next: Goal, data: Data) -> bool {
        match next {
            Goal::Join(seat_map, _) => self.rule == Rule::NewcomersDecide || seat_map.founders & data != 0,
            Goal::Form(_) => true,
        }
    }

    fn is_majority(&self, next: Goal, by: u8) -> bool {
        match next {
            Goal::Form(_) => by.count_ones() >= self.majority(),
            Goal::Join(..) if self.rule == Rule::NewcomersDecide => by.count_ones() >= self.majority(),
            Goal::Join(..) if self.rule == Rule::OneDecides => by > 0,
            Goal::Join(seat_map, _) => by.count_ones() > seat_map.founders.count_ones() / 2,
        }
    }

    /// Evaluates the visible members. Returns the seat map that has a majority among them, and the proposal that is needed.
    fn evaluate(&self, seen: &[Member]) -> (Option<SeatMap>, Option<Goal>) {
        let data = seen.iter().fold(0, |data, member| data | member.data);
        let form = |generation| (seen.len() as u32 >= self.majority()).then_some(Goal::Form(generation));
        let seated = |seat_map: &SeatMap| (seat_map.seats & data).count_ones();
        let mut seat_maps: Vec<SeatMap> = seen.iter().filter_map(|member| member.seat_map).collect();
        seat_maps.sort_by_key(|seat_map| {
            std::cmp::Reverse((seat_map.generation, seat_map.seats.count_ones(), seat_map.realm))
        });
        let active = seat_maps.iter().find(|seat_map| seated(seat_map) >= self.majority()).copied();
        let Some(seat_map) = active.or(seat_maps.first().copied()) else { return (None, form(1)) };
        let new =
            seen.iter().filter(|member| seat_map.seats & member.data == 0 && member.generation() < seat_map.generation);
        let newcomers = new.fold(0, |data, member| data | member.data);
        let joining =
            SeatMap { seats: 0, ..seat_map }.joined_by(newcomers, self.seats() - seat_map.seats.count_ones()).seats;
        let founders = (seat_map.founders & data).count_ones();
        let decided = match self.rule {
            Rule::NewcomersDecide => true,
            Rule::OneDecides => founders > 0,
            _ => founders > seat_map.founders.count_ones() / 2,
        };
        if self.rule == Rule::PlacesAreGivenAgain && newcomers != 0 && decided {
            return (active, Some(Goal::Join(seat_map, newcomers)));
        }
        if joining != 0 && decided && seated(&seat_map) + joining.count_ones() >= self.majority() {
            return (active, Some(Goal::Join(seat_map, joining)));
        }
        let latest = seen.iter().map(Member::generation).max().unwrap_or(0);
        let forms = !self.lasting && (active.is_none() || newcomers != 0 && joining == 0);
        (active, if forms { form(latest + 1) } else { None })
    }

    fn open(&self, state: &mut State, client: usize, at: u8) {
        let seen: Vec<Member> = self.bits(at).map(|member| state.members[member]).collect();
        let (active, next) = self.evaluate(&seen);
        if let Some(seat_map) = active {
            state.publish(seat_map);
            state.opened |= 1 << seat_map.realm;
        }
        let round = seen.iter().map(|member| member.forming.promised.0.max(member.joining.promised.0)).max();
        let proposer = &mut state.clients[client];
        let tries = proposer.tries - 1;
        *proposer = Client { tries, next, proposal: (round.unwrap_or(0) + 1, client as u8), ..Client::default() };
        if next.is_some() {
            for member in self.bits(at) {
                proposer.seen[member] = state.members[member].data;
            }
            let skips_prepare = match next {
                Some(Goal::Form(_)) => self.rule == Rule::FormsUnasked,
                Some(Goal::Join(..)) => self.rule == Rule::JoinsUnasked,
                None => false,
            };
            if skips_prepare {
                proposer.promised = at;
                self.propose(state, client);
            }
        }
    }

    fn bits(&self, of: u8) -> impl Iterator<Item = usize> + use<> {
        (0..self.members).filter(move |at| of & (1 << at) != 0)
    }

    fn propose(&self, state: &mut State, client: usize) {
        let proposer = &mut state.clients[client];
        let latest = proposer.latest.map(|(_, seat_map)| seat_map);
        let seat_map = match proposer.next {
            Some(Goal::Form(generation)) => {
                match latest.filter(|seat_map| seat_map.generation >= generation && self.rule != Rule::FormsAnew) {
                    Some(seat_map) => seat_map,
                    None => {
                        let founders = self.bits(proposer.promised).fold(0, |data, at| data | proposer.seen[at]);
                        let realm = state.next_realm;
                        state.next_realm += 1;
                        SeatMap { generation, realm, founders, seats: founders }
                    }
                }
            }
            Some(Goal::Join(seat_map, joining)) if self.rule == Rule::PlacesAreGivenAgain => {
                let seen = proposer.seen.iter().fold(0, |data, seen| data | seen);
                let kept = seat_map.seats & seen;
                SeatMap { seats: kept, ..seat_map }.joined_by(joining, self.seats())
            }
            Some(Goal::Join(seat_map, joining)) => latest.unwrap_or(seat_map).joined_by(joining, self.seats()),
            None => return,
        };
        proposer.seat_map = Some(seat_map);
        proposer.latest = None;
    }
}

impl State {
    /// Publishes a seat map.
    fn publish(&mut self, seat_map: SeatMap) {
        self.seats[usize::from(seat_map.realm)] |= seat_map.seats;
        self.joined |= seat_map.seats != seat_map.founders;
    }
}

impl stateright::Model for Model {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        assert!(
            self.members <= MAX_MEMBERS && self.tries.len() <= MAX_CLIENTS,
            "a model has {MAX_MEMBERS} members at most"
        );
        let mut members = [Member::default(); MAX_MEMBERS];
        let founders = (1 << self.founders) - 1;
        for (at, member) in members.iter_mut().enumerate().take(self.members) {
            member.data = 1 << at;
            if at < self.founders {
                member.seat_map = Some(SeatMap { generation: 1, realm: 0, founders, seats: founders });
            }
        }
        let mut clients = [Client::default(); MAX_CLIENTS];
        clients.iter_mut().zip(self.tries).for_each(|(client, tries)| client.tries = *tries);
        let next_realm = u8::from(self.founders > 0);
        let (losses, next_data) = (self.losses, self.members as u8);
        vec![State { members, clients, losses, next_data, next_realm, seats: [0; 8], opened: 0, joined: false }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for (client, proposer) in state.clients.iter().enumerate().take(self.tries.len()) {
            let Some(next) = proposer.next else {
                if proposer.tries > 0 {
                    let some = 1..(1_u8 << self.members);
                    actions.extend(
                        some.filter(|at| (self.majority()..=self.sees).contains(&at.count_ones()))
                            .map(|at| Action::Read { client, at }),
                    );
                }
                continue;
            };
            if proposer.tries > 0 {
                actions.push(Action::Stop { client });
            }
            for member in 0..self.members {
                let is_seen = proposer.seen[member] == state.members[member].data;
                let bit = 1 << member;
                if proposer.is_decided {
                    actions.push(Action::Learn { client, member });
                } else if !is_seen || !self.is_acceptor(next, state.members[member].data) {
                } else if proposer.seat_map.is_none() && proposer.promised & bit == 0 {
                    actions.push(Action::Promise { client, member });
                } else if proposer.seat_map.is_some() && proposer.promised & !proposer.accepted & bit != 0 {
                    actions.push(Action::Accept { client, member });
                }
            }
            if proposer.seat_map.is_none() && self.is_majority(next, proposer.promised) {
                actions.push(Action::Propose { client });
            }
        }
        if state.losses > 0 {
            actions.extend((0..self.members).map(|member| Action::Lose { member }));
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Read { client, at } => self.open(&mut state, client, at),
            Action::Promise { client, member } => {
                let proposer = &mut state.clients[client];
                let part = state.members[member].acceptor(proposer.next?)?;
                if part.promise(proposer.proposal) {
                    proposer.promised |= 1 << member;
                    proposer.latest = proposer.latest.max(part.accepted);
                }
            }
            Action::Propose { client } => self.propose(&mut state, client),
            Action::Accept { client, member } => {
                let proposer = &mut state.clients[client];
                let (next, seat_map) = (proposer.next?, proposer.seat_map?);
                let part = state.members[member].acceptor(next)?;
                if part.accept(proposer.proposal, seat_map) {
                    proposer.accepted |= 1 << member;
                    proposer.is_decided = self.is_majority(next, proposer.accepted);
                }
                if state.clients[client].is_decided {
                    let seen = state.clients[client].seen.iter().fold(0, |data, seen| data | seen);
                    state.publish(seat_map);
                    if (seat_map.seats & seen).count_ones() >= self.majority() {
                        state.opened |= 1 << seat_map.realm;
                    }
                }
            }
            Action::Learn { client, member } => {
                let seat_map = state.clients[client].seat_map?;
                if seat_map.seats & state.members[member].data != 0 {
                    state.members[member].learn(seat_map);
                }
            }
            Action::Stop { client } => {
                state.clients[client] = Client { tries: state.clients[client].tries, ..Client::default() };
            }
            Action::Lose { member } => {
                state.losses -= 1;
                state.members[member] = Member { data: 1 << state.next_data, ..Member::default() };
                state.next_data += 1;
            }
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("no realm has more seats than members", |model: &Model, state: &State| {
                state.seats.iter().all(|seats| seats.count_ones() <= model.seats())
            }),
            // Members without durability form a new quorum when the old one has no majority.
            Property::always("only one realm is opened unless data is lost", |model: &Model, state: &State| {
                !model.lasting || state.losses < model.losses || state.opened.count_ones() <= 1
            }),
            Property::sometimes("a member joins", |_: &Model, state: &State| state.joined),
            Property::sometimes("a quorum is opened", |_: &Model, state: &State| state.opened != 0),
        ]
    }
}
