//! [`Process`]: the tasks of one program, which crash and pause together.

use std::borrow::Cow;
use std::future::poll_fn;
use std::ops::RangeInclusive;
use std::pin::pin;
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};
use std::time::Duration;

use lock_core::kit::locked;
use tokio::sync::Notify;
use tokio::task::{AbortHandle, JoinHandle};

use crate::deployment::Deployment;
use crate::faults::Symptom;
use crate::proxies::Proxies;
use crate::timeline::Timeline;

pub(crate) struct Process {
    pub(crate) id: usize,
    pub(crate) timeline: Arc<Timeline>,
    pub(crate) deployment: Deployment,
    pub(crate) proxies: Proxies,
    /// The number of names that its callers are waiting for.
    pub(crate) open_waits: AtomicU32,
    /// The number of permits that it holds from `acquire_many`.
    pub(crate) held_permits: AtomicU32,
    state: Mutex<State>,
    stopping: Notify,
}

#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) enum Phase {
    #[default]
    Running,
    Closing,
    Crashed,
}

#[derive(Default)]
struct State {
    /// How long the repair takes, if the run's single fault has struck one of its releases.
    release_repair_time: Option<Duration>,
    phase: Phase,
    /// The number of pauses in progress, which may overlap.
    pauses: u32,
    /// The tasks that were woken during a pause.
    parked: Vec<Waker>,
    tasks: Vec<AbortHandle>,
    paused_until: Option<Duration>,
    partitioned_until: Duration,
    refused_until: Duration,
    /// What happens to all its calls, until a workload ends that.
    symptom: Option<Symptom>,
    last_answer: Duration,
    last_grant: Option<Duration>,
    denied_until: Option<Duration>,
    /// When a conditional write of it last lost a race.
    last_conflict: Option<Duration>,
    /// When each of its waits and holds ended.
    departures: Vec<Duration>,
    /// When each of its waits ended without a lease, and when it released each of several permits.
    withdrawals: Vec<Duration>,
    /// When its last fault stops having an effect.
    troubled_until: Option<Duration>,
}

impl Process {
    pub(crate) fn new(id: usize, deployment: Deployment, timeline: Arc<Timeline>) -> Arc<Process> {
        Arc::new(Process {
            id,
            timeline,
            deployment,
            proxies: Proxies::default(),
            open_waits: AtomicU32::new(0),
            held_permits: AtomicU32::new(0),
            state: Mutex::default(),
            stopping: Notify::new(),
        })
    }

    /// The text by which the store shows its holders and waiters.
    pub(crate) fn name(&self) -> String {
        format!("p{}", self.id)
    }

    pub(crate) fn note(&self, text: impl Into<Cow<'static, str>>) {
        self.timeline.note(Some(self.id), text);
    }

    pub(crate) fn phase(&self) -> Phase {
        locked(&self.state).phase
    }

    /// Spawns a task that is not polled during a pause, and is dropped in a crash.
    pub(crate) fn spawn<F>(self: &Arc<Self>, task: F) -> JoinHandle<()>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let process = self.clone();
        let task = Box::pin(task);
        let handle = tokio::spawn(async move { process.run(task).await });
        let mut state = locked(&self.state);
        if state.phase == Phase::Crashed {
            handle.abort();
        }
        state.tasks.push(handle.abort_handle());
        handle
    }

    /// Polls `future` only while the process is not paused.
    pub(crate) async fn run<F: Future>(self: &Arc<Self>, future: F) -> F::Output {
        let mut future = pin!(future);
        poll_fn(|context| {
            let mut state = locked(&self.state);
            if state.pauses > 0 {
                state.parked.push(context.waker().clone());
                return Poll::Pending;
            }
            drop(state);
            future.as_mut().poll(context)
        })
        .await
    }

    pub(crate) async fn pause_until(&self, end: Duration) {
        {
            let mut state = locked(&self.state);
            state.pauses += 1;
            state.paused_until = state.paused_until.max(Some(end));
        }
        // A real client's own tasks keep running, and would send heartbeats.
        self.proxies.hold();
        self.timeline.sleep_until(end).await;
        self.proxies.forward();
        let mut state = locked(&self.state);
        state.pauses -= 1;
        state.parked.drain(..).for_each(Waker::wake);
    }

    pub(crate) fn was_paused_since(&self, time: Duration) -> bool {
        locked(&self.state).paused_until >= Some(time)
    }

    /// Drops the tasks. The links are dead from now on, so the dropped guards release nothing.
    pub(crate) fn crash(&self) {
        self.proxies.cut_for_ever();
        let mut state = locked(&self.state);
        state.phase = Phase::Crashed;
        state.troubled_until = Some(Duration::MAX);
        state.tasks.drain(..).for_each(|task| task.abort());
    }

    pub(crate) fn begin_closing(&self) {
        locked(&self.state).phase = Phase::Closing;
        self.stopping.notify_waiters();
    }

    /// Completes when the process begins to close its handle.
    pub(crate) async fn closing(&self) {
        let stopping = self.stopping.notified();
        if self.phase() == Phase::Running {
            stopping.await;
        }
    }

    pub(crate) fn partition_until(&self, end: Duration) {
        let mut state = locked(&self.state);
        state.partitioned_until = state.partitioned_until.max(end);
    }

    pub(crate) fn is_partitioned(&self) -> bool {
        self.timeline.now() < locked(&self.state).partitioned_until
    }

    /// Makes its calls fail at once until then.
    pub(crate) fn refuse_until(&self, end: Duration) {
        locked(&self.state).refused_until = end;
    }

    pub(crate) fn is_refused(&self) -> bool {
        self.timeline.now() < locked(&self.state).refused_until
    }

    pub(crate) fn set_symptom(&self, symptom: Option<Symptom>) {
        let mut state = locked(&self.state);
        if state.symptom.is_some_and(Symptom::is_denial) {
            state.denied_until = Some(self.timeline.now());
        }
        state.symptom = symptom;
    }

    pub(crate) fn symptom(&self) -> Option<Symptom> {
        locked(&self.state).symptom
    }

    pub(crate) fn was_denied_since(&self, time: Duration) -> bool {
        let state = locked(&self.state);
        state.symptom.is_some_and(Symptom::is_denial) || state.denied_until >= Some(time)
    }

    pub(crate) fn note_answer(&self) {
        locked(&self.state).last_answer = self.timeline.now();
    }

    pub(crate) fn last_answer(&self) -> Duration {
        locked(&self.state).last_answer
    }

    pub(crate) fn note_grant(&self) {
        locked(&self.state).last_grant = Some(self.timeline.now());
    }

    pub(crate) fn was_granted_since(&self, time: Duration) -> bool {
        locked(&self.state).last_grant >= Some(time)
    }

    pub(crate) fn note_conflict(&self) {
        locked(&self.state).last_conflict = Some(self.timeline.now());
    }

    pub(crate) fn has_conflicted_since(&self, time: Duration) -> bool {
        locked(&self.state).last_conflict >= Some(time)
    }

    pub(crate) fn note_departure(&self) {
        locked(&self.state).departures.push(self.timeline.now());
    }

    pub(crate) fn has_departed_during(&self, times: RangeInclusive<Duration>) -> bool {
        locked(&self.state).departures.iter().any(|time| times.contains(time))
    }

    pub(crate) fn note_withdrawal(&self) {
        locked(&self.state).withdrawals.push(self.timeline.now());
    }

    pub(crate) fn note_faulty_release(&self, repair_time: Duration) {
        locked(&self.state).release_repair_time = Some(repair_time);
    }

    /// Allows for a known limit: if `acquire_many` is cancelled while the release of its gate is unanswered, the
    /// timeout of that release starts again.
    pub(crate) fn note_cancelled_collector(&self) {
        let Some(repair_time) = locked(&self.state).release_repair_time else { return };
        let now = self.timeline.now();
        if now < self.timeline.repaired_at() {
            self.timeline.delay_repair_until(now + repair_time);
        }
    }

    /// The number of withdrawals that have begun since `time`.
    pub(crate) fn withdrawals_since(&self, time: Duration) -> u32 {
        locked(&self.state).withdrawals.iter().rev().take_while(|ended| **ended >= time).count() as u32
    }

    pub(crate) fn trouble_until(&self, end: Duration) {
        let mut state = locked(&self.state);
        state.troubled_until = state.troubled_until.max(Some(end));
    }

    /// True if no fault of this process or its links can have had an effect since `time`.
    pub(crate) fn is_healthy_since(&self, time: Duration) -> bool {
        locked(&self.state).troubled_until.is_none_or(|end| end < time)
    }
}
