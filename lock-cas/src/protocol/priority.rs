//! [`Priority`]: lets a slow writer through on a record that faster ones keep changing.
//!
//! A conditional write needs one round trip of its own writer without another write, so a distant writer would lose
//! every race on a busy record. It therefore adds a *request* to that record's priority record. Writers of a busy
//! record read the requests, and wait until those that they find have been served or have ended.
//!
//! The priority record must stay quiet, or the race would only move there. So a writer must have been losing, and have
//! seen no new request, for a time that is shorter the slower it is. Requests are advisory: no failure here fails a
//! step.

use std::time::Duration;

use futures_util::future::join;
use lock_core::Moment;

use super::backoff::jittered;
use super::draft::Draft;
use super::priority_channel::{Channel, Reply, call_timeout};
use crate::backend::Backend;
use crate::config::CasConfig;
use crate::layout::record::{PriorityRecord, Record, decode, millis, random_id};
use crate::layout::term::Term;

/// How long the fastest writer loses before it requests priority. Four of its round trips count towards this.
const PATIENCE: Duration = Duration::from_secs(1);
/// A writer that has lost for this many times its patience no longer waits for a quiet priority record.
const OVERDUE_FACTOR: u32 = 3;
/// A record is busy for this long after a write, by the server's clock. No request lasts longer.
pub(super) const BUSY_TIME: Duration = Duration::from_secs(3);
/// How often a writer of a busy record reads the requests.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The same for a holder that writes without reading. Writes that are further apart starve nobody.
const HOLDER_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The longest pause of the only writer that the others are waiting for.
const MAX_HELD_PAUSE: Duration = Duration::from_millis(100);
const MAX_REQUESTS: usize = 8;
const MAX_REQUEST_ATTEMPTS: usize = 3;
/// Attempts that read beside their writes take half as long, so this many fit into the same time.
const MAX_OVERLAPPED_ATTEMPTS: usize = 2 * MAX_REQUEST_ATTEMPTS - 1;

/// What a handle knows about the requests for one record.
///
/// | state | begins with | the handle's writes |
/// |---|---|---|
/// | ordinary | [`reset`](Priority::reset), when a transaction gets through | wait for the requests of others |
/// | losing | a conflict | wait for the requests of others, and back off |
/// | held | its own request, until that ends or is served | wait for nobody, and mark the request as served |
pub(super) struct Priority<V> {
    /// `None` before the first read, and while the priority record is damaged.
    seen: Option<Requests<V>>,
    /// When the handle last read the requests, or found the record idle.
    checked: Option<Moment>,
    /// The start of the first attempt in the current run of conflicts.
    losing_since: Option<Moment>,
    /// The request that this handle has added, until a write marks it as served.
    own: Option<Request>,
    /// Likewise, a request that may have been added although its write was not confirmed.
    unconfirmed: Option<Request>,
}

/// One state of a priority record.
struct Requests<V> {
    version: Option<V>,
    write: u64,
    requests: Vec<Request>,
    unchanged_since: Moment,
}

impl<V> Requests<V> {
    /// When a writer with this patience may add a request.
    fn next_request_at(&self, losing_since: Moment, patience: Duration) -> Moment {
        let quiet_at = self.unchanged_since.after(patience);
        // Without this limit, the requests of slower writers could keep this one out for ever.
        let overdue_at = losing_since.after(patience * OVERDUE_FACTOR);
        quiet_at.min(overdue_at)
    }
}

#[derive(Clone, Copy)]
struct Request {
    term: Term,
    first_seen: Moment,
}

impl Request {
    fn is_pending(&self, record: &Record, date: Option<u64>, now: Moment) -> bool {
        let is_served = record.served_requests.contains(&self.term.beat);
        !is_served && !self.has_ended_by(date) && self.is_recent(now)
    }

    /// Returns true if the server's clock has passed its end.
    fn has_ended_by(&self, date: Option<u64>) -> bool {
        match (self.term.ends_at, date) {
            (Some(ends_at), Some(date)) => date > ends_at,
            _ => false,
        }
    }

    /// Returns true if this process has known it for less than its TTL.
    fn is_recent(&self, now: Moment) -> bool {
        millis(now.since(self.first_seen)) < self.term.ttl_ms
    }

    fn mark_served(&self, record: &mut Record) {
        if !record.served_requests.contains(&self.term.beat) {
            record.served_requests.push(self.term.beat);
        }
    }
}

/// The requests that a transaction waits for. It waits only once, so that later requests cannot starve it.
#[derive(Clone)]
pub(super) struct Deferral {
    requests: Vec<Request>,
    since: Moment,
}

impl Deferral {
    /// Returns the pause before the next read of the record, or `None` if the wait is over.
    pub(super) fn next_pause(&self, draft: &Draft<'_>, now: Moment) -> Option<Duration> {
        // The wait must fit into the caller's time limit, and leave a grant or a renewal time for its own attempts.
        let mut limit = BUSY_TIME.min(draft.times.config.response_timeout / 2);
        if let Some(time_left) = draft.validity_left {
            limit = limit.min(time_left / 3);
        }
        let left = limit.saturating_sub(now.since(self.since));
        let request = self.requests.iter().find(|request| request.is_pending(&draft.record, draft.times.date, now))?;
        if left.is_zero() {
            return None;
        }
        let poll_interval = Duration::from_millis(request.term.ttl_ms / 20);
        Some(left.min(poll_interval))
    }
}

/// A write that another one has beaten.
pub(super) struct Loss {
    /// When the record was read.
    pub(super) read_at: Moment,
    pub(super) round_trip: Duration,
    /// The shortest remaining validity of the leases that it grants or renews.
    pub(super) validity_left: Option<Duration>,
    /// The write is a grant, and the winner may have taken the lock.
    pub(super) may_be_needless: bool,
    /// The server's clock at `read_at`.
    pub(super) date: Option<u64>,
    /// The requests that the record had served by then.
    pub(super) served_requests: Vec<u64>,
}

impl Loss {
    /// The writer's patience at this round trip, which is shorter if one of its leases ends soon.
    fn patience(&self, round_trip: Duration) -> Duration {
        let patience = patience_at(round_trip);
        match self.validity_left {
            Some(time_left) => patience.min(time_left / 8),
            None => patience,
        }
    }
}

/// When a writer retries after a loss.
pub(super) enum Retry {
    After(Duration),
    /// It has no priority, so it backs off like any other. The pause ends in time for its next chance to request it.
    WithBackoff {
        at_most: Duration,
    },
}

impl<V: Clone> Priority<V> {
    pub(super) fn new() -> Priority<V> {
        Priority { seen: None, checked: None, losing_since: None, own: None, unconfirmed: None }
    }

    /// Returns true if the requests must be read before the draft is written. `cached_age` is the age of a holders'
    /// record that comes from the handle's previous transaction.
    pub(super) fn needs_check(&mut self, draft: &Draft<'_>, cached_age: Option<Duration>, now: Moment) -> bool {
        let is_older_than = |interval| self.checked.is_none_or(|checked| now.since(checked) >= interval);
        if let Some(age) = cached_age {
            return age < HOLDER_CHECK_INTERVAL && is_older_than(HOLDER_CHECK_INTERVAL);
        }
        let is_busy = match (draft.record.written_at, draft.times.date) {
            (Some(written_at), Some(date)) => date.saturating_sub(written_at) < millis(BUSY_TIME),
            // Without a server clock, any record that has been written may be busy.
            _ => !draft.record.writes.is_empty(),
        };
        if is_busy {
            return self.is_check_due(now);
        }
        self.checked = Some(now);
        false
    }

    /// Returns true if a write of a busy record at that moment must read the requests first.
    pub(super) fn is_check_due(&self, at: Moment) -> bool {
        self.checked.is_none_or(|checked| at.since(checked) >= CHECK_INTERVAL)
    }

    /// Reads the requests. A damaged record counts as having none, and is never overwritten.
    pub(super) async fn check<B: Backend<Version = V>>(&mut self, channel: &Channel<'_, B>) {
        let read = channel.read().await;
        let now = channel.clock.now();
        // A failed read counts too, or the transaction would repeat it instead of writing.
        self.checked = Some(now);
        let Some(read) = read else { return };
        let record = match read.stored.as_ref().and_then(|stored| stored.body.as_ref()) {
            Some(body) => decode::<PriorityRecord>(channel.key, body),
            None => Ok(PriorityRecord::default()),
        };
        match record {
            Ok(record) => self.note(read.stored.map(|stored| stored.version), &record, now),
            Err(_) => self.seen = None,
        }
    }

    fn note(&mut self, version: Option<V>, record: &PriorityRecord, now: Moment) {
        let mut requests = Vec::new();
        for term in &record.requests {
            let first_seen = match self.requests().iter().find(|request| request.term == *term) {
                Some(known) => known.first_seen,
                None => now,
            };
            requests.push(Request { term: *term, first_seen });
        }
        if let Some(confirmed) = self.unconfirmed.take_if(|request| record.requests.contains(&request.term)) {
            self.own = Some(confirmed);
        }
        let unchanged_since = match &self.seen {
            Some(before) if before.write == record.write => before.unchanged_since,
            _ => now,
        };
        self.seen = Some(Requests { version, write: record.write, requests, unchanged_since });
    }

    fn requests(&self) -> &[Request] {
        match &self.seen {
            Some(seen) => &seen.requests,
            None => &[],
        }
    }

    /// Returns true while other writers wait for this handle.
    pub(super) fn is_held(&self, now: Moment) -> bool {
        self.own.is_some_and(|own| own.is_recent(now))
    }

    /// Returns the requests to wait for, if there are any.
    pub(super) fn defer(&self, draft: &Draft<'_>, now: Moment) -> Option<Deferral> {
        let is_pending = |request: &Request| request.is_pending(&draft.record, draft.times.date, now);
        let requests: Vec<Request> = self.requests().iter().copied().filter(is_pending).collect();
        if requests.is_empty() { None } else { Some(Deferral { requests, since: now }) }
    }

    /// Notes in the record that this handle's request is served by the write, and that others have ended.
    pub(super) fn serve(&self, record: &mut Record, now: Moment) {
        // Without a server clock, each new process would otherwise wait for an ended request.
        let ended = self.requests().iter().filter(|request| !request.is_recent(now));
        for request in ended {
            request.mark_served(record);
        }
        for own in self.own.iter().chain(&self.unconfirmed) {
            own.mark_served(record);
        }
        let forgotten = record.served_requests.len().saturating_sub(2 * MAX_REQUESTS);
        record.served_requests.drain(..forgotten);
    }

    /// Ends a run of conflicts, which has resulted in this record.
    pub(super) fn reset(&mut self, record: &Record) {
        self.losing_since = None;
        // The write that got through may have been drafted before the request. The next one must then mark it.
        let is_served = |request: &mut Request| record.served_requests.contains(&request.term.beat);
        self.own.take_if(is_served);
        self.unconfirmed.take_if(is_served);
    }

    /// Notes a conflict, and requests priority if it is time to.
    pub(super) async fn after_loss<B: Backend<Version = V>>(&mut self, channel: &Channel<'_, B>, loss: &Loss) -> Retry {
        let now = channel.clock.now();
        if self.is_held(now) {
            // The writers that have priority race with each other.
            let others = self.requests().len().saturating_sub(1) as u32;
            return Retry::After(jittered(MAX_HELD_PAUSE + loss.round_trip * others));
        }
        let is_first_loss = self.losing_since.is_none();
        let losing_since = *self.losing_since.get_or_insert(loss.read_at);
        let patience = loss.patience(loss.round_trip);
        let lost_for = now.since(losing_since);
        if lost_for < patience {
            return Retry::WithBackoff { at_most: patience - lost_for };
        }
        // The next read may show that the lock is taken, and then nobody should have waited for this writer.
        if is_first_loss && loss.may_be_needless {
            return Retry::After(Duration::ZERO);
        }
        let has_priority = self.request(channel, loss, losing_since, patience).await;
        if has_priority {
            return Retry::After(Duration::ZERO);
        }
        if let Some(seen) = &self.seen
            && channel.clock.now() < seen.next_request_at(losing_since, patience)
        {
            // The pause ends at the next chance, or another writer could take that one too. That time assumes a
            // server without load, because shorter pauses would slow an overloaded one further.
            let unloaded_patience = loss.patience(channel.client.shortest_latency());
            let next_chance = seen.next_request_at(losing_since, unloaded_patience);
            // The server may have moved away since the fastest call, so the actual patience still limits the pause.
            return Retry::WithBackoff { at_most: channel.clock.until(next_chance).min(patience) };
        }
        // An overdue writer that still gets no priority is competing with many others, so it takes the full backoff.
        let is_overdue = lost_for >= patience * OVERDUE_FACTOR;
        Retry::WithBackoff { at_most: if is_overdue { Duration::MAX } else { patience } }
    }

    /// Adds a request unless another was added within `patience`, and returns true if it did.
    async fn request<B: Backend<Version = V>>(
        &mut self,
        channel: &Channel<'_, B>,
        loss: &Loss,
        losing_since: Moment,
        patience: Duration,
    ) -> bool {
        // Writers without any patience leave each other no quiet time. To find a gap in time, the slowest must try in
        // every round trip. A server that is slow from overload must not get those extra calls.
        let overlaps_calls = patience_at(channel.client.shortest_latency()).is_zero();
        let attempts = if overlaps_calls { MAX_OVERLAPPED_ATTEMPTS } else { MAX_REQUEST_ATTEMPTS };
        let mut outdated_write = None;
        for _ in 0..attempts {
            if self.seen.as_ref().is_none_or(|seen| Some(seen.write) == outdated_write) {
                self.check(channel).await;
            }
            let Some(seen) = &self.seen else { return false };
            let now = channel.clock.now();
            if self.is_held(now) {
                // The previous attempt was applied after all.
                return true;
            }
            if now < seen.next_request_at(losing_since, patience) {
                return false;
            }
            let Some(Addition { record, own }) = with_new_request(seen, loss, channel.config, now) else {
                return false;
            };
            self.unconfirmed = Some(own);
            outdated_write = Some(seen.write);
            let write = channel.write(seen.version.clone(), &record, call_timeout(loss.round_trip));
            let reply = if overlaps_calls {
                let (reply, ()) = join(write, self.check(channel)).await;
                reply
            } else {
                write.await
            };
            match reply {
                Reply::Written(version) => {
                    self.note(Some(version), &record, channel.clock.now());
                    self.own = Some(own);
                    return true;
                }
                Reply::Conflict => {}
                Reply::Failed => return false,
            }
        }
        false
    }
}

/// How long a writer with this round trip loses before it requests priority.
fn patience_at(round_trip: Duration) -> Duration {
    PATIENCE.saturating_sub(round_trip * 4)
}

/// A priority record to write, and the request that it adds.
struct Addition {
    record: PriorityRecord,
    own: Request,
}

/// Returns the record with the pending requests and a new one, unless it is full.
fn with_new_request<V>(seen: &Requests<V>, loss: &Loss, config: &CasConfig, now: Moment) -> Option<Addition> {
    let mut requests = Vec::new();
    for request in &seen.requests {
        let is_served = loss.served_requests.contains(&request.term.beat);
        if !is_served && !request.has_ended_by(loss.date) && request.is_recent(now) {
            requests.push(request.term);
        }
    }
    if requests.len() >= MAX_REQUESTS {
        return None;
    }
    // Long enough for every writer to notice it, and for three attempts.
    let ttl = BUSY_TIME.min(HOLDER_CHECK_INTERVAL + loss.round_trip * 6);
    let date = loss.date.map(|date| date.saturating_add(millis(now.since(loss.read_at))));
    let ends_at = date.map(|date| date.saturating_add(millis(config.clock_resolution + ttl)));
    let term = Term { beat: random_id(), ttl_ms: millis(ttl), ends_at };
    requests.push(term);
    let record = PriorityRecord { write: term.beat, written_at: date, requests };
    let own = Request { term, first_seen: now };
    Some(Addition { record, own })
}
