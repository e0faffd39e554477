//! [`State`]: a state of the model.

use crate::Rule;

pub(crate) const MEMBERS: usize = 3;
pub(crate) const MAJORITY: usize = 2;
/// The maximum number of acquire attempts in a model. Each has a different holder.
pub(crate) const MAX_HOLDERS: usize = 4;

/// A state of the model. Equal members are interchangeable, so they are kept in order.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct State {
    pub(crate) members: [Member; MEMBERS],
    pub(crate) attempts: [Attempt; MAX_HOLDERS],
    /// The bit set of issued tokens.
    pub(crate) issued: u32,
    /// Whether a duplicate or non-increasing token was issued.
    pub(crate) broken: bool,
    /// How many members may still lose their data.
    pub(crate) losses: u8,
    /// How often other names may still raise a counter.
    pub(crate) bumps: u8,
}

/// One member's current holder and counter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Member {
    pub(crate) holder: Option<u8>,
    /// The token of the lease.
    pub(crate) count: u8,
    /// The next grant exceeds this value. Other names may share it.
    pub(crate) counter: u8,
    pub(crate) links: [InFlight; MAX_HOLDERS],
}

/// The messages in flight between one holder and one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct InFlight {
    /// Number of times that a request can still arrive.
    pub(crate) requests: u8,
    /// The count of the last reply; 0 for none.
    pub(crate) reply: u8,
    /// The number of a raise that can still arrive; 0 for none.
    pub(crate) raise: u8,
    pub(crate) acknowledged: bool,
    pub(crate) release: bool,
}

/// One attempt of a client to acquire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Attempt {
    pub(crate) phase: Phase,
    /// The greatest token issued before this attempt began.
    pub(crate) floor: u8,
    /// The token that it chose.
    pub(crate) token: u8,
    /// The token that it was given.
    pub(crate) issued: u8,
    pub(crate) has_retried: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Phase {
    #[default]
    Idle,
    Requesting,
    Raising,
    Holding,
    Over,
}

impl Member {
    /// Handles a request. Returns the lease's count if the lock was free or belongs to this holder.
    pub(crate) fn request(&mut self, holder: usize) -> Option<u8> {
        match self.holder {
            Some(other) if usize::from(other) != holder => return None,
            Some(_) => {}
            None => {
                self.holder = Some(holder as u8);
                self.count = self.counter + 1;
                self.counter += 1;
            }
        }
        Some(self.count)
    }

    /// Whether the member acknowledges the raise.
    pub(crate) fn raise(&mut self, holder: usize, token: u8, rule: Rule) -> bool {
        let is_holder = self.holder.is_some_and(|other| usize::from(other) == holder);
        if rule == Rule::AnyHolderIsRaised {
            let raised = self.counter <= token;
            self.counter = self.counter.max(token);
            if raised && is_holder {
                self.count = token;
            }
            return raised;
        }
        if !is_holder || (self.count > token && rule != Rule::GreaterCountsAcknowledge) {
            return false;
        }
        self.count = self.count.max(token);
        if rule != Rule::LeaseIsRaisedAlone {
            self.counter = self.counter.max(token);
        }
        true
    }

    /// The lease ends.
    pub(crate) fn end(&mut self, rule: Rule) {
        self.holder = None;
        self.count = 0;
        if rule == Rule::CounterEndsWithTheLease {
            self.counter = 0;
        }
    }

    /// Erases its data. Messages in flight are unaffected.
    pub(crate) fn lose(&mut self) {
        (self.holder, self.count, self.counter) = (None, 0, 0);
    }
}

impl State {
    pub(crate) fn greatest_issued(&self) -> u8 {
        self.issued.checked_ilog2().unwrap_or(0) as u8
    }

    /// Issues the chosen token to this holder.
    pub(crate) fn grant(&mut self, holder: usize) {
        let attempt = &mut self.attempts[holder];
        let bit = 1 << attempt.token;
        if attempt.token != attempt.issued {
            let is_new = self.issued & bit == 0 && attempt.token > attempt.floor && attempt.token > attempt.issued;
            self.broken |= !is_new;
        }
        self.issued |= bit;
        attempt.issued = attempt.token;
        attempt.phase = Phase::Holding;
    }

    /// Drops messages that can no longer have an effect, and sorts the members.
    pub(crate) fn drop_dead_messages(&mut self, rule: Rule) {
        for member in &mut self.members {
            for (holder, link) in member.links.iter_mut().enumerate() {
                let phase = self.attempts[holder].phase;
                let may_be_holder = link.requests > 0 || member.holder == Some(holder as u8);
                if phase != Phase::Raising {
                    link.acknowledged = false;
                }
                if !may_be_holder {
                    link.release = false;
                    if rule != Rule::AnyHolderIsRaised {
                        link.raise = 0;
                    }
                }
            }
        }
        self.members.sort_unstable();
    }

    /// The canonical representative of all states that differ only in the numbering of holders.
    pub(crate) fn canonical(self, orders: &[[u8; MAX_HOLDERS]]) -> State {
        let renamed = |order: &[u8; MAX_HOLDERS]| {
            let mut renamed = self.clone();
            for (holder, name) in order.iter().map(|name| usize::from(*name)).enumerate() {
                renamed.attempts[name] = self.attempts[holder];
                for (new, old) in renamed.members.iter_mut().zip(&self.members) {
                    new.links[name] = old.links[holder];
                    new.holder = old.holder.map(|holder| order[usize::from(holder)]);
                }
            }
            renamed.members.sort_unstable();
            renamed
        };
        match orders.iter().skip(1).map(renamed).min() {
            Some(other) => self.min(other),
            None => self,
        }
    }

    pub(crate) fn holding(&self) -> usize {
        self.attempts.iter().filter(|attempt| attempt.phase == Phase::Holding).count()
    }
}
