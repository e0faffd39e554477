//! Processes that contend for one name and work while they hold it.

use std::io;
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::contender::{Contender, Reason};
use crate::field::Field;
use crate::store::{Client, Fleets, LEASEHOLD, Program};
use crate::turns::{Entrant, Outcome, Turn, WARM_UP_STEP};
use crate::window::{self, Waits};
use crate::worker::now;

const WORK: Duration = Duration::from_millis(5);
/// The numbers of processes, each with its number of turns. [`Fleets::Small`] has only the first.
const SIZES: [(usize, usize); 2] = [(16, 3), (64, 2)];
/// The main stores have this many more turns at each size, and windows of at least this length.
const MAIN_EXTRA_TURNS: usize = 1;
const MAIN_SHORTEST_WINDOW: Duration = Duration::from_secs(4);
/// A window has room for this many rounds at the expected rate, so that it has at least three.
const ROUNDS: f64 = 3.8;
/// The shortest window, in TTLs. A lease is renewed after a third of its TTL.
const SHORTEST_WINDOW: f64 = 0.4;
const LONGEST_WINDOW: Duration = Duration::from_secs(40);
/// Allows for the round that serves the remaining waiters after a turn.
const LAST_ROUND: Duration = Duration::from_secs(30);
/// Starting a whole fleet at once can exceed the clients' timeouts.
const STARTED_AT_ONCE: usize = 4;

/// Measures each size, and reports after each.
pub(crate) fn run(
    field: &mut Field,
    mut report: impl FnMut(&Field, Option<usize>, Vec<Outcome>) -> io::Result<()>,
) -> io::Result<()> {
    let mut fleets: Vec<Entrant<Fleet>> = Vec::new();
    for (processes, turns) in SIZES {
        let takes_part = |client: &Client| {
            client.fleets == Fleets::All || (client.fleets == Fleets::Small && processes == SIZES[0].0)
        };
        // A fleet that failed starts afresh at the next size.
        fleets.retain(|(client, fleet)| takes_part(client) && fleet.is_ok());
        for client in field.clients.iter().copied().filter(takes_part) {
            if fleets.iter().all(|(other, _)| other.name != client.name) {
                fleets.push((client, Ok(Fleet::new(client))));
            }
        }
        for (_, entrant) in &mut fleets {
            if let Ok(fleet) = entrant
                && let Err(reason) = fleet.grow(field, processes)
            {
                *entrant = Err(reason);
            }
        }
        let turns = if field.store.is_main() { turns + MAIN_EXTRA_TURNS } else { turns };
        let outcomes = field.schedule.take_turns(turns, &mut fleets, |fleet| fleet.turn(field));
        if !outcomes.is_empty() {
            report(field, Some(processes), outcomes)?;
        }
    }
    Ok(())
}

struct Fleet {
    client: Client,
    /// One process per member, or one JVM for all.
    workers: Vec<Contender>,
    size: usize,
    /// Each fleet has its own name, because killed members may leave queue entries behind.
    name: String,
    /// The expected grants per second, from the previous turn or the warm-up.
    rate: f64,
}

impl Fleet {
    fn new(client: Client) -> Fleet {
        let name = format!("fleet-{}-{:.0}", client.name, now() * 1e3);
        Fleet { client, workers: Vec::new(), size: 0, name, rate: 1.0 / WORK.as_secs_f64() }
    }

    /// Adds members and warms them up. The warm-up has no work under the lock, to run the handover code more often.
    fn grow(&mut self, field: &mut Field, size: usize) -> Result<(), Reason> {
        field.schedule.check_time()?;
        self.size = size;
        if self.client.program == Program::Jvm {
            let (mut jvm, least) =
                self.workers.pop().map_or_else(|| field.take(self.client), |jvm| Ok((jvm, Duration::ZERO)))?;
            jvm.tell(&format!("connect {size} {}", field.endpoint.address))?;
            jvm.answer("connected", Duration::from_secs(40))?;
            self.workers.push(jvm);
            if !least.is_zero() {
                return field.schedule.warm_up(least, || self.warm_up_step());
            }
        } else {
            while self.workers.len() < size {
                let count = (size - self.workers.len()).min(STARTED_AT_ONCE);
                self.workers.extend(field.start_many(self.client, count, &field.endpoint.clone(), field.ttl())?);
            }
        }
        // New members only have to open their connections and prepare their statements.
        self.warm_up_step().map(drop)
    }

    fn warm_up_step(&mut self) -> Result<f64, Reason> {
        let started = Instant::now();
        self.begin(WARM_UP_STEP, Duration::ZERO)?;
        let grants = self.collect()?.iter().map(Vec::len).sum::<usize>() as f64;
        let seconds = started.elapsed().as_secs_f64();
        self.rate = grants.max(1.0) / (seconds + grants * WORK.as_secs_f64());
        Ok(grants / seconds)
    }

    /// A lock that is held for [`WORK`] is never renewed, so each of leasehold's members holds a second one meanwhile.
    fn turn(&mut self, field: &Field) -> Result<Turn, Reason> {
        if self.client.name != LEASEHOLD.name && self.client.program != Program::Baseline {
            return self.measure(field);
        }
        for (group, workers) in self.workers.chunks_mut(STARTED_AT_ONCE).enumerate() {
            for (member, worker) in workers.iter_mut().enumerate() {
                worker.tell(&format!("hold 1 {}-{group}-{member}", self.name))?;
            }
            workers.iter_mut().try_for_each(|worker| worker.answer("held", Duration::ZERO).map(drop))?;
        }
        let mut turn = self.measure(field)?;
        self.workers.iter_mut().try_for_each(|worker| worker.tell("release"))?;
        let mut lost = 0.0;
        for worker in &mut self.workers {
            lost += worker.answer("released", Duration::ZERO)?.figures.iter().sum::<f64>();
        }
        turn.insert("lost", lost);
        Ok(turn)
    }

    fn measure(&mut self, field: &Field) -> Result<Turn, Reason> {
        let window = match field.schedule.is_trial {
            true => Duration::from_secs_f64(self.size as f64 / self.rate).max(Duration::from_secs(1)),
            false => {
                Duration::from_secs_f64(ROUNDS * self.size as f64 / self.rate).max(field.ttl().mul_f64(SHORTEST_WINDOW))
            }
        };
        let is_long = field.store.is_main() && !field.schedule.is_trial;
        let shortest = if is_long { MAIN_SHORTEST_WINDOW } else { Duration::ZERO };
        let window = window.clamp(shortest, LONGEST_WINDOW);
        // The members start before the window and stop after it, so that the server is read under the same load.
        let lead_in = Duration::from_millis(20 + self.size as u64);
        let duration = lead_in + window + Duration::from_millis(50);
        let count = || timed(|| field.deployment.counter.as_ref().and_then(|counter| (counter.read)()));
        let end = now() + (lead_in + window).as_secs_f64();
        self.begin(duration, WORK)?;
        sleep(lead_in);
        // In this order, the CPU time leaves out the cost of reading the counter.
        let (first_count, first_cpu) = (count(), timed(|| field.cpu.sample()));
        let start = now();
        sleep(Duration::from_secs_f64((end - start).max(0.0)));
        let (last_cpu, last_count) = (timed(|| field.cpu.sample()), count());
        let members = self.collect()?;

        let mut turn = window::figures(&members, start..end, duration.as_secs_f64(), WORK.as_secs_f64())?;
        let per_grant = |total: f64, from: f64, to: f64| total / window::grants(&members, &(from..to)).len() as f64;
        if let (Some(first), Some(last)) = (first_count.0, last_count.0) {
            turn.insert("calls", per_grant(last - first, first_count.1, last_count.1));
        }
        if let Some(millis) = last_cpu.0.millis_since(&first_cpu.0) {
            turn.insert("server_cpu_ms", per_grant(millis, first_cpu.1, last_cpu.1));
        }
        self.rate = turn["rate"];
        Ok(turn)
    }

    fn begin(&mut self, duration: Duration, work: Duration) -> Result<(), Reason> {
        let command = format!("contend {} {} {}", duration.as_secs_f64(), work.as_secs_f64(), self.name);
        self.workers.iter_mut().try_for_each(|worker| worker.tell(&command))
    }

    fn collect(&mut self) -> Result<Vec<Waits>, Reason> {
        let workers = self.workers.len();
        let waits = |member: usize| {
            let times = self.workers[member % workers].answer("contended", LAST_ROUND)?.figures;
            Ok(times.as_chunks().0.iter().map(|&[asked, granted]| asked..granted).collect())
        };
        (0..self.size).map(waits).collect()
    }
}

/// A reading, and the time at which it was half done.
fn timed<T>(read: impl FnOnce() -> T) -> (T, f64) {
    let before = now();
    (read(), before.midpoint(now()))
}
