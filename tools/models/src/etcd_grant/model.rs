//! [`Model`]: actions and state transitions of the model of etcd's grant.

use stateright::Property;

use super::Rule;

/// In ticks. The clocks are exact, since the product's margin covers their drift.
const TTL: u8 = 3;

/// The model and its bounds.
#[derive(Clone, Debug)]
pub struct Model {
    /// The waiter's rule.
    pub rule: Rule,
    /// The number of ticks that can pass.
    pub ticks: u8,
}

/// A state of the model.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    now: u8,
    /// The committed queue at each revision.
    history: Vec<Queue>,
    /// When etcd ends the session.
    session_ends_at: u8,
    /// The client's deadline for the session.
    valid_until: u8,
    renewal: Option<Renewal>,
    /// The latest revision that a finished renewal has seen.
    renewed_revision: usize,
    waiter: Waiter,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Queue {
    /// The number of keys ahead of the waiter's.
    ahead: u8,
    key: Key,
}

/// The waiter's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Key {
    Missing,
    Owned,
    Revoked { until: u8 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Renewal {
    since: u8,
    /// Whether the waiter had a token when it began.
    checks_key: bool,
    /// The revision at which etcd has answered it.
    answered_at: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Waiter {
    /// It waits until fewer keys are ahead.
    Watching {
        ahead: u8,
    },
    Reading(Read),
    /// It has stored its token, and reads its key again.
    Verifying {
        answered_at: Option<usize>,
    },
    Holding {
        is_from_stale_member: bool,
    },
    /// It knows that its key is gone.
    Lost,
    /// It has accepted a refusal that is older than its watch.
    Misled,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Read {
    sent: u8,
    /// The revision that the watch has reported.
    woken_at: usize,
    is_serializable: bool,
    answered_at: Option<usize>,
}

/// A step of the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    Tick,
    /// The predecessor releases or gives up.
    Leave,
    Revoke,
    BeginRenewal,
    AnswerRenewal,
    FinishRenewal,
    /// A renewal fails, before or after etcd has applied it.
    FailRenewal,
    Wake,
    /// A member answers the waiter's read from this revision.
    AnswerRead(usize),
    ReceiveRead,
}

impl Queue {
    fn admits(self) -> bool {
        self.ahead == 0 && self.key == Key::Owned
    }
}

impl State {
    fn revision(&self) -> usize {
        self.history.len() - 1
    }

    fn queue(&self) -> Queue {
        self.history[self.revision()]
    }

    fn set_key(&mut self, key: Key) {
        self.history.push(Queue { key, ..self.queue() });
    }

    fn has_token(&self) -> bool {
        matches!(self.waiter, Waiter::Verifying { .. } | Waiter::Holding { .. })
    }

    fn has_valid_guard(&self) -> bool {
        matches!(self.waiter, Waiter::Holding { .. }) && self.now < self.valid_until
    }

    fn tick(&mut self) {
        self.now += 1;
        let expires_at = match self.queue().key {
            Key::Missing => return,
            Key::Owned => self.session_ends_at,
            Key::Revoked { until } => until,
        };
        if self.now >= expires_at {
            self.set_key(Key::Missing);
        }
    }

    fn finish_renewal(&mut self) -> Option<()> {
        let renewal = self.renewal.take()?;
        let revision = renewal.answered_at?;
        self.renewed_revision = revision;
        if renewal.checks_key && self.history[revision].key != Key::Owned {
            self.waiter = Waiter::Lost;
        }
        // A deadline that has passed is final.
        if self.now < self.valid_until {
            self.valid_until = self.valid_until.max(renewal.since + TTL);
        }
        Some(())
    }
}

impl Model {
    fn wake(&self, state: &mut State) {
        state.waiter = match self.rule {
            Rule::TrustsWatch => Waiter::Holding { is_from_stale_member: false },
            rule => Waiter::Reading(Read {
                sent: state.now,
                woken_at: state.revision(),
                is_serializable: rule != Rule::TrustsLinearizableRead,
                answered_at: None,
            }),
        };
    }

    fn receive(&self, state: &mut State, read: Read, revision: usize) {
        let queue = state.history[revision];
        if queue.admits() {
            self.grant(state, read, revision);
        } else if read.is_serializable && self.rule != Rule::TrustsRefusal {
            state.waiter = Waiter::Reading(Read { is_serializable: false, answered_at: None, ..read });
        } else if revision < read.woken_at {
            state.waiter = Waiter::Misled;
        } else if queue.key == Key::Owned {
            state.waiter = Waiter::Watching { ahead: queue.ahead };
        } else {
            state.waiter = Waiter::Lost;
        }
    }

    fn grant(&self, state: &mut State, read: Read, revision: usize) {
        let is_in_flight = state.renewal.is_some();
        let has_seen_more = state.renewed_revision > revision;
        let must_verify = match self.rule {
            Rule::IgnoresRenewalInFlight => has_seen_more,
            Rule::IgnoresFinishedRenewal => is_in_flight,
            Rule::TrustsLinearizableRead => false,
            _ => is_in_flight || has_seen_more,
        };
        if self.rule == Rule::ValidFromRead {
            state.valid_until = read.sent + TTL;
        }
        if must_verify {
            state.waiter = Waiter::Verifying { answered_at: None };
        } else {
            state.waiter = Waiter::Holding { is_from_stale_member: revision < read.woken_at };
        }
    }
}

impl stateright::Model for Model {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            now: 0,
            history: vec![Queue { ahead: 2, key: Key::Missing }, Queue { ahead: 2, key: Key::Owned }],
            session_ends_at: TTL,
            valid_until: TTL,
            renewal: None,
            renewed_revision: 0,
            waiter: Waiter::Watching { ahead: 2 },
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let queue = state.queue();
        if state.now < self.ticks {
            actions.push(Action::Tick);
        }
        if queue.ahead > 0 {
            actions.push(Action::Leave);
        }
        if queue.admits() {
            actions.push(Action::Revoke);
        }
        match state.renewal {
            None => actions.push(Action::BeginRenewal),
            Some(Renewal { answered_at: None, .. }) => actions.extend([Action::AnswerRenewal, Action::FailRenewal]),
            Some(_) => actions.extend([Action::FinishRenewal, Action::FailRenewal]),
        }
        match state.waiter {
            Waiter::Watching { ahead } if queue.ahead < ahead => actions.push(Action::Wake),
            Waiter::Reading(Read { is_serializable: true, answered_at: None, .. }) => {
                actions.extend((0..=state.revision()).map(Action::AnswerRead));
            }
            Waiter::Reading(Read { answered_at: None, .. }) | Waiter::Verifying { answered_at: None } => {
                actions.push(Action::AnswerRead(state.revision()));
            }
            Waiter::Reading(_) | Waiter::Verifying { .. } => actions.push(Action::ReceiveRead),
            _ => {}
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        match action {
            Action::Tick => next.tick(),
            Action::Leave => next.history.push(Queue { ahead: state.queue().ahead - 1, ..state.queue() }),
            Action::Revoke => next.set_key(Key::Revoked { until: state.now + TTL }),
            Action::BeginRenewal => {
                next.renewal = Some(Renewal { since: state.now, checks_key: state.has_token(), answered_at: None });
            }
            Action::AnswerRenewal if state.now >= state.session_ends_at => return None,
            Action::AnswerRenewal => {
                next.session_ends_at = state.now + TTL;
                next.renewal.as_mut()?.answered_at = Some(state.revision());
            }
            Action::FinishRenewal => next.finish_renewal()?,
            Action::FailRenewal => next.renewal = None,
            Action::Wake => self.wake(&mut next),
            Action::AnswerRead(revision) => match &mut next.waiter {
                Waiter::Reading(Read { answered_at, .. }) | Waiter::Verifying { answered_at } => {
                    *answered_at = Some(revision);
                }
                _ => return None,
            },
            Action::ReceiveRead => match state.waiter {
                Waiter::Reading(read) => self.receive(&mut next, read, read.answered_at?),
                Waiter::Verifying { answered_at } if state.history[answered_at?].admits() => {
                    next.waiter = Waiter::Holding { is_from_stale_member: false };
                }
                _ => next.waiter = Waiter::Lost,
            },
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("a valid guard keeps all others out", |_, state: &State| {
                let queue = state.queue();
                !state.has_valid_guard() || (queue.ahead == 0 && queue.key != Key::Missing)
            }),
            Property::always("no refusal is older than the watch", |_, state: &State| state.waiter != Waiter::Misled),
            Property::sometimes("a stale member grants", |_, state: &State| {
                state.has_valid_guard() && state.waiter == Waiter::Holding { is_from_stale_member: true }
            }),
            Property::sometimes("a guard outlasts the first TTL", |_, state: &State| {
                state.has_valid_guard() && state.now > TTL
            }),
        ]
    }
}
