//! [`Timeline`]: the time, the events and the rare paths of one run.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use lock_core::Holder;
use lock_core::kit::locked;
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
    MemberLostData,
    PausedPastValidity,
    PriorityRequested,
    RenewedBesideWaiters,
    RollCall,
    ServedAfterFaults,
    ServedInOrder,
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

/// All times of a run are durations since its start, on tokio's paused clock.
pub(crate) struct Timeline {
    start: Instant,
    events: Mutex<Vec<Event>>,
    paths: Mutex<BTreeSet<RarePath>>,
    /// The holders whose late write of run records was applied, because a late request had granted them the lock again.
    pub(crate) revived_writers: Mutex<BTreeSet<Holder>>,
}

impl Timeline {
    pub(crate) fn starting_now() -> Timeline {
        Timeline {
            start: Instant::now(),
            events: Mutex::default(),
            paths: Mutex::default(),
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

    pub(crate) fn note_call(&self, process: usize, text: impl Into<Cow<'static, str>>) {
        locked(&self.events).push(Event { at: self.now(), process: Some(process), text: text.into(), is_call: true });
    }

    pub(crate) fn reach(&self, path: RarePath) {
        locked(&self.paths).insert(path);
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
