//! [`Entrant`]: a client's workers, and the commands that use a feature.

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::workloads::{FEATURES, Feature, Shape, Workload};
use crate::contender::{Contender, Reason};
use crate::field::Field;
use crate::store::{Client, Program};

/// The default, so that a lease outlasts the slowest workload.
pub(super) const TTL: Duration = Duration::from_secs(30);
/// The time limit of a step that is not measured.
const PREPARATION_LIMIT: Duration = Duration::from_secs(30);

const JVM_WARM_UP: Duration = Duration::from_secs(3);
const JVM_WARM_UP_CALLS: usize = 50;

/// A server is quiet if it uses less than this share of a CPU during one reading.
const QUIET_CPU_SHARE: f64 = 0.15;
const QUIET_READING: Duration = Duration::from_millis(100);
const QUIET_LIMIT: Duration = Duration::from_secs(5);

/// Simultaneous calls of a feature.
#[derive(Clone, Copy)]
pub(super) struct Calls<'a> {
    pub(super) feature: Feature,
    pub(super) count: usize,
    pub(super) names: usize,
    pub(super) prefix: &'a str,
}

/// The reply to `take`, `give` or `block`.
pub(super) struct Done {
    pub(super) at: Instant,
    pub(super) seconds: f64,
    pub(super) failed: f64,
    /// The calls that had not ended at the time limit.
    pub(super) unfinished: f64,
}

impl<'a> Calls<'a> {
    /// One call for each name.
    pub(super) fn of(feature: Feature, count: usize, prefix: &'a str) -> Calls<'a> {
        Calls { feature, count, names: count, prefix }
    }

    /// The first fields of a command.
    pub(super) fn fields(self) -> String {
        format!("{} {} {} {} {}", self.feature.name, self.feature.size, self.prefix, self.count, self.names)
    }

    /// Starts to acquire, without waiting for the reply.
    pub(super) fn start(self, worker: &mut Contender, limit: Duration) -> Result<(), Reason> {
        worker.tell(&format!("take {} {}", self.fields(), limit.as_secs_f64()))
    }

    /// Acquires, as a step that is not measured.
    pub(super) fn prepare(self, worker: &mut Contender) -> Result<(), Reason> {
        self.start(worker, PREPARATION_LIMIT)?;
        Done::read(worker, PREPARATION_LIMIT)?.check()
    }
}

impl Done {
    pub(super) fn read(worker: &mut Contender, limit: Duration) -> Result<Done, Reason> {
        let answer = worker.answer("done", limit)?;
        match *answer.figures {
            [seconds, failed, unfinished] => Ok(Done { at: answer.at, seconds, failed, unfinished }),
            _ => Err("its reply does not have three numbers".into()),
        }
    }

    fn check(&self) -> Result<(), Reason> {
        if self.failed + self.unfinished > 0.0 {
            return Err(format!(
                "in its preparation, {} calls failed and {} did not end",
                self.failed, self.unfinished
            ));
        }
        Ok(())
    }
}

/// Releases what the worker holds.
pub(super) fn give(worker: &mut Contender, limit: Duration) -> Result<Done, Reason> {
    worker.tell(&format!("give {}", limit.as_secs_f64()))?;
    Done::read(worker, limit)
}

/// Releases, as a step that is not measured.
pub(super) fn give_all(worker: &mut Contender) -> Result<(), Reason> {
    give(worker, PREPARATION_LIMIT)?.check()
}

/// Each worker starts when it is first needed.
pub(super) struct Entrant {
    pub(super) client: Client,
    worker: Option<Contender>,
    /// Holds what the worker waits for.
    neighbour: Option<Contender>,
    has_warmed_up: bool,
}

impl Entrant {
    pub(super) fn new(client: Client) -> Entrant {
        Entrant { client, worker: None, neighbour: None, has_warmed_up: false }
    }

    pub(super) fn worker(&mut self, field: &mut Field) -> Result<&mut Contender, Reason> {
        let worker = started(&mut self.worker, self.client, field)?;
        // Only the first JVM is warmed up, because a slow peer is replaced after most of its bursts.
        if self.client.program == Program::Jvm && !self.has_warmed_up {
            self.has_warmed_up = true;
            field.without_delay(|| warm_up_jvm(self.client, worker))?;
        }
        Ok(worker)
    }

    pub(super) fn neighbour(&mut self, field: &mut Field) -> Result<&mut Contender, Reason> {
        started(&mut self.neighbour, self.client, field)
    }

    /// Kills the worker with its unfinished calls, and lets the server work off those that it has received.
    pub(super) fn stop_worker(&mut self, field: &Field) {
        self.worker = None;
        let deadline = Instant::now() + QUIET_LIMIT;
        while Instant::now() < deadline {
            let before = field.cpu.sample();
            sleep(QUIET_READING);
            let used_millis = field.cpu.sample().millis_since(&before).unwrap_or(0.0);
            if used_millis / 1e3 < QUIET_CPU_SHARE * QUIET_READING.as_secs_f64() {
                return;
            }
        }
    }

    /// After an error, the neighbour too may still hold locks, or owe a reply.
    pub(super) fn stop_all(&mut self, field: &Field) {
        self.neighbour = None;
        self.stop_worker(field);
    }
}

fn started<'a>(
    slot: &'a mut Option<Contender>,
    client: Client,
    field: &mut Field,
) -> Result<&'a mut Contender, Reason> {
    let worker = match slot.take() {
        Some(worker) => worker,
        None => field.start_many(client, 1, &field.endpoint.clone(), TTL)?.remove(0),
    };
    Ok(slot.insert(worker))
}

fn warm_up_jvm(client: Client, worker: &mut Contender) -> Result<(), Reason> {
    let deadline = Instant::now() + JVM_WARM_UP;
    let has_feature = |feature: &&Feature| Workload { feature: **feature, shape: Shape::Burst }.includes(client);
    // In this order, the known semaphores are known.
    for &feature in FEATURES.iter().filter(has_feature).cycle() {
        let kind = feature.name.trim_start_matches("known-");
        Calls::of(feature, JVM_WARM_UP_CALLS, &format!("warm-{kind}")).prepare(worker)?;
        give_all(worker)?;
        if Instant::now() >= deadline {
            break;
        }
    }
    Ok(())
}
