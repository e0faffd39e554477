//! [`Timeline`]: the time, the events and the rare paths of one run.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use lock_core::Holder;
use lock_core::kit::locked;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The time of day at the start of every run, since 1970. It is 2027-01-15 08:00:00 UTC.
pub(crate) const START_DATE: Duration = Duration::from_secs(1_800_000_000);

macro_rules! rare_paths {
    ($($path:ident,)*) => {
        /// A situation that every large batch must reach, or else its rules would prove little.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum RarePath {
            $($path,)*
            /// A path of one workload, which lists it.
            Named(&'static str),
        }

        impl RarePath {
            pub(crate) const COMMON: &[RarePath] = &[$(RarePath::$path,)*];
        }
    };
}

rare_paths! {
    CallAppliedLate,
    ClosedWhileWaiting,
    CrashedWhileHolding,
    CrashedWhileWaiting,
    GrantedOnAgedSession,
    LeaseBroken,
    LeaseLost,
    LeaseMissedByServers,
    LeasePassed,
    MemberLostData,
    MinorityFailed,
    PausedPastValidity,
    PriorityRequested,
    ProcessIsolated,
    RenewedBesideWaiters,
    RollCall,
    ServedAfterFaults,
    ServedInOrder,
    SingleFaultStruck,
    StaleAccessFenced,
    TicketCalled,
    WaiterEvicted,
    WriteConflict,
}

#[derive(Clone, PartialEq)]
pub(crate) struct Event {
    pub(crate) at: Duration,
    /// `None` for an event of a server or of the whole run.
    process: Option<usize>,
    text: Cow<'static, str>,
    /// Calls to the store are too many for a short timeline.
    pub(crate) is_call: bool,
}

/// All times of a run are durations since its start, on tokio's clock.
pub(crate) struct Timeline {
    start: Instant,
    events: Mutex<Vec<Event>>,
    paths: Mutex<BTreeSet<RarePath>>,
    traces_calls: bool,
    single_fault: Mutex<SingleFaultState>,
    /// When a fault that a workload has caused must have been repaired.
    staged_repair: Mutex<Duration>,
    /// When a writer of `lock-cas` last asked the others to pause.
    last_priority_request: Mutex<Option<Duration>>,
    /// For each process, the first and last race for a queue record that it has lost since it last won one.
    lost_queue_races: Mutex<BTreeMap<usize, Range<Duration>>>,
    /// Notified when a simulated server has handled a message, or an operator has broken a lease.
    pub(crate) server_changed: Notify,
    /// Notified when a guard has been granted, renewed or upgraded.
    pub(crate) guard_confirmed: Notify,
    /// The holders whose late write of run records was applied, because a late request had granted them the lock again.
    pub(crate) revived_writers: Mutex<BTreeSet<Holder>>,
}

enum SingleFaultState {
    Pending {
        counted_calls: u64,
    },
    Struck {
        repaired_at: Duration,
    },
    /// The workloads have ended before it.
    Cancelled,
}

impl Timeline {
    pub(crate) fn starting_now(traces_calls: bool) -> Timeline {
        Timeline {
            start: Instant::now(),
            events: Mutex::default(),
            paths: Mutex::default(),
            traces_calls,
            single_fault: Mutex::new(SingleFaultState::Pending { counted_calls: 0 }),
            staged_repair: Mutex::default(),
            last_priority_request: Mutex::default(),
            lost_queue_races: Mutex::default(),
            server_changed: Notify::new(),
            guard_confirmed: Notify::new(),
            revived_writers: Mutex::default(),
        }
    }

    pub(crate) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// The true time of day.
    pub(crate) fn date(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + START_DATE + self.now()
    }

    pub(crate) async fn sleep_until(&self, time: Duration) {
        tokio::time::sleep_until(self.start + time).await;
    }

    pub(crate) fn note(&self, process: Option<usize>, text: impl Into<Cow<'static, str>>) {
        locked(&self.events).push(Event { at: self.now(), process, text: text.into(), is_call: false });
    }

    /// Notes a message, if this run traces them.
    pub(crate) fn note_call(&self, process: usize, text: fmt::Arguments<'_>) {
        if self.traces_calls {
            let text = text.to_string().into();
            locked(&self.events).push(Event { at: self.now(), process: Some(process), text, is_call: true });
        }
    }

    /// The time of the last event other than a call.
    pub(crate) fn last_event(&self) -> Duration {
        locked(&self.events).iter().rfind(|event| !event.is_call).map_or(Duration::ZERO, |event| event.at)
    }

    /// Counts a call, and returns true if the run's single fault strikes it.
    pub(crate) fn strikes(&self, after_calls: u64, repair_time: Duration) -> bool {
        let mut state = locked(&self.single_fault);
        let SingleFaultState::Pending { counted_calls } = &mut *state else { return false };
        if *counted_calls < after_calls {
            *counted_calls += 1;
            return false;
        }
        *state = SingleFaultState::Struck { repaired_at: self.now() + repair_time };
        self.reach(RarePath::SingleFaultStruck);
        true
    }

    pub(crate) fn delay_repair(&self, delay: Duration) {
        if let SingleFaultState::Struck { repaired_at } = &mut *locked(&self.single_fault) {
            *repaired_at += delay;
        }
    }

    pub(crate) fn delay_repair_until(&self, time: Duration) {
        if let SingleFaultState::Struck { repaired_at } = &mut *locked(&self.single_fault) {
            *repaired_at = time.max(*repaired_at);
        }
    }

    pub(crate) fn cancel_single_fault(&self) {
        let mut state = locked(&self.single_fault);
        if matches!(*state, SingleFaultState::Pending { .. }) {
            *state = SingleFaultState::Cancelled;
        }
    }

    /// Suspends the rules of progress until then, for a fault that a workload causes.
    pub(crate) fn expect_repair_at(&self, time: Duration) {
        *locked(&self.staged_repair) = time;
    }

    /// When the single or staged fault must have been repaired. It is zero unless there has been one.
    pub(crate) fn repaired_at(&self) -> Duration {
        match *locked(&self.single_fault) {
            SingleFaultState::Struck { repaired_at } => repaired_at,
            SingleFaultState::Pending { .. } | SingleFaultState::Cancelled => *locked(&self.staged_repair),
        }
    }

    pub(crate) fn reach(&self, path: RarePath) {
        locked(&self.paths).insert(path);
    }

    pub(crate) fn note_priority_request(&self) {
        self.reach(RarePath::PriorityRequested);
        *locked(&self.last_priority_request) = Some(self.now());
    }

    pub(crate) fn has_priority_request_since(&self, time: Duration) -> bool {
        *locked(&self.last_priority_request) >= Some(time)
    }

    pub(crate) fn note_queue_write(&self, process: usize, is_applied: bool) {
        let now = self.now();
        let mut races = locked(&self.lost_queue_races);
        if is_applied {
            races.remove(&process);
        } else {
            races.entry(process).or_insert(now..now).end = now;
        }
    }

    /// For how long after `since` the process has kept losing races for a queue record, unless it has won one again.
    pub(crate) fn losing_time(&self, process: usize, since: Duration) -> Duration {
        match locked(&self.lost_queue_races).get(&process) {
            Some(races) => races.end.saturating_sub(races.start.max(since)),
            None => Duration::ZERO,
        }
    }

    /// Removes the events, and returns those up to `end`.
    pub(crate) fn take_events(&self, end: Option<Instant>) -> Vec<Event> {
        let mut events = std::mem::take(&mut *locked(&self.events));
        if let Some(end) = end {
            events.retain(|event| self.start + event.at <= end);
        }
        events
    }

    pub(crate) fn paths(&self) -> BTreeSet<RarePath> {
        locked(&self.paths).clone()
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let process = self.process.map(|id| format!("p{id}")).unwrap_or_default();
        let indent = if self.is_call { "    " } else { "" };
        write!(f, "{:9.3} {process:3} {indent}{}", self.at.as_secs_f64(), self.text)
    }
}
