//! The lists from which the histories of a job are generated.
//!
//! Time is divided into cycles. Each has an early and a late planned time, and the operator acts between the two. Every
//! edit keeps a run within its cycle, so runs can be counted without knowing the library's rules.

use std::fmt;
use std::time::Duration;

use leasehold::Schedule;
use leasehold::testing::Random;

const HOUR: Duration = Duration::from_secs(3600);
const SEEDED_HISTORIES: u64 = 150;

#[derive(Clone, Copy, Debug)]
pub(super) enum Cycle {
    FourHours,
    Day,
    Week,
}

/// The planned times of a cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Times {
    Early,
    Late,
    Both,
}

impl Cycle {
    pub(super) fn length(self) -> Duration {
        match self {
            Cycle::FourHours => HOUR * 4,
            Cycle::Day => HOUR * 24,
            Cycle::Week => HOUR * 24 * 7,
        }
    }

    /// When the operator acts, from the start of a cycle.
    pub(super) fn operator_time(self) -> Duration {
        match self {
            Cycle::FourHours => HOUR + HOUR / 3,
            Cycle::Day => HOUR * 12,
            Cycle::Week => HOUR * 60,
        }
    }

    pub(super) fn schedule(self, times: Times, zone: &str) -> Schedule {
        let [early, late, both] = match self {
            Cycle::FourHours => ["0 1-23/4 * * *", "0 2-23/4 * * *", "0 1-23/4,2-23/4 * * *"],
            Cycle::Day => ["0 9 * * *", "0 15 * * *", "0 9,15 * * *"],
            Cycle::Week => ["0 3 * * 2", "0 3 * * 4", "0 3 * * 2,4"],
        };
        let text = match times {
            Times::Early => early,
            Times::Late => late,
            Times::Both => both,
        };
        let schedule: Schedule = text.parse().expect("the schedule is valid");
        schedule.in_time_zone(zone).expect("the zone is known")
    }
}

/// What starts the job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Starter {
    /// Two hosts call `run_once` at each planned time.
    Cron,
    Loop,
    CatchUp,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    /// A cycle passes.
    Run,
    /// A cycle passes, in which the work fails.
    Fail,
    /// Three cycles pass, in which nothing starts the job.
    Down,
    /// A cycle passes, for which the job is paused.
    Pause,
    Restart,
    /// The planned time moves, without a declaration.
    Edit,
    /// An edit is undone after a minute.
    Rollback,
    /// The cycle gets its second planned time, without a declaration.
    AddTime,
    /// The time zone changes.
    Zone,
    /// The latest planned time is started by hand.
    ByHand,
    Declare,
    /// Like `Edit`, with `declare_replacing`.
    Replace,
    /// Like `AddTime`, with `declare_replacing`.
    Extend,
    /// Every schedule but the current one is retired.
    Retire,
}

impl Action {
    const ALL: [Action; 14] = [
        Action::Run,
        Action::Fail,
        Action::Down,
        Action::Pause,
        Action::Restart,
        Action::Edit,
        Action::Rollback,
        Action::AddTime,
        Action::Zone,
        Action::ByHand,
        Action::Declare,
        Action::Replace,
        Action::Extend,
        Action::Retire,
    ];
}

pub(crate) struct History {
    pub(super) cycle: Cycle,
    pub(super) times: Times,
    pub(super) starter: Starter,
    pub(super) actions: Vec<Action>,
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let actions: Vec<_> = self.actions.iter().map(|action| format!("{action:?}")).collect();
        write!(f, "Job/{:?}/{:?}/{:?}/{}", self.cycle, self.times, self.starter, actions.join("+"))
    }
}

pub(crate) fn histories() -> Vec<History> {
    let mut setups = Vec::new();
    for cycle in [Cycle::FourHours, Cycle::Day, Cycle::Week] {
        for times in [Times::Early, Times::Late] {
            for starter in [Starter::Cron, Starter::Loop, Starter::CatchUp] {
                setups.push((cycle, times, starter));
            }
        }
    }

    let mut histories = Vec::new();
    let mut add = |(cycle, times, starter), actions| histories.push(History { cycle, times, starter, actions });
    let mut random = Random::new(0);
    for first in Action::ALL {
        for &setup in &setups {
            add(setup, vec![Action::Run, first]);
        }
        for second in Action::ALL {
            // A job that cron starts is unknown to the store until the first action.
            add((Cycle::Day, Times::Early, Starter::Cron), vec![first, second]);
            add(random.one_of(&setups), vec![Action::Run, first, second]);
        }
    }
    for seed in 0..SEEDED_HISTORIES {
        let actions = (0..3 + seed % 3).map(|_| random.one_of(&Action::ALL)).collect();
        add(random.one_of(&setups), actions);
    }
    histories
}
