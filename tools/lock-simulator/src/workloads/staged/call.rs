//! [`Call`]: makes a [`Request`] in a task of its process, and compares what it gets with what it asked for.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::{
    AllOf, AnyOf, Election, Error, FencingToken, Holder, Leader, Lock, LockGuard, MultiGuard, Permit, ReadGuard,
    Result, Run, RwLock, Semaphore, Sequencer, Start, Validity,
};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::request::{Method, NAME, Primitive, Request};
use crate::app::{App, Patience};
use crate::failure::{assert_progress, assert_progress_eq, assert_safe, assert_safe_eq, miss};
use crate::tenure::{Ending, Tenure};
use crate::terms::apply_times;
use crate::waiting::Waiting;

/// A call whose work lasts until [`finish`](Call::finish).
pub(super) struct Call {
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

struct Shared {
    app: App,
    request: Request,
    invoked: Duration,
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    /// Present until the work begins. A try has none.
    waiting: Option<Waiting>,
    /// The guards of the latest work.
    guards: Vec<Validity>,
    /// That of the first guard.
    sequencer: Option<Sequencer>,
    must_finish: bool,
    endings: Vec<Ending>,
    result: Option<Result<()>>,
}

impl Call {
    pub(super) fn start(app: &App, request: Request) -> Call {
        let Request { primitive, method, patience, .. } = request;
        app.process.note(format!("calls {request:?}"));
        let mut state = State::default();
        if !method.is_try() {
            let mut waiting = app.begin_wait(primitive.names(), primitive.share(), primitive.demand(), patience);
            waiting.writes_record = request.writes_record();
            state.waiting = Some(waiting);
        }
        let invoked = app.world.now();
        let shared =
            Arc::new(Shared { app: app.clone(), request, invoked, state: Mutex::new(state), changed: Notify::new() });
        Call { task: app.process.spawn(shared.clone().run()), shared }
    }

    /// Waits until the work has begun or the call has returned, and returns true in the first case.
    pub(super) async fn is_granted(&self) -> bool {
        self.shared.wait_until(|state| !state.guards.is_empty() || state.result.is_some()).await;
        !locked(&self.shared.state).guards.is_empty()
    }

    /// Waits for a grant that nothing may prevent.
    pub(super) async fn granted(&self) -> Vec<Validity> {
        let is_granted = self.is_granted().await;
        let state = locked(&self.shared.state);
        assert_progress!(is_granted, "{:?} was not granted: {:?}", self.shared.request, state.result);
        state.guards.iter().map(Validity::validity).collect()
    }

    pub(super) fn sequencer(&self) -> Sequencer {
        locked(&self.shared.state).sequencer.clone().expect("the call has not been granted")
    }

    /// Waits for the error of a call that must not be granted.
    pub(super) async fn error(self) -> Error {
        assert_safe!(!self.is_granted().await, "{:?} was granted", self.shared.request);
        self.finish().await.expect_err("a call that had to fail was skipped")
    }

    /// Ends the work, and waits for the call's result.
    pub(super) async fn finish(self) -> Result<()> {
        self.shared.update(|state| state.must_finish = true);
        self.shared.wait_until(|state| state.result.is_some()).await;
        locked(&self.shared.state).result.take().unwrap()
    }

    /// Drops the call's future. Work that runs to completion ends too.
    pub(super) async fn cancel(self) {
        self.shared.app.process.note("drops its call");
        self.task.abort();
        let _ = self.task.await;
        self.shared.update(|state| {
            state.waiting = None;
            state.must_finish = true;
        });
    }
}

/// Runs the work under the guard, if there is one, and releases it. Evaluates to true if the work has run.
macro_rules! hold {
    ($call:ident, $guard:expr) => {{
        let Some(guard) = $guard else { return Ok(false) };
        $call.work(guard.leases()).await;
        guard.release().await.map(|()| true)
    }};
}

/// Calls the requested method of a primitive that has all six.
macro_rules! invoke {
    ($call:ident, $primitive:expr) => {
        invoke!($call, $primitive, acquire, try_acquire, run, run_or_skip, run_owned, run_to_completion)
    };
    ($call:ident, $primitive:expr, $acquire:ident, $try:ident, $run:ident, $skip:ident, $owned:ident, $complete:ident) => {{
        let primitive = $primitive;
        Box::pin(async move {
            let ran = match $call.request.method {
                Method::Acquire => return hold!($call, Some(primitive.$acquire().await?)),
                Method::TryAcquire => return hold!($call, primitive.$try().await?),
                Method::RunOrSkip => {
                    let ran = primitive.$skip(async move |guard| $call.work(guard.leases()).await).await?;
                    return Ok(ran.into_option().is_some());
                }
                Method::Run => primitive.$run(async move |guard| $call.work(guard.leases()).await).await,
                Method::RunOwned => primitive.$owned(move |guard| $call.work(guard.leases())).await,
                Method::RunToCompletion => primitive.$complete(move |guard| $call.work(guard.leases())).await,
            };
            ran.map(|()| true)
        })
    }};
}

impl Shared {
    fn update(&self, change: impl FnOnce(&mut State)) {
        change(&mut locked(&self.state));
        self.changed.notify_waiters();
    }

    async fn wait_until(&self, condition: fn(&State) -> bool) {
        loop {
            let changed = self.changed.notified();
            if condition(&locked(&self.state)) {
                return;
            }
            changed.await;
        }
    }

    async fn run(self: Arc<Self>) {
        let request = self.request;
        let result = self.clone().invoke().await;
        let waiting = locked(&self.state).waiting.take();
        let mut endings = std::mem::take(&mut locked(&self.state).endings);
        let has_worked = !endings.is_empty();
        match (&result, waiting) {
            (Err(error), Some(waiting)) => waiting.fail(error).await,
            (Ok(_), Some(_)) => miss(format!("{request:?} succeeded without running its work")),
            (Ok(has_run), None) => {
                assert_progress_eq!(*has_run, has_worked, "{request:?} misreports whether its work ran")
            }
            (Err(_), None) => {}
        }
        if has_worked && self.app.is_running() && !request.is_standby() {
            endings.iter_mut().for_each(Ending::allow_unconfirmed);
            Ending::check(&endings, result.as_ref().err());
        }
        self.update(|state| state.result = Some(result.map(drop)));
    }

    /// Makes the call, which returns true if it says that the work has run.
    fn invoke(self: Arc<Self>) -> Pin<Box<dyn Future<Output = Result<bool>> + Send>> {
        let Request { primitive, mut patience, terms, .. } = self.request;
        let default_limit = self.app.world.scenario.settings.wait;
        if matches!(patience, Patience::Limit(limit) if default_limit == Some(limit)) && primitive != Primitive::Leader
        {
            // The handle's limit must apply by itself, except to an election.
            patience = Patience::Unlimited;
        }
        let locks = self.app.locks.clone();
        let ttl = self.handle_ttl();
        let configure = |lock| terms.apply(lock, ttl);
        let lock = || patience.apply(configure(locks.lock(NAME)), Lock::wait);
        let rw_lock = || patience.apply(apply_times!(terms, locks.rw_lock(NAME), ttl), RwLock::wait);
        let size = primitive.share().limit();
        let semaphore = || patience.apply(apply_times!(terms, locks.semaphore(NAME, size), ttl), Semaphore::wait);
        // A set must sort its names itself.
        let names = primitive.names().iter().rev();
        match primitive {
            Primitive::Lock => invoke!(self, lock()),
            Primitive::Read => {
                invoke!(
                    self,
                    rw_lock(),
                    read,
                    try_read,
                    run_read,
                    run_read_or_skip,
                    run_read_owned,
                    run_read_to_completion
                )
            }
            Primitive::Write => {
                invoke!(
                    self,
                    rw_lock(),
                    write,
                    try_write,
                    run_write,
                    run_write_or_skip,
                    run_write_owned,
                    run_write_to_completion
                )
            }
            Primitive::Permit => invoke!(self, semaphore()),
            Primitive::All(_) => invoke!(self, patience.apply(locks.all(names).each(configure), AllOf::wait)),
            Primitive::Any(_) => invoke!(self, patience.apply(locks.any_of(names).each(configure), AnyOf::wait)),
            Primitive::Permits { count, .. } => Box::pin(self.take_permits(semaphore(), count)),
            Primitive::Leader => {
                Box::pin(self.lead(patience.apply(apply_times!(terms, locks.election(NAME), ttl), Election::wait)))
            }
            Primitive::Job(_) => {
                let mut job = lock().once_for(Holder::fresh().to_string());
                for name in &primitive.names()[1..] {
                    job = job.also(configure(locks.lock(name)));
                }
                Box::pin(self.run_job(job))
            }
        }
    }

    async fn take_permits(self: Arc<Self>, semaphore: Semaphore, count: u32) -> Result<bool> {
        match self.request.method {
            Method::Acquire => hold!(self, Some(semaphore.acquire_many(count).await?)),
            Method::TryAcquire | Method::RunOrSkip => hold!(self, semaphore.try_acquire_many(count).await?),
            Method::Run | Method::RunOwned | Method::RunToCompletion => {
                semaphore.run_many(count, async move |permits| self.work(permits.leases()).await).await?;
                Ok(true)
            }
        }
    }

    async fn lead(self: Arc<Self>, election: Election) -> Result<bool> {
        let value = self.app.process.name();
        match self.request.method {
            Method::Acquire => return hold!(self, Some(election.campaign(value).await?)),
            Method::TryAcquire | Method::RunOrSkip => return hold!(self, election.try_campaign(value).await?),
            Method::Run => election.lead_with(value, async move |leader| self.work(leader.leases()).await).await?,
            Method::RunOwned | Method::RunToCompletion => {
                election.lead(value, move |leader| self.work(leader.leases())).await?;
            }
        }
        Ok(true)
    }

    async fn run_job(self: Arc<Self>, job: lock_core::Job) -> Result<bool> {
        let method = self.request.method;
        let ran = match method {
            Method::Acquire | Method::TryAcquire => {
                let start = if method.is_try() { job.try_start().await? } else { Some(job.start().await?) };
                let Some(Start::Started(run)) = start else { return Ok(false) };
                self.work(run.leases()).await;
                return run.succeed().await.map(|()| true);
            }
            Method::Run => job.run_once(async move |run| self.succeed(run.leases()).await).await?,
            Method::RunOrSkip => job.run_or_skip(async move |run| self.succeed(run.leases()).await).await?,
            Method::RunOwned => job.run_owned(move |run| self.succeed(run.leases())).await?,
            Method::RunToCompletion => job.run_to_completion(move |run| self.succeed(run.leases())).await?,
        };
        Ok(ran.into_option().is_some())
    }

    async fn succeed(self: Arc<Self>, leases: Vec<Lease>) -> Result<(), Infallible> {
        self.work(leases).await;
        Ok(())
    }

    fn handle_ttl(&self) -> Duration {
        self.app.world.scenario.ttl_of(self.app.process.id)
    }

    /// Checks and records the leases, and returns the work.
    fn work(self: &Arc<Self>, leases: Vec<Lease>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let App { world, process, .. } = &self.app;
        self.check_leases(&leases);
        let waiting = locked(&self.state).waiting.take();
        if let Some(waiting) = waiting {
            waiting.succeed();
        }
        let share = self.request.primitive.share();
        let terms = self.request.terms;
        let mut work = Work { call: self.clone(), tenures: Vec::new() };
        for Lease { guard, token } in &leases {
            work.tenures.push(Tenure::begin(world, process, guard, token, share, self.invoked, terms));
        }
        let Lease { guard, token } = &leases[0];
        locked(&self.state).sequencer = Some(Sequencer::new(guard.name().clone(), token.clone(), guard.holder()));
        self.update(|state| state.guards = leases.into_iter().map(|lease| lease.guard).collect());
        Box::pin(async move {
            work.call.wait_until(|state| state.must_finish).await;
            drop(work);
        })
    }

    fn check_leases(&self, leases: &[Lease]) {
        let request = self.request;
        let Request { primitive, terms, .. } = request;
        assert_safe_eq!(leases.len(), primitive.leases(), "{request:?} got another number of leases");
        let mut unused: BTreeSet<_> = primitive.names().iter().copied().collect();
        let ttl = self.handle_ttl() + terms.extra_ttl;
        for Lease { guard, token } in leases {
            let name = guard.name().as_str();
            let is_requested = if primitive.is_semaphore() { name == NAME } else { unused.remove(name) };
            assert_safe!(is_requested, "{request:?} got a lease of {name}");
            assert_safe_eq!(token.is_shared(), !primitive.share().is_exclusive(), "{request:?} got the token {token}");
            assert_safe!(
                (ttl..=ttl + terms.lock_delay).contains(&guard.ttl()),
                "{request:?} got a TTL of {:?}",
                guard.ttl()
            );
            let left = guard.remaining();
            assert_safe!(!left.is_zero(), "{request:?} got a lost lease");
            if terms.is_fixed && terms.at_most.is_none() {
                assert_progress!(left >= ttl * 3 / 4, "{request:?} starts with only {left:?} left");
            }
        }
    }
}

/// Records the state of the leases when the work ends or is cancelled.
struct Work {
    call: Arc<Shared>,
    tenures: Vec<Tenure>,
}

impl Drop for Work {
    fn drop(&mut self) {
        locked(&self.call.state).endings = self.tenures.iter().map(Tenure::ending).collect();
    }
}

struct Lease {
    guard: Validity,
    token: FencingToken,
}

/// A guard of any type.
trait Leases {
    fn leases(&self) -> Vec<Lease>;
}

macro_rules! impl_leases {
    (single: $($single:ty),*; multiple: $($multiple:ty),*) => {
        $(impl Leases for $single {
            fn leases(&self) -> Vec<Lease> {
                vec![Lease { guard: self.validity(), token: self.token_if_any().unwrap().clone() }]
            }
        })*
        $(impl Leases for $multiple {
            fn leases(&self) -> Vec<Lease> {
                self.guards().iter().flat_map(Leases::leases).collect()
            }
        })*
    };
}
impl_leases!(single: LockGuard, ReadGuard, Permit, Leader; multiple: MultiGuard, MultiGuard<Permit>, Run);
