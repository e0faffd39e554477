//! Warm-up, alternating turns and the run's time limit.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::contender::Reason;
use crate::store::{Client, LEASEHOLD};

/// The figures of one turn.
pub(crate) type Turn = BTreeMap<&'static str, f64>;

/// The median of a figure, over the turns that have it.
pub(crate) fn median(turns: &[Turn], figure: &str) -> Option<f64> {
    let mut values: Vec<_> = turns.iter().filter_map(|turn| turn.get(figure)).copied().collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}

/// A client's turns in one workload, or why there are none.
pub(crate) type Outcome = (Client, Result<Vec<Turn>, Reason>);

/// A client with the state of its workload. An error drops the state, and so kills the workers.
pub(crate) type Entrant<T> = (Client, Result<T, Reason>);

/// The length of one step of a warm-up.
pub(crate) const WARM_UP_STEP: Duration = Duration::from_millis(250);

/// A workload gets no further turn once its turns have taken this long per client.
const TIME_PER_CLIENT: Duration = Duration::from_secs(30);

/// A client's highest ratio may be this many times its lowest.
const MAX_SPREAD: f64 = 4.0 / 3.0;
const MAX_REPEATS: usize = 3;

#[derive(Clone, Copy)]
pub(crate) struct Schedule {
    pub(crate) started: Instant,
    pub(crate) is_trial: bool,
    time_limit: Duration,
}

impl Schedule {
    pub(crate) fn start(is_trial: bool, time_limit: Duration) -> Schedule {
        Schedule { started: Instant::now(), is_trial, time_limit }
    }

    pub(crate) fn check_time(self) -> Result<(), Reason> {
        match self.started.elapsed() < self.time_limit {
            true => Ok(()),
            false => Err("the run reached its time limit; raise it with --minutes".to_owned()),
        }
    }

    /// Repeats `step`, which returns a rate, for at least `least`, and then until the rate stops rising.
    pub(crate) fn warm_up(self, least: Duration, mut step: impl FnMut() -> Result<f64, Reason>) -> Result<(), Reason> {
        let (started, mut best) = (Instant::now(), 0.0_f64);
        loop {
            self.check_time()?;
            let rate = step()?;
            let is_steady = self.is_trial || (started.elapsed() >= least && rate <= best * 1.03);
            // A cold JVM can spend a whole step on loading classes.
            if rate > 0.0 && is_steady {
                return Ok(());
            }
            best = best.max(rate);
        }
    }

    /// Gives each entrant up to `count` turns. A client whose ratios to leasehold disagree is measured again.
    pub(crate) fn take_turns<T>(
        self,
        count: usize,
        entrants: &mut [Entrant<T>],
        mut turn: impl FnMut(&mut T) -> Result<Turn, Reason>,
    ) -> Vec<Outcome> {
        let everyone = (0..entrants.len()).collect();
        let mut turns = self.alternate(count, entrants, everyone, &mut turn);
        for _ in 0..MAX_REPEATS {
            let noisy: Vec<_> = (0..entrants.len()).filter(|&index| is_noisy(&turns[index])).collect();
            if noisy.is_empty() || self.check_time().is_err() {
                break;
            }
            let order = position_of_leasehold(entrants).into_iter().chain(noisy.iter().copied()).collect();
            let mut repeated = self.alternate(count, entrants, order, &mut turn);
            for index in noisy {
                // A repeat that a time limit cut short would look steadier than it is.
                if repeated[index].len() >= turns[index].len() {
                    turns[index] = std::mem::take(&mut repeated[index]);
                }
            }
        }
        let outcome =
            |((client, state), turns): (&Entrant<T>, _)| (*client, state.as_ref().map(|_| turns).map_err(Clone::clone));
        entrants.iter().zip(turns).map(outcome).collect()
    }

    /// Returns each entrant's turns. Only those in `order` take part. The order alternates, so that drift in the
    /// machine's speed affects all alike.
    fn alternate<T>(
        self,
        count: usize,
        entrants: &mut [Entrant<T>],
        mut order: Vec<usize>,
        turn: &mut impl FnMut(&mut T) -> Result<Turn, Reason>,
    ) -> Vec<Vec<Turn>> {
        let mut turns = vec![Vec::new(); entrants.len()];
        let enough = Instant::now() + TIME_PER_CLIENT * order.len() as u32;
        for _ in 0..count {
            for &index in &order {
                let (_, entrant) = &mut entrants[index];
                let Ok(state) = entrant else { continue };
                match turn(state) {
                    Ok(figures) => turns[index].push(figures),
                    Err(reason) => *entrant = Err(reason),
                }
            }
            if self.is_trial || Instant::now() >= enough || self.check_time().is_err() {
                break;
            }
            order.reverse();
        }
        if let Some(ours) = position_of_leasehold(entrants) {
            add_speedups(&mut turns, ours);
        }
        turns
    }
}

fn position_of_leasehold<T>(entrants: &[Entrant<T>]) -> Option<usize> {
    entrants.iter().position(|(client, state)| client.name == LEASEHOLD.name && state.is_ok())
}

/// Adds leasehold's ratio to each turn of the other clients.
fn add_speedups(turns: &mut [Vec<Turn>], ours: usize) {
    let our_rates: Vec<_> = turns[ours].iter().map(|turn| turn["rate"]).collect();
    for (_, theirs) in turns.iter_mut().enumerate().filter(|(index, _)| *index != ours) {
        for (turn, our_rate) in theirs.iter_mut().zip(&our_rates) {
            turn.insert("speedup", our_rate / turn["rate"]);
        }
    }
}

/// Whether the ratios disagree too much to be published.
pub(crate) fn is_noisy(turns: &[Turn]) -> bool {
    let ratios = || turns.iter().filter_map(|turn| turn.get("speedup")).copied();
    let lowest = ratios().fold(f64::INFINITY, f64::min);
    ratios().any(|ratio| ratio > lowest * MAX_SPREAD)
}
