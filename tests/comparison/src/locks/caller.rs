//! How each kind of caller behaves, and the record of what it got.

use std::cell::{Cell, RefCell, RefMut};
use std::rc::Rc;
use std::time::Duration;

use leasehold::{ErrorKind, Locks};
use tokio::time::{Instant, sleep, timeout};

use super::primitive::{Method, Request};
use super::scenario::{Caller, Scenario};
use super::store::Store;

const UNPOLLED_TIME: Duration = Duration::from_secs(120);
/// A call that takes this long counts as hung.
pub(super) const HANG_TIME: Duration = Duration::from_secs(600);

/// One call that is to be made.
#[derive(Clone)]
pub(super) struct Plan {
    /// The callers that are measured together.
    pub(super) group: String,
    pub(super) number: usize,
    pub(super) handle: usize,
    pub(super) caller: Caller,
    pub(super) request: Request,
    pub(super) work: Duration,
    /// When the caller drops its future or stops polling it.
    interruption: Option<Duration>,
}

impl Plan {
    /// Plans the call of the caller with this number. `moment` is a random time within the limit.
    pub(super) fn new(scenario: Scenario, number: usize, handle: usize, moment: Duration) -> Plan {
        const MIX: [Caller; 5] = [Caller::Patient, Caller::Wait, Caller::Timeout, Caller::OwnTtlWait, Caller::Try];
        let caller = match scenario.caller {
            Caller::Mixed => MIX[number % MIX.len()],
            Caller::Unpolled if !(1..=3).contains(&number) => Caller::Wait,
            caller => caller,
        };
        let pace = scenario.pace();
        let method = match caller {
            Caller::Try => Method::Try,
            Caller::Run | Caller::Exiting | Caller::Draining => Method::Run,
            _ => Method::Acquire,
        };
        let ttl = match caller {
            Caller::OwnTtlWait | Caller::OwnTtlTimeout => Some(Duration::from_millis(31_000 + 10 * number as u64)),
            // A long TTL keeps a lease that was left behind from expiring before it is counted.
            Caller::Exiting => Some(Duration::from_secs(300)),
            _ => None,
        };
        let wait = match caller {
            Caller::Wait | Caller::Run | Caller::OwnTtlWait | Caller::Exiting => Some(pace.limit),
            _ => None,
        };
        let interruption = match caller {
            Caller::Timeout | Caller::OwnTtlTimeout => Some(pace.limit),
            Caller::Aborted => Some(moment),
            Caller::Unpolled => Some(moment / 4),
            _ => None,
        };
        let request = Request { primitive: scenario.primitive, is_large: number.is_multiple_of(2), method, ttl, wait };
        let group = format!("{caller:?}{}", request.role());
        Plan { group, number, handle, caller, request, work: pace.work, interruption }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Succeeded,
    /// `Contended`, or a refused try.
    Busy,
    Failed(ErrorKind),
    /// The caller dropped its future.
    Left,
    Hung,
}

/// What became of one call.
pub(super) struct Record {
    pub(super) plan: Plan,
    pub(super) began: Instant,
    pub(super) granted: Option<Instant>,
    /// When the work finished, unless it was cancelled.
    pub(super) finished: Option<Instant>,
    pub(super) ended: Instant,
    pub(super) outcome: Outcome,
    /// True if the grant exceeded the primitive's capacity.
    pub(super) broke_exclusion: bool,
}

/// What the callers of a scenario share.
pub(super) struct World {
    pub(super) store: Rc<Store>,
    pub(super) handles: Vec<Locks>,
    /// In order of arrival.
    pub(super) records: RefCell<Vec<Record>>,
    units_in_use: Cell<u32>,
    has_granted: Cell<bool>,
}

impl World {
    pub(super) fn new(store: Rc<Store>, handles: Vec<Locks>) -> World {
        World { store, handles, records: RefCell::default(), units_in_use: Cell::new(0), has_granted: Cell::new(false) }
    }

    /// Makes one call, and records it.
    pub(super) async fn call(&self, plan: &Plan) {
        let index = self.records.borrow().len();
        let began = Instant::now();
        self.records.borrow_mut().push(Record {
            plan: plan.clone(),
            began,
            granted: None,
            finished: None,
            ended: began,
            outcome: Outcome::Hung,
            broke_exclusion: false,
        });
        let outcome = timeout(HANG_TIME, self.drive(plan, index)).await.unwrap_or(Outcome::Hung);
        let mut record = self.record(index);
        record.outcome = outcome;
        record.ended = Instant::now();
    }

    async fn drive(&self, plan: &Plan, index: usize) -> Outcome {
        let mut call = Box::pin(async {
            match plan.request.send(&self.handles[plan.handle], || self.work(plan, index)).await {
                Ok(true) => Outcome::Succeeded,
                Ok(false) => Outcome::Busy,
                Err(error) if error.kind() == ErrorKind::Contended => Outcome::Busy,
                Err(error) => Outcome::Failed(error.kind()),
            }
        });
        if let Some(interruption) = plan.interruption {
            if let Ok(outcome) = timeout(interruption, &mut call).await {
                return outcome;
            }
            let is_waiting = self.record(index).granted.is_none();
            if plan.caller == Caller::Unpolled && is_waiting {
                sleep(UNPOLLED_TIME).await;
            } else if plan.caller == Caller::Aborted || is_waiting {
                return Outcome::Left;
            }
        }
        call.await
    }

    async fn work(&self, plan: &Plan, index: usize) {
        let Request { primitive, is_large, .. } = plan.request;
        let _usage = Usage::begin(&self.units_in_use, primitive.units(is_large));
        self.record(index).broke_exclusion |= self.units_in_use.get() > primitive.capacity();
        self.record(index).granted.get_or_insert(Instant::now());
        if !self.has_granted.replace(true) {
            self.store.on_first_grant();
        }
        sleep(plan.work).await;
        self.record(index).finished = Some(Instant::now());
    }

    fn record(&self, index: usize) -> RefMut<'_, Record> {
        RefMut::map(self.records.borrow_mut(), |records| &mut records[index])
    }
}

/// Counts units as used until the work finishes or is cancelled.
struct Usage<'a> {
    total: &'a Cell<u32>,
    units: u32,
}

impl Usage<'_> {
    fn begin(total: &Cell<u32>, units: u32) -> Usage<'_> {
        total.set(total.get() + units);
        Usage { total, units }
    }
}

impl Drop for Usage<'_> {
    fn drop(&mut self) {
        self.total.set(self.total.get() - self.units);
    }
}
