//! [`Records`]: applies steps to a name's record with compare-and-swap.
//!
//! The steps that one handle has pending for a name share one write, so its tasks never conflict with each other.
//! A background task runs them, because a caller's future may stop being polled.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::{Claim, Clock, Effect, Error, ErrorKind, LockName, Moment, Realm, Result, Space, runtime};
use tokio::sync::{Semaphore, oneshot};

use super::claim::Seen;
use super::draft::Draft;
use super::expiry::Times;
use super::realm;
use super::snapshot::{Memory, Snapshot};
use crate::backend::{Backend, MAX_TOKENS_PER_WRITE, Occupancy, Update};
use crate::client::{Client, interrupted};
use crate::config::CasConfig;
use crate::layout::keys::key;
use crate::layout::record::{Kind, Record, encode, random_id, unix_millis};

const MAX_ROUNDS: u32 = 32;
/// The number of concurrent transactions. Renewals have as many again, so that a burst cannot delay them.
const MAX_TRANSACTIONS: usize = 32;
const REMEMBERED_WRITES: usize = 8;
/// How long a reply's date is extrapolated with this machine's clock.
const MAX_CACHE_AGE: Duration = Duration::from_secs(60);

/// How a step reaches the record.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Access {
    /// It reads first.
    Fresh,
    /// It probably finds the record as this handle left it, so it tries to write without reading.
    Holder,
    /// As `Holder`, and urgent.
    Renewal,
}

pub(crate) struct Records<B: Backend> {
    pub(crate) client: Client<B>,
    pub(crate) config: CasConfig,
    pub(crate) clock: Clock,
    pub(crate) realm: Mutex<Realm>,
    slots: Mutex<Slots<B::Version>>,
    transactions: Semaphore,
    renewals: Semaphore,
}

struct Slots<V> {
    by_name: HashMap<(Space, LockName), Arc<Slot<V>>>,
    sweep_at: usize,
}

struct Slot<V> {
    name: LockName,
    space: Space,
    key: String,
    pending: Mutex<Vec<Box<dyn Step<V>>>>,
    /// Locked for the whole of a transaction.
    memory: tokio::sync::Mutex<Memory<V>>,
}

/// A step and its caller.
trait Step<V>: Send + Sync {
    fn access(&self) -> Access;
    fn is_abandoned(&self) -> bool;
    /// Runs once per round. Only the result of the last round counts.
    fn apply(&mut self, draft: &mut Draft<'_>);
    fn finish(self: Box<Self>, committed: Result<Seen<V>>);
}

struct Call<F, T, V> {
    access: Access,
    step: F,
    result: Result<T>,
    reply: oneshot::Sender<Result<(T, Seen<V>)>>,
}

impl<F: Fn(&mut Draft<'_>) -> Result<T> + Send + Sync, T: Send + Sync, V: Send> Step<V> for Call<F, T, V> {
    fn access(&self) -> Access {
        self.access
    }

    fn is_abandoned(&self) -> bool {
        self.reply.is_closed()
    }

    fn apply(&mut self, draft: &mut Draft<'_>) {
        self.result = (self.step)(draft);
    }

    fn finish(self: Box<Self>, committed: Result<Seen<V>>) {
        let Call { result, reply, .. } = *self;
        let _ = reply.send(committed.and_then(|seen| Ok((result?, seen))));
    }
}

impl<B: Backend> Records<B> {
    pub(crate) fn new(client: Client<B>, config: CasConfig, clock: Clock, realm: Realm) -> Records<B> {
        let slots = Mutex::new(Slots { by_name: HashMap::new(), sweep_at: 0 });
        let (transactions, renewals) = (Semaphore::new(MAX_TRANSACTIONS), Semaphore::new(MAX_TRANSACTIONS));
        Records { client, config, clock, realm: Mutex::new(realm), slots, transactions, renewals }
    }

    /// Applies a step to the record of a name. A step that fails must leave the draft unchanged.
    pub(crate) async fn run<T: Send + Sync + 'static>(
        self: &Arc<Self>,
        name: &LockName,
        space: Space,
        access: Access,
        step: impl Fn(&mut Draft<'_>) -> Result<T> + Send + Sync + 'static,
    ) -> Result<(T, Seen<B::Version>)> {
        let (runtime, slot, (reply, answer)) = (runtime::background()?, self.slot(name, space), oneshot::channel());
        locked(&slot.pending).push(Box::new(Call { access, step, result: Err(interrupted()), reply }));
        runtime.spawn(self.clone().run_pending(slot));
        answer.await.unwrap_or_else(|_| Err(interrupted()))
    }

    /// As [`run`](Records::run), for the name of a claim.
    pub(crate) async fn run_for<T: Send + Sync + 'static>(
        self: &Arc<Self>,
        claim: &Claim,
        access: Access,
        step: impl Fn(&mut Draft<'_>, &Claim) -> Result<T> + Send + Sync + 'static,
    ) -> Result<(T, Seen<B::Version>)> {
        let owned = claim.clone();
        self.run(claim.name(), claim.share().space(), access, move |draft| step(draft, &owned)).await
    }

    pub(crate) async fn reload_realm(&self) -> Result<Realm> {
        let (realm, _) = realm::load(&self.client, self.config.kind).await?;
        locked(&self.realm).clone_from(&realm);
        Ok(realm)
    }

    fn slot(&self, name: &LockName, space: Space) -> Arc<Slot<B::Version>> {
        let (mut slots, now) = (locked(&self.slots), self.clock.now());
        if slots.by_name.len() > slots.sweep_at {
            let is_useful = |slot: &Slot<_>| slot.memory.try_lock().map_or(true, |memory| memory.is_useful(now));
            slots.by_name.retain(|_, slot| Arc::strong_count(slot) > 1 || is_useful(slot));
            slots.sweep_at = (2 * slots.by_name.len()).max(256);
        }
        let new = || {
            let (name, key, memory) = (name.clone(), key(name, space), Memory::new(now).into());
            Arc::new(Slot { name, space, key, pending: Mutex::default(), memory })
        };
        slots.by_name.entry((space, name.clone())).or_insert_with(new).clone()
    }

    async fn run_pending(self: Arc<Self>, slot: Arc<Slot<B::Version>>) {
        let mut memory = slot.memory.lock().await;
        let is_urgent = match &locked(&slot.pending)[..] {
            [] => return,
            steps => steps.iter().any(|step| step.access() == Access::Renewal),
        };
        let _permit = if is_urgent { &self.renewals } else { &self.transactions }.acquire().await;
        let mut steps: Vec<_> = {
            let mut pending = locked(&slot.pending);
            pending.retain(|step| !step.is_abandoned());
            // Each step issues one token at most.
            let count = pending.len().min(MAX_TOKENS_PER_WRITE as usize);
            pending.drain(..count).collect()
        };
        if steps.is_empty() {
            return;
        }
        let mut conflicted = None;
        let committed = self.commit(&slot, &mut memory, &mut steps, &mut conflicted).await;
        let committed =
            committed.map(|snapshot| memory.keep(snapshot, self.clock.now())).map_err(|error| match conflicted {
                Some(_) => Error::new(error.kind(), Effect::Unknown, error.to_string()),
                None => error,
            });
        steps.into_iter().for_each(|step| step.finish(committed.clone()));
    }

    /// Applies the steps until a write succeeds or none is needed, and returns the resulting record.
    ///
    /// `conflicted` is the ID of the last write that was refused. A proxy may have sent it twice, so it may have
    /// been applied all the same.
    async fn commit(
        &self,
        slot: &Slot<B::Version>,
        memory: &mut Memory<B::Version>,
        steps: &mut [Box<dyn Step<B::Version>>],
        conflicted: &mut Option<u64>,
    ) -> Result<Snapshot<B::Version>> {
        let may_skip_read = steps.iter().all(|step| step.access() != Access::Fresh);
        let mut cached =
            memory.last.take().filter(|last| may_skip_read && self.clock.now().since(last.sent) < MAX_CACHE_AGE);
        for round in 0..MAX_ROUNDS {
            // A write that succeeds proves that a cached record is still current.
            let is_cached = cached.is_some();
            let snapshot = match cached.take() {
                Some(snapshot) => snapshot,
                None => self.read(slot).await?,
            };
            if conflicted.is_some_and(|id| snapshot.record.writes.contains(&id)) {
                return Ok(snapshot);
            }
            let now = self.clock.now();
            memory.observe(&snapshot.record, now);
            let mut draft = self.draft(&snapshot, memory, if is_cached { now } else { snapshot.sent }, now);
            let before = draft.record.clone();
            steps.iter_mut().for_each(|step| step.apply(&mut draft));
            if draft.record == before && !(draft.must_write && snapshot.version.is_some()) {
                match is_cached {
                    true => continue,
                    false => return Ok(snapshot),
                }
            }
            // A new record starts empty, so that a late create can never grant anything.
            let is_new = snapshot.version.is_none();
            let (occupancy, record) =
                if is_new { (Occupancy::Free, before) } else { (draft.occupancy(), draft.record) };
            let id = random_id();
            match self.write(slot, snapshot, record, occupancy, id).await? {
                Some(created) if is_new => cached = Some(created),
                Some(written) => return Ok(written),
                None => {
                    *conflicted = Some(id).filter(|_| !is_new).or(*conflicted);
                    let longest = self.clock.now().since(now).min(Duration::from_millis(50)) * round.min(8);
                    tokio::time::sleep(longest * u32::from(id as u8) / 256).await;
                }
            }
        }
        let text = format!(
            "too many processes are changing \"{}\" at once; retry, or spread the work over more names",
            slot.name
        );
        Err(Error::refused(ErrorKind::Unavailable, text))
    }

    fn draft<'a>(
        &'a self,
        snapshot: &Snapshot<B::Version>,
        memory: &'a Memory<B::Version>,
        as_of: Moment,
        now: Moment,
    ) -> Draft<'a> {
        let (date, date_age) = (snapshot.stamp.date.map(unix_millis), now.since(snapshot.sent));
        let times = Times { config: &self.config, first_seen: &memory.first_seen, as_of, date, date_age };
        let mut record = snapshot.record.clone();
        record.entries.retain(|entry| !times.until_proof(&entry.term).is_zero());
        Draft { record, times, token_floor: snapshot.stamp.token_floor, must_write: false }
    }

    async fn read(&self, slot: &Slot<B::Version>) -> Result<Snapshot<B::Version>> {
        let (sent, realm) = (self.clock.now(), locked(&self.realm).clone());
        let read = self.client.read(&slot.key).await?;
        let mut snapshot = Snapshot::decode(&slot.key, &slot.name, slot.space, &realm, read, sent)?;
        // The realm may have been replaced, or lost together with the records.
        if snapshot.record.writes.is_empty() || snapshot.record.realm != realm {
            snapshot.record.realm = self.reload_realm().await?;
        }
        Ok(snapshot)
    }

    async fn write(
        &self,
        slot: &Slot<B::Version>,
        before: Snapshot<B::Version>,
        mut record: Record,
        occupancy: Occupancy,
        id: u64,
    ) -> Result<Option<Snapshot<B::Version>>> {
        record.writes.truncate(REMEMBERED_WRITES - 1);
        record.writes.insert(0, id);
        record.written_at = before.stamp.date.map(unix_millis);
        let mut stored = record.clone();
        stored.entries.retain(|entry| entry.kind != Kind::Rival);
        let sent = self.clock.now();
        let written = self.client.write(&slot.key, before.version, Update { body: encode(&stored), occupancy }).await?;
        Ok(written.map(|(version, stamp)| Snapshot { version: Some(version), record, stamp, sent }))
    }
}
