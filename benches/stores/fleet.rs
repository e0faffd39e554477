//! Processes that contend for one name and work while they hold it.

use std::io;
use std::thread::sleep;
use std::time::Duration;

use crate::contender::{Contender, Reason};
use crate::delay::DelayProxy;
use crate::deployment::{Counter, Endpoint};
use crate::field::{Field, TTL};
use crate::results::Setting;
use crate::store::{Client, Fleets, Program};
use crate::turns::{Entrant, Outcome, Turn, WARM_UP_STEP};
use crate::window::{self, Waits};
use crate::worker::now;

const WORK: Duration = Duration::from_millis(5);
const ROUND_TRIP: Duration = Duration::from_millis(1);
/// The number of processes, and the shortest and longest window in seconds.
const SIZES: [(usize, f64, f64); 3] = [(4, 0.3, 0.3), (16, 0.7, 1.0), (64, 2.0, 3.6)];
/// The size that [`Fleets::One`] is measured at.
const HEADLINE_SIZE: usize = 16;
/// Within the bounds of `SIZES`, a window has room for this many rounds at the previous turn's rate.
const ROUNDS: f64 = 5.3;
/// Starting a whole fleet at once can exceed the clients' connect timeouts.
const STARTED_AT_ONCE: usize = 4;

/// Measures each size on loopback and then through the proxy, and reports after each.
pub(crate) fn run(
    field: &mut Field,
    mut report: impl FnMut(&Field, Option<Setting>, Vec<Outcome>) -> io::Result<()>,
) -> io::Result<()> {
    let direct = field.deployment.endpoint.clone();
    let mut routes = vec![(direct.clone(), None)];
    if let Some(port) = field.deployment.port {
        let proxy = DelayProxy::start(port, ROUND_TRIP)?;
        let moved = |text: &str| text.replace(&format!(":{port}"), &format!(":{}", proxy.port));
        routes.push((Endpoint { url: moved(&direct.url), address: moved(&direct.address) }, Some(proxy.measured)));
    }
    for (endpoint, round_trip) in routes {
        let mut fleets: Vec<Entrant<Fleet>> = Vec::new();
        for (processes, shortest, longest) in SIZES {
            let is_headline = processes == HEADLINE_SIZE && round_trip.is_none();
            let takes_part =
                |client: &Client| client.fleets == Fleets::All || (client.fleets == Fleets::One && is_headline);
            // A fleet that failed starts afresh at the next size.
            fleets.retain(|(client, fleet)| takes_part(client) && fleet.is_ok());
            for client in field.clients.iter().copied().filter(takes_part) {
                if fleets.iter().all(|(other, _)| other.name != client.name) {
                    fleets.push((client, Ok(Fleet::new(client))));
                }
            }
            for (_, entrant) in &mut fleets {
                if let Ok(fleet) = entrant
                    && let Err(reason) = fleet.grow(field, &endpoint, processes)
                {
                    *entrant = Err(reason);
                }
            }
            let outcomes = field.schedule.take_turns(&mut fleets, |fleet| {
                let window = (ROUNDS * processes as f64 / fleet.rate).clamp(shortest, longest);
                fleet.turn(Duration::from_secs_f64(window), field.deployment.counter.as_ref())
            });
            if !outcomes.is_empty() {
                report(field, Some(Setting { processes, round_trip }), outcomes)?;
            }
        }
        for mut fleet in fleets.into_iter().flat_map(|(_, fleet)| fleet) {
            if let (Program::Jvm, Some(jvm)) = (fleet.client.program, fleet.workers.pop()) {
                field.keep(fleet.client, jvm);
            }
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
    /// Grants per second in the previous turn.
    rate: f64,
}

impl Fleet {
    fn new(client: Client) -> Fleet {
        let name = format!("fleet-{}-{:.0}", client.name, now() * 1e3);
        Fleet { client, workers: Vec::new(), size: 0, name, rate: 1.0 / WORK.as_secs_f64() }
    }

    /// Adds members and warms them up. The warm-up has no work under the lock, to run the handover code more often.
    fn grow(&mut self, field: &mut Field, endpoint: &Endpoint, size: usize) -> Result<(), Reason> {
        field.schedule.check_time()?;
        self.size = size;
        if self.client.program == Program::Jvm {
            let (mut jvm, least) =
                self.workers.pop().map_or_else(|| field.take(self.client), |jvm| Ok((jvm, Duration::ZERO)))?;
            jvm.tell(&format!("connect {size} {}", endpoint.address))?;
            jvm.answer("connected", Duration::from_secs(40))?;
            self.workers.push(jvm);
            if !least.is_zero() {
                return field.schedule.warm_up(least, || self.warm_up_step());
            }
        } else {
            while self.workers.len() < size {
                let count = (size - self.workers.len()).min(STARTED_AT_ONCE);
                self.workers.extend(field.start_many(self.client, count, endpoint, TTL)?);
            }
        }
        // New members only have to open their connections and prepare their statements.
        self.warm_up_step().map(drop)
    }

    fn warm_up_step(&mut self) -> Result<f64, Reason> {
        self.begin(WARM_UP_STEP, Duration::ZERO)?;
        Ok(self.collect(WARM_UP_STEP)?.iter().map(Vec::len).sum::<usize>() as f64)
    }

    fn turn(&mut self, window: Duration, counter: Option<&Counter>) -> Result<Turn, Reason> {
        // The members start before the window and stop after it, and the counter is read in these margins.
        let lead_in = Duration::from_millis(20 + self.size as u64);
        let duration = lead_in + window + Duration::from_millis(30);
        let read = || {
            let before = now();
            let count = counter.and_then(|counter| (counter.read)());
            (count, before.midpoint(now()))
        };
        let end = now() + (lead_in + window).as_secs_f64();
        self.begin(duration, WORK)?;
        sleep(lead_in);
        let (first_count, first_read) = read();
        let start = now();
        sleep(Duration::from_secs_f64((end - start).max(0.0)));
        let (last_count, last_read) = read();
        let members = self.collect(duration)?;

        let mut turn = window::figures(&members, start..end, duration.as_secs_f64(), WORK.as_secs_f64())?;
        let grants = window::grants(&members, &(first_read..last_read)).len() as f64;
        turn.extend(first_count.zip(last_count).map(|(first, last)| ("calls", (last - first) / grants)));
        self.rate = turn["rate"];
        Ok(turn)
    }

    fn begin(&mut self, duration: Duration, work: Duration) -> Result<(), Reason> {
        let command = format!("contend {} {} {}", duration.as_secs_f64(), work.as_secs_f64(), self.name);
        self.workers.iter_mut().try_for_each(|worker| worker.tell(&command))
    }

    fn collect(&mut self, duration: Duration) -> Result<Vec<Waits>, Reason> {
        let workers = self.workers.len();
        let waits = |member: usize| {
            let times = self.workers[member % workers].answer("contended", duration)?.figures;
            Ok(times.chunks_exact(2).map(|pair| pair[0]..pair[1]).collect())
        };
        (0..self.size).map(waits).collect()
    }
}
