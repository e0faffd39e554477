//! [`Transaction`]: applies a slot's pending steps to its record with compare-and-swap.
//!
//! All processes that use a name compete for one record. After a conflict, holders retry soon and all others back off
//! exponentially, so that many simultaneous requests cannot starve renewals and releases.

use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::Duration;

use lock_core::internal::Backoff;
use lock_core::kit::locked;
use lock_core::{Clock, Effect, Error, ErrorKind, Moment, Realm, Result};

use super::draft::Draft;
use super::expiry::Times;
use super::slot::{Access, Slot, Step};
use super::snapshot::{Memory, Snapshot};
use super::{queue, realm};
use crate::backend::{Backend, MAX_TOKENS_PER_WRITE, Occupancy, Update};
use crate::client::{Client, Policy, as_outage, in_doubt};
use crate::config::CasConfig;
use crate::layout::record::{Kind, Record, encode, millis, random_id, unix_millis};

const MAX_ROUNDS: u32 = 32;
/// Each step issues one token at most.
const MAX_STEPS: usize = MAX_TOKENS_PER_WRITE as usize;
const REMEMBERED_WRITES: usize = 32;
/// How long a reply's date is extrapolated with this machine's clock.
const MAX_CACHE_AGE: Duration = Duration::from_secs(60);
/// The bounds of the time for a read and a write, which is the unit of the pauses after conflicts.
const MIN_CYCLE: Duration = Duration::from_millis(1);
const MAX_CYCLE: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(10);
/// While the queue moves, a pause is limited to one cycle per four tickets, or to this many cycles if that is more. A
/// newcomer can lose several races for its ticket, and its total pause should stay within one round of the queue.
const MIN_CYCLE_LIMIT: usize = 8;

pub(super) struct Transaction<'a, B: Backend> {
    pub(super) client: &'a Client<B>,
    pub(super) config: &'a CasConfig,
    pub(super) clock: &'a Clock,
    pub(super) realm: &'a Mutex<Realm>,
    pub(super) slot: &'a Slot<B::Version>,
}

type Steps<V> = Vec<Box<dyn Step<V>>>;

/// A write that was sent.
struct Write {
    id: u64,
    /// The beats of the entries whose terms it starts.
    beats: Vec<u64>,
    /// Those terms assume that the server's clock was at most this at `drafted`.
    latest_date: Option<u64>,
    drafted: Moment,
}

impl<'a, B: Backend> Transaction<'a, B> {
    pub(super) async fn run(self, memory: &mut Memory<B::Version>) {
        let mut steps = Steps::new();
        locked(&self.slot.pending).retain(|step| !step.is_abandoned());
        self.take_pending(&mut steps, usize::MAX);
        if steps.is_empty() {
            return;
        }
        let mut write = None;
        let committed = match self.commit(memory, &mut steps, &mut write).await {
            Ok(snapshot) => {
                let now = self.clock.now();
                let draft = self.draft(&snapshot, memory, snapshot.sent, now);
                self.slot.set_turns(queue::turns(&draft).iter().map(|ticket| ticket.holder).collect());
                Ok(memory.keep(snapshot, now))
            }
            Err(mut error) => {
                // A server that is starting can refuse everybody for minutes, which must end no wait or release.
                if error.kind() == ErrorKind::Denied && self.slot.is_writable.load(Ordering::Relaxed) {
                    error = as_outage(&error);
                }
                Err(if write.is_some() { in_doubt(error) } else { error })
            }
        };
        steps.into_iter().for_each(|step| step.finish(committed.clone()));
    }

    fn take_pending(&self, steps: &mut Steps<B::Version>, limit: usize) {
        let mut pending = locked(&self.slot.pending);
        let count = pending.len().min(limit).min(MAX_STEPS - steps.len());
        steps.extend(pending.drain(..count));
        steps.retain(|step| !step.is_abandoned());
    }

    /// Applies the steps until a write succeeds or none is needed, and returns the resulting record.
    ///
    /// `last_write` is the last write that has had a reply. Even if that was a refusal, a retry or a proxy may have
    /// sent it twice, so it may have been applied.
    async fn commit(
        &self,
        memory: &mut Memory<B::Version>,
        steps: &mut Steps<B::Version>,
        last_write: &mut Option<Write>,
    ) -> Result<Snapshot<B::Version>> {
        let (started, mut yield_for) = (self.clock.now(), None);
        let may_skip_read = steps.iter().all(|step| step.access().is_for_holder());
        // Waiters and other holders have probably changed the record since.
        let is_likely_current = |last: &Snapshot<_>| {
            last.record.queue.is_empty() && last.record.entries.len() <= 1 && started.since(last.sent) < MAX_CACHE_AGE
        };
        let mut cached = memory.last.take().filter(|last| may_skip_read && is_likely_current(last));
        for round in 0..MAX_ROUNDS {
            // A write that succeeds proves that a cached record is still current.
            let is_cached = cached.is_some();
            // Steps that were added before a read can join, so a holder never waits for the rounds of a waiter.
            let joining = if is_cached { 0 } else { locked(&self.slot.pending).len() };
            let snapshot = match cached.take() {
                Some(snapshot) => snapshot,
                None => self.read(steps).await?,
            };
            if let Some(write) = last_write.as_ref().filter(|write| snapshot.record.writes.contains(&write.id)) {
                memory.backoff = None;
                return self.check_clock(snapshot, write, memory, &self.policy(steps)).await;
            }
            self.take_pending(steps, joining);
            let now = self.clock.now();
            memory.observe(&snapshot.record, now);
            let mut draft = self.draft(&snapshot, memory, if is_cached { now } else { snapshot.sent }, now);
            let (before, tickets) = (draft.record.clone(), draft.record.queue.tickets.len());
            draft.yield_for = yield_for;
            steps.iter_mut().for_each(|step| step.apply(&mut draft));
            if draft.record == before && !(draft.must_write && snapshot.version.is_some()) {
                if is_cached {
                    continue;
                }
                memory.backoff.take_if(|_| yield_for.is_none());
                return Ok(snapshot);
            }
            queue::settle(&mut draft);
            let is_new = |beat: &u64| !memory.first_seen.contains_key(beat);
            let beats = draft.record.entries.iter().map(|entry| entry.term.beat).filter(is_new).collect();
            let write = Write { id: random_id(), beats, latest_date: draft.times.latest_date(), drafted: now };
            let (is_urgent, has_late_renewal) = (draft.is_urgent, has_late_renewal(&draft));
            let time_left = draft.renews_within.filter(|_| steps.iter().all(|step| step.access() == Access::Renewal));
            // A new record starts empty, so that a late create can never grant anything.
            let (is_create, read_at, policy) = (snapshot.version.is_none(), snapshot.sent, self.policy(steps));
            let (occupancy, record) =
                if is_create { (Occupancy::Free, before) } else { (draft.occupancy(), draft.record) };
            let written = self.write(snapshot, record, occupancy, write.id, &policy).await?;
            if is_create {
                cached = written;
                continue;
            }
            let write = last_write.insert(write);
            if let Some(written) = written {
                memory.backoff.take_if(|_| yield_for.is_none());
                return self.check_clock(written, write, memory, &policy).await;
            }
            if is_cached {
                continue;
            }
            let cycle = self.clock.now().since(read_at).clamp(MIN_CYCLE, MAX_CYCLE);
            if let Some(time_left) = time_left {
                // Many holders must also yield to each other, so the one whose lease ends first retries most often.
                let longest = memory.backoff.get_or_insert(Backoff::new(cycle, MAX_BACKOFF)).next_delay();
                self.pause(jittered(longest.min(time_left / 4)), |access| access == Access::Holder).await;
                continue;
            }
            let longest = match is_urgent {
                true => cycle * round.min(16),
                false => {
                    let longest = memory.backoff.get_or_insert(Backoff::new(cycle * 2, MAX_BACKOFF)).next_delay();
                    // While the queue moves, a long pause would let its members overtake a newcomer again and again.
                    let turns = cycle * (tickets / 4).max(MIN_CYCLE_LIMIT) as u32;
                    match (has_late_renewal, tickets > 0 && memory.quiet_for(now) < turns) {
                        (true, _) => (longest * 4).min(MAX_BACKOFF),
                        (false, true) => longest.min(turns),
                        (false, false) => longest,
                    }
                }
            };
            // A longer pause would use up the caller's time limit, so a waiter takes it between two requests.
            let (pause, limit) = (jittered(longest), self.config.response_timeout / 5);
            yield_for = (!is_urgent && self.clock.now().since(started) + pause > limit).then_some(pause);
            self.pause(pause.min(limit), Access::is_for_holder).await;
        }
        let text = format!(
            "too many processes are changing \"{}\" at once; retry, or spread the work over more names",
            self.slot.name
        );
        Err(Error::refused(ErrorKind::Unavailable, text))
    }

    /// Sleeps, unless a holder's step that `interrupts` is or becomes pending.
    async fn pause(&self, pause: Duration, interrupts: fn(Access) -> bool) {
        let until = tokio::time::Instant::now() + pause;
        loop {
            let hurry = self.slot.hurry.notified();
            if self.slot.has_pending(interrupts) || tokio::time::timeout_at(until, hurry).await.is_err() {
                return;
            }
        }
    }

    /// Compares the server's clock after a write with the time that the write's terms assume. If the clock has stepped
    /// forward, others would see those terms end early, so they are corrected before the steps succeed.
    async fn check_clock(
        &self,
        mut snapshot: Snapshot<B::Version>,
        write: &Write,
        memory: &mut Memory<B::Version>,
        policy: &Policy,
    ) -> Result<Snapshot<B::Version>> {
        let Some(mut assumed) = write.latest_date.filter(|_| !write.beats.is_empty()) else { return Ok(snapshot) };
        for _ in 0..3 {
            let now = self.clock.now();
            let expected = assumed.saturating_add(millis(now.since(write.drafted)));
            let Some(date) = snapshot.stamp.date.map(unix_millis).filter(|date| *date > expected) else {
                return Ok(snapshot);
            };
            let step = date - expected + millis(self.config.clock_resolution + now.since(snapshot.sent));
            assumed = assumed.saturating_add(step);
            for entry in snapshot.record.entries.iter_mut().filter(|entry| write.beats.contains(&entry.term.beat)) {
                entry.term.ends_at = entry.term.ends_at.map(|ends| ends.saturating_add(step));
            }
            memory.observe(&snapshot.record, now);
            let draft = self.draft(&snapshot, memory, snapshot.sent, now);
            // A read may show that another process has dropped an entry already.
            if !write.beats.iter().all(|beat| draft.holders().any(|entry| entry.term.beat == *beat)) {
                break;
            }
            let (occupancy, record) = (draft.occupancy(), draft.record);
            let Some(written) = self.write(snapshot, record, occupancy, random_id(), policy).await? else { break };
            snapshot = written;
        }
        let text = format!("the server's clock stepped forward during a write of \"{}\"; retry", self.slot.name);
        Err(Error::new(ErrorKind::Unavailable, Effect::Unknown, text))
    }

    fn draft<'m>(
        &self,
        snapshot: &Snapshot<B::Version>,
        memory: &'m Memory<B::Version>,
        as_of: Moment,
        now: Moment,
    ) -> Draft<'m>
    where
        'a: 'm,
    {
        let (date, date_age) = (snapshot.stamp.date.map(unix_millis), now.since(snapshot.sent));
        let mut draft = Draft {
            record: snapshot.record.clone(),
            times: Times { config: self.config, first_seen: &memory.first_seen, as_of, date, date_age },
            token_floor: snapshot.stamp.token_floor,
            must_write: false,
            is_urgent: false,
            renews_within: None,
            yield_for: None,
            is_queue_stale: false,
        };
        queue::expire(&mut draft);
        draft
    }

    fn has_step(&self, steps: &Steps<B::Version>, is_wanted: impl Fn(Access) -> bool) -> bool {
        steps.iter().any(|step| is_wanted(step.access())) || self.slot.has_pending(is_wanted)
    }

    fn policy(&self, steps: &Steps<B::Version>) -> Policy {
        let is_for_holder = self.has_step(steps, Access::is_for_holder);
        Policy { retries_refusals: true, is_for_holder, hurry: Some(self.slot.hurry.clone()) }
    }

    async fn read(&self, steps: &Steps<B::Version>) -> Result<Snapshot<B::Version>> {
        let (slot, policy) = (self.slot, self.policy(steps));
        let (sent, known) = (self.clock.now(), locked(self.realm).clone());
        let read = self.client.read(&slot.key, &policy).await?;
        let mut snapshot = Snapshot::decode(&slot.key, &slot.name, slot.space, &known, read, sent)?;
        // The realm may have been replaced, or lost together with the records.
        if snapshot.record.writes.is_empty()
            || snapshot.record.realm != known
            || known == realm::unused(self.config.kind)
        {
            let found = match self.has_step(steps, |access| access == Access::Request) {
                true => Some(realm::load(self.client, self.config.kind, &policy).await?.0),
                false => realm::find(self.client, &policy).await?.0,
            };
            if let Some(found) = found {
                locked(self.realm).clone_from(&found);
                snapshot.record.realm = found;
            }
        }
        Ok(snapshot)
    }

    async fn write(
        &self,
        before: Snapshot<B::Version>,
        mut record: Record,
        occupancy: Occupancy,
        id: u64,
        policy: &Policy,
    ) -> Result<Option<Snapshot<B::Version>>> {
        let sent = self.clock.now();
        record.writes.truncate(REMEMBERED_WRITES - 1);
        record.writes.insert(0, id);
        record.written_at = before.stamp.date.map(|date| unix_millis(date + sent.since(before.sent)));
        let mut stored = record.clone();
        stored.entries.retain(|entry| entry.kind != Kind::Rival);
        let update = Update { body: encode(&stored), occupancy };
        let written = self.client.write(&self.slot.key, before.version, update, policy).await?;
        self.slot.is_writable.store(true, Ordering::Relaxed);
        Ok(written.map(|(version, stamp)| Snapshot { version: Some(version), record, stamp, sent }))
    }
}

/// Returns true if a lease is past the time at which its holder starts to renew it.
fn has_late_renewal(draft: &Draft<'_>) -> bool {
    let mut leases = draft.holders().filter(|entry| entry.kind == Kind::Lease);
    leases.any(|lease| millis(draft.times.remaining(&lease.term)) < lease.term.ttl_ms / 2)
}

fn jittered(longest: Duration) -> Duration {
    longest * u32::from(random_id() as u8) / 256
}
