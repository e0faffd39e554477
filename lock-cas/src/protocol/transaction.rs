//! [`Transaction`]: applies a lane's pending steps to its record with compare-and-swap.
//!
//! Each round reads the record, applies the steps to a draft and writes it. After a conflict, the next read shows one of
//! three things:
//!
//! - **The write's ID.** Another copy of it was applied, and the steps have succeeded.
//! - **The same record.** A copy may still be in flight, so the same write is sent again. At most one write of a
//!   transaction is therefore in doubt, and the results of the steps always belong to it.
//! - **Another record.** The write can no longer be applied, and the steps run again.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join;
use lock_core::internal::Backoff;
use lock_core::kit::locked;
use lock_core::{Effect, Error, ErrorKind, Moment, Result};

use super::backoff::{Urgency, jittered};
use super::claim::{Seen, Versions};
use super::link::{Link, Needs, Written};
use super::memory::Memory;
use super::priority::{Deferral, Loss, Retry};
use super::slot::{Access, Part, Step};
use super::snapshot::Snapshot;
use crate::backend::{Backend, MAX_TOKENS_PER_WRITE, Occupancy};
use crate::client::{Policy, as_outage, in_doubt};
use crate::layout::record::{Record, millis, random_id, unix_millis};

const MAX_CONFLICTS: u32 = 32;
/// Each step issues one token at most.
const MAX_STEPS: usize = MAX_TOKENS_PER_WRITE as usize;
/// How long a reply's date is extrapolated with this machine's clock.
const MAX_CACHE_AGE: Duration = Duration::from_secs(60);
/// A refusal of access that has lasted longer is reported as such to every step.
const MAX_BRIEF_DENIAL: Duration = Duration::from_secs(30);

pub(super) struct Transaction<'a, B: Backend> {
    link: Link<'a, B>,
    memory: &'a mut Memory<B::Version>,
    steps: Vec<Box<dyn Step<B::Version>>>,
    started: Moment,
    /// The queue record that was read together with the holders' record.
    queue: Option<Arc<Snapshot<B::Version>>>,
    conflicts: u32,
    deferral: Option<Deferral>,
    /// See the fields of [`Draft`](super::draft::Draft) with these names.
    yield_for: Option<Duration>,
    may_be_applied: bool,
    /// A write has had a reply. Even if that was a refusal, a retry or a proxy may have sent it twice.
    has_written: bool,
}

/// The record from which a round starts.
struct Base<V> {
    snapshot: Snapshot<V>,
    /// The record is as this handle left it. Only a successful write proves that it is still current.
    is_cached: bool,
}

/// A drafted write.
struct Write {
    id: u64,
    record: Record,
    occupancy: Occupancy,
    urgency: Urgency,
    renews_within: Option<Duration>,
    /// The beats of the entries whose terms it starts.
    beats: Vec<u64>,
    /// Those terms assume that the server's clock was at most this at `drafted`.
    latest_date: Option<u64>,
    drafted: Moment,
}

/// What a draft needs next.
enum Next {
    Nothing,
    CheckPriority,
    Defer(Duration),
    Write(Box<Write>),
}

enum Round<V> {
    Committed(Snapshot<V>),
    Again(Base<V>),
}

impl<'a, B: Backend> Transaction<'a, B> {
    pub(super) fn new(link: Link<'a, B>, memory: &'a mut Memory<B::Version>) -> Transaction<'a, B> {
        Transaction {
            started: link.clock.now(),
            link,
            memory,
            steps: Vec::new(),
            queue: None,
            conflicts: 0,
            deferral: None,
            yield_for: None,
            may_be_applied: false,
            has_written: false,
        }
    }

    pub(super) async fn run(mut self) {
        locked(&self.link.lane().pending).retain(|step| !step.is_abandoned());
        self.take_pending(usize::MAX);
        if self.steps.is_empty() {
            return;
        }
        let committed = match self.commit().await {
            Ok(snapshot) => Ok(self.keep(snapshot)),
            Err(error) => Err(self.failure(error)),
        };
        for step in self.steps {
            step.finish(committed.clone());
        }
    }

    /// Applies the steps until a write succeeds or none is needed, and returns the resulting record.
    async fn commit(&mut self) -> Result<Snapshot<B::Version>> {
        let mut base = match self.known_base() {
            Some(base) => base,
            None => self.read().await?,
        };
        loop {
            base = match self.draft(&base) {
                Next::Nothing if base.is_cached => self.read().await?,
                Next::Nothing => return Ok(base.snapshot),
                Next::CheckPriority => {
                    self.memory.priority.check(&self.link.priority_channel()).await;
                    base
                }
                Next::Defer(pause) => {
                    self.pause(pause / 2 + jittered(pause / 2), Access::is_for_holder).await;
                    self.read().await?
                }
                Next::Write(_) if self.conflicts >= MAX_CONFLICTS => return Err(self.congested()),
                Next::Write(_) if self.link.part == Part::Holders && base.snapshot.version.is_none() => {
                    self.create(&base.snapshot).await?
                }
                Next::Write(write) => match self.send(base, &write).await? {
                    Round::Committed(snapshot) => return self.check_clock(snapshot, &write).await,
                    Round::Again(base) => base,
                },
            };
        }
    }

    /// Returns a state of the record that saves the first read.
    fn known_base(&mut self) -> Option<Base<B::Version>> {
        let last = self.memory.last.take();
        if self.steps.iter().all(|step| matches!(step.access(), Access::Enqueue | Access::Call)) {
            // The refused requests have just read it.
            let snapshot = Snapshot::clone(&*self.link.slot.latest_queue()?);
            return Some(Base { snapshot, is_cached: false });
        }
        let snapshot = last?;
        // Other holders have probably changed the record since.
        let is_likely_current = snapshot.record.entries.len() <= 1 && self.started.since(snapshot.sent) < MAX_CACHE_AGE;
        let are_for_holders = self.steps.iter().all(|step| step.access().is_for_holder());
        (is_likely_current && are_for_holders).then_some(Base { snapshot, is_cached: true })
    }

    async fn read(&mut self) -> Result<Base<B::Version>> {
        let (snapshot, joiners) = self.read_without_joining().await?;
        self.admit(joiners);
        Ok(Base { snapshot, is_cached: false })
    }

    /// Reads the record, and leaves the steps as they are, since their results may belong to an applied write.
    async fn read_without_joining(&mut self) -> Result<(Snapshot<B::Version>, Joiners)> {
        // Steps that were added before a read can join, so a holder never waits for the rounds of a waiter.
        let count = locked(&self.link.lane().pending).len();
        let needs = Needs {
            queue: self.has_step(Access::reads_queue),
            realm: self.has_step(|access| access == Access::Request),
        };
        let policy = self.policy();
        // A write is likely to follow. Reading the requests now keeps the time between the read and the write short.
        let will_write = self.conflicts > 0 || self.has_step(|access| access == Access::Renewal);
        let reading = if will_write {
            let channel = self.link.priority_channel();
            join(self.link.read(needs, &policy), self.memory.priority.check(&channel)).await.0?
        } else {
            self.link.read(needs, &policy).await?
        };
        let mut joiners = Joiners { count, queue_error: None };
        self.queue = None;
        match reading.queue {
            Ok(queue) => self.queue = queue,
            Err(error) => joiners.queue_error = Some(error),
        }
        Ok((reading.snapshot, joiners))
    }

    fn admit(&mut self, joiners: Joiners) {
        self.take_pending(joiners.count);
        let Some(error) = joiners.queue_error else { return };
        // Renewals and releases do not depend on the queue.
        let error = self.failure(error);
        for step in self.steps.extract_if(.., |step| step.access().reads_queue()) {
            step.finish(Err(error.clone()));
        }
    }

    fn take_pending(&mut self, limit: usize) {
        let mut pending = locked(&self.link.lane().pending);
        let count = pending.len().min(limit).min(MAX_STEPS - self.steps.len());
        self.steps.extend(pending.drain(..count));
        self.steps.retain(|step| !step.is_abandoned());
    }

    /// Applies the steps to the base.
    fn draft(&mut self, base: &Base<B::Version>) -> Next {
        let now = self.link.clock.now();
        let snapshot = &base.snapshot;
        self.observe(&snapshot.record, now);
        let as_of = if base.is_cached { now } else { snapshot.sent };
        let mut draft = snapshot.draft(self.link.config, &self.memory.first_seen, self.queue.as_deref(), as_of, now);
        draft.quiet_for = self.memory.quiet_for(now);
        draft.yield_for = self.yield_for;
        draft.may_be_applied = self.may_be_applied;
        draft.is_contended = self.conflicts > 0 || self.deferral.is_some();
        let before = draft.record.clone();
        for step in &mut self.steps {
            step.apply(&mut draft);
        }
        // The other writers wait for this write, even if the steps no longer need it.
        draft.must_write |= self.memory.priority.is_held(now);
        if draft.record == before && !(draft.must_write && snapshot.version.is_some()) {
            return Next::Nothing;
        }

        let priority = &mut self.memory.priority;
        if !priority.is_held(now) {
            if self.deferral.is_none() {
                let cached_age = base.is_cached.then(|| now.since(snapshot.sent));
                if priority.needs_check(&draft, cached_age, now) {
                    return Next::CheckPriority;
                }
                self.deferral = priority.defer(&draft, now);
            }
            if let Some(pause) = self.deferral.as_ref().and_then(|deferral| deferral.next_pause(&draft, now)) {
                return Next::Defer(pause);
            }
        }
        priority.serve(&mut draft.record, now);
        debug_assert!(self.steps.len() <= MAX_STEPS, "a write could issue more tokens than the backend allows for");

        let beats = draft.record.entries.iter().map(|entry| entry.term.beat);
        let only_renews = self.steps.iter().all(|step| step.access() == Access::Renewal);
        Next::Write(Box::new(Write {
            id: random_id(),
            occupancy: draft.occupancy(),
            urgency: Urgency::of(&draft, only_renews),
            renews_within: draft.renews_within,
            beats: beats.filter(|beat| !self.memory.first_seen.contains_key(beat)).collect(),
            latest_date: draft.times.latest_date(),
            drafted: now,
            record: draft.record,
        }))
    }

    fn observe(&mut self, record: &Record, now: Moment) {
        // The calls in the queue are remembered through the rounds that do not read it.
        let queue = self.queue.clone().or_else(|| self.link.slot.latest_queue());
        self.memory.observe(record, queue.as_ref().map(|queue| &queue.record), now);
    }

    /// Creates the holders' record. It starts empty, so that a late create can never grant anything.
    async fn create(&mut self, missing: &Snapshot<B::Version>) -> Result<Base<B::Version>> {
        let policy = self.policy();
        match self.link.write(missing, missing.record.clone(), Occupancy::Free, random_id(), &policy).await? {
            Written::Applied(snapshot) => Ok(Base { snapshot: *snapshot, is_cached: true }),
            Written::Conflict { .. } => {
                self.conflicts += 1;
                self.read().await
            }
        }
    }

    /// Sends the write until it is applied, or the record has changed.
    async fn send(&mut self, mut base: Base<B::Version>, write: &Write) -> Result<Round<B::Version>> {
        let mut resend_delay = Backoff::new(Duration::from_millis(20), Duration::from_millis(400));
        loop {
            let sent = self.link.clock.now();
            let policy = self.policy();
            let written =
                self.link.write(&base.snapshot, write.record.clone(), write.occupancy.clone(), write.id, &policy);
            let was_repeated = match written.await? {
                Written::Applied(snapshot) => return Ok(Round::Committed(*snapshot)),
                Written::Conflict { was_repeated } => was_repeated,
            };
            self.has_written = true;
            // An outdated cache is no sign of a race.
            if !base.is_cached {
                self.back_off(&base.snapshot, write, sent).await;
            }
            let (snapshot, joiners) = self.read_without_joining().await?;
            if snapshot.record.writes.contains(&write.id) {
                self.yield_for = None;
                return Ok(Round::Committed(snapshot));
            }
            let before = &base.snapshot;
            let is_unchanged =
                snapshot.record == before.record && snapshot.version.is_some() == before.version.is_some();
            if !is_unchanged {
                // The record remembers only its latest writes, so the ID may have been there.
                let is_traceable = before.record.writes.last().is_some_and(|id| snapshot.record.writes.contains(id));
                self.may_be_applied |= !is_traceable && (was_repeated || !base.is_cached);
                self.admit(joiners);
                return Ok(Round::Again(Base { snapshot, is_cached: false }));
            }
            if self.conflicts >= MAX_CONFLICTS {
                return Err(self.congested());
            }
            tokio::time::sleep(resend_delay.next_jittered()).await;
            base = Base { snapshot, is_cached: false };
        }
    }

    /// Requests priority or pauses, after a write that was sent at `sent` has lost a race.
    async fn back_off(&mut self, before: &Snapshot<B::Version>, write: &Write, sent: Moment) {
        let earlier_conflicts = self.conflicts;
        self.conflicts += 1;
        self.yield_for = None;
        if self.steps.iter().all(|step| step.access() == Access::Call) {
            return;
        }
        let lost_at = self.link.clock.now();
        let loss = Loss {
            read_at: before.sent,
            round_trip: lost_at.since(sent),
            renews_within: write.renews_within,
            may_be_needless: self.link.part == Part::Holders && matches!(write.urgency, Urgency::Ordinary { .. }),
            date: before.stamp.date.map(unix_millis),
            served_requests: before.record.served_requests.clone(),
        };
        if let Retry::After(pause) = self.memory.priority.after_loss(&self.link.priority_channel(), &loss).await {
            return tokio::time::sleep(pause).await;
        }
        let pause = write.urgency.pause(&mut self.memory.backoff, lost_at.since(before.sent), earlier_conflicts);
        if matches!(write.urgency, Urgency::Renewal(_)) {
            return self.pause(pause, |access| access == Access::Holder).await;
        }
        // A longer pause would use up the caller's time limit, so a waiter takes it between two requests.
        let limit = self.link.config.response_timeout / 5;
        if matches!(write.urgency, Urgency::Ordinary { .. }) && lost_at.since(self.started) + pause > limit {
            self.yield_for = Some(pause);
        }
        self.pause(pause.min(limit), Access::is_for_holder).await;
    }

    /// Sleeps, unless a holder's step that `interrupts` is or becomes pending.
    async fn pause(&self, pause: Duration, interrupts: fn(Access) -> bool) {
        let lane = self.link.lane();
        let until = tokio::time::Instant::now() + pause;
        loop {
            let hurry = lane.hurry.notified();
            if lane.has_pending(interrupts) || tokio::time::timeout_at(until, hurry).await.is_err() {
                return;
            }
        }
    }

    /// Compares the server's clock after a write with the time that the write's terms assume. If the clock has stepped
    /// forward, others would see those terms end early, so they are corrected before the steps succeed.
    async fn check_clock(&mut self, mut snapshot: Snapshot<B::Version>, write: &Write) -> Result<Snapshot<B::Version>> {
        self.has_written = true;
        let Some(mut assumed) = write.latest_date.filter(|_| !write.beats.is_empty()) else { return Ok(snapshot) };
        for _ in 0..3 {
            let now = self.link.clock.now();
            let expected = assumed.saturating_add(millis(now.since(write.drafted)));
            let Some(date) = snapshot.stamp.date.map(unix_millis).filter(|date| *date > expected) else {
                return Ok(snapshot);
            };
            let step = date - expected + millis(self.link.config.clock_resolution + now.since(snapshot.sent));
            assumed = assumed.saturating_add(step);
            for entry in snapshot.record.entries.iter_mut().filter(|entry| write.beats.contains(&entry.term.beat)) {
                entry.term.ends_at = entry.term.ends_at.map(|ends| ends.saturating_add(step));
            }
            self.observe(&snapshot.record, now);
            let draft = snapshot.draft(self.link.config, &self.memory.first_seen, None, snapshot.sent, now);
            // A read may show that another process has dropped an entry already.
            if !write.beats.iter().all(|beat| draft.holders().any(|entry| entry.term.beat == *beat)) {
                break;
            }
            let occupancy = draft.occupancy();
            let policy = self.policy();
            match self.link.write(&snapshot, draft.record, occupancy, random_id(), &policy).await? {
                Written::Applied(written) => snapshot = *written,
                Written::Conflict { .. } => break,
            }
        }
        let text = format!("the server's clock stepped forward during a write of \"{}\"; retry", self.link.slot.name);
        Err(Error::new(ErrorKind::Unavailable, Effect::Unknown, text))
    }

    /// Remembers the result for later transactions and local waiters.
    fn keep(&mut self, snapshot: Snapshot<B::Version>) -> Seen<B::Version> {
        let slot = self.link.slot;
        let now = self.link.clock.now();
        if self.yield_for.is_none() {
            self.memory.backoff = None;
            self.memory.priority.reset();
        }
        self.observe(&snapshot.record, now);
        let quiet_for = self.memory.quiet_for(now);
        if self.link.part == Part::Queue {
            let versions = Versions { holders: None, queue: snapshot.version.clone() };
            slot.note_queue(Arc::new(snapshot));
            return Seen { versions, quiet_for };
        }
        let queue = self.queue.clone().or_else(|| slot.latest_queue());
        let draft = snapshot.draft(self.link.config, &self.memory.first_seen, queue.as_deref(), snapshot.sent, now);
        slot.set_turns(draft.queue.turns(&draft.record).iter().map(|ticket| ticket.holder).collect());
        let queue_version = self.queue.as_ref().and_then(|queue| queue.version.clone());
        let versions = Versions { holders: snapshot.version.clone(), queue: queue_version };
        self.memory.last = Some(snapshot);
        Seen { versions, quiet_for }
    }

    fn failure(&self, mut error: Error) -> Error {
        if error.kind() == ErrorKind::Denied {
            let is_writable = self.link.lane().is_writable.load(Ordering::Relaxed);
            let only_releases = self.steps.iter().all(|step| matches!(step.access(), Access::Holder | Access::Dequeue));
            if is_writable && only_releases && self.link.client.denied_for() < MAX_BRIEF_DENIAL {
                // A server that is starting refuses everybody, and the core would give up a release in the background.
                error = as_outage(&error);
            } else if !is_writable && self.link.part == Part::Queue {
                self.link.slot.note_queue_denial(error.clone(), self.link.clock.now());
            }
        }
        if self.has_written { in_doubt(error) } else { error }
    }

    fn congested(&self) -> Error {
        let text = format!(
            "too many processes are changing \"{}\" at once; retry, or spread the work over more names",
            self.link.slot.name
        );
        Error::refused(ErrorKind::Unavailable, text)
    }

    fn has_step(&self, is_wanted: impl Fn(Access) -> bool) -> bool {
        self.steps.iter().any(|step| is_wanted(step.access())) || self.link.lane().has_pending(is_wanted)
    }

    fn policy(&self) -> Policy {
        let lane = self.link.lane();
        Policy {
            // A role may be limited to the holders' records.
            retries_denials: self.link.part == Part::Holders || lane.is_writable.load(Ordering::Relaxed),
            is_for_holder: self.has_step(Access::is_for_holder),
            hurry: Some(lane.hurry.clone()),
            ..Policy::SCAN
        }
    }
}

/// The pending steps that a read is recent enough for.
struct Joiners {
    count: usize,
    /// The failure of the read of the queue.
    queue_error: Option<Error>,
}
