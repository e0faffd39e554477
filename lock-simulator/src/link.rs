//! [`Link`]: the network between one process and one server.

use std::fmt;
use std::future::pending;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::Random;
use lock_core::kit::locked;
use lock_core::{Effect, Error, ErrorKind, Result};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::process::{Phase, Process};
use crate::scenario::{HostPlan, Scenario};
use crate::timeline::RarePath;

/// What a server does when a call arrives.
pub(crate) type Operation<T> = Pin<Box<dyn Future<Output = Result<T>> + Send>>;

/// Whether a server is up. It keeps its data through an outage.
#[derive(Default)]
pub(crate) struct Availability {
    down_until: Mutex<Duration>,
}

impl Availability {
    pub(crate) fn fail_until(&self, end: Duration) {
        let mut down_until = locked(&self.down_until);
        *down_until = end.max(*down_until);
    }

    fn check(&self, now: Duration) -> Result<()> {
        if now < *locked(&self.down_until) {
            return Err(Error::refused(ErrorKind::Unavailable, "the server is down"));
        }
        Ok(())
    }
}

/// What happens to one call.
#[derive(Clone, Copy, Debug)]
enum Fate {
    Delivered,
    DelayedRequest(Duration),
    DelayedReply(Duration),
    LostRequest,
    LostReply,
    /// The caller gets an error that says that nothing was applied.
    Refused,
    /// The caller gets an error with an unknown effect, and the call arrives after this delay.
    FailedButApplied(Duration),
    /// The call is answered, and arrives again after this delay.
    Repeated(Duration),
    /// A proxy sends the call twice, and the caller gets the second reply.
    Resent,
}

pub(crate) struct Link {
    pub(crate) process: Arc<Process>,
    server: Arc<Availability>,
    scenario: Arc<Scenario>,
    plan: HostPlan,
    has_proxy: bool,
    random: Mutex<Random>,
}

impl Link {
    pub(crate) fn new(
        process: Arc<Process>,
        server: Arc<Availability>,
        scenario: Arc<Scenario>,
        plan: HostPlan,
        seed: u64,
    ) -> Link {
        Link { process, server, scenario, plan, has_proxy: false, random: Mutex::new(Random::new(seed)) }
    }

    /// Adds a proxy that may resend a call without the caller's knowledge, as can happen with HTTP.
    pub(crate) fn with_proxy(self) -> Link {
        Link { has_proxy: true, ..self }
    }

    /// Makes a call. Once it has been sent, it is applied even if the caller is dropped.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        verb: &'static str,
        operation: &(dyn Fn() -> Operation<T> + Sync),
    ) -> Result<T> {
        let exchange = async {
            let fate = self.send(verb).await?;
            let delay = match fate {
                Fate::DelayedRequest(delay) => delay,
                Fate::FailedButApplied(delay) => {
                    self.deliver(delay, operation());
                    sleep(self.latency()).await;
                    return Err(broken_connection());
                }
                Fate::Repeated(delay) => {
                    self.deliver(self.plan.latency + delay, operation());
                    Duration::ZERO
                }
                Fate::Resent => {
                    self.deliver(Duration::ZERO, operation());
                    self.plan.latency
                }
                _ => Duration::ZERO,
            };
            let reply = self.deliver(delay, operation()).await.expect("the server panicked");
            self.receive(fate).await?;
            let has_copy = matches!(fate, Fate::Repeated(_) | Fate::Resent);
            match reply {
                // A store must not report "no effect" for a call whose other copy may be applied.
                Err(error) if has_copy && error.kind() == ErrorKind::Unavailable => Err(broken_connection()),
                reply => reply,
            }
        };
        self.process.run(exchange).await
    }

    /// Makes a call that changes nothing, and that the server answers when `change` completes.
    pub(crate) async fn watch(&self, change: impl Future<Output = Result<()>>) -> Result<()> {
        let exchange = async {
            let fate = self.send("watch").await?;
            match fate {
                Fate::DelayedRequest(delay) => sleep(self.latency() + delay).await,
                _ => sleep(self.latency()).await,
            }
            self.server.check(self.process.timeline.now())?;
            change.await?;
            self.receive(fate).await?;
            match fate {
                Fate::FailedButApplied(_) => Err(broken_connection()),
                _ => Ok(()),
            }
        };
        self.process.run(exchange).await
    }

    /// Decides a call's fate, and returns it if the call will reach the server.
    async fn send(&self, verb: &'static str) -> Result<Fate> {
        self.check_process()?;
        let timeline = &self.process.timeline;
        let fate = self.choose_fate();
        if matches!(fate, Fate::Delivered) {
            timeline.note_call(self.process.id, verb);
        } else {
            timeline.note_call(self.process.id, format!("{verb}: {fate:?}"));
            self.process.trouble_until(timeline.now() + self.scenario.recovery_time());
        }
        match fate {
            Fate::LostRequest => pending().await,
            Fate::Refused => {
                sleep(self.latency()).await;
                Err(Error::refused(ErrorKind::Unavailable, "the connection was refused"))
            }
            _ => Ok(fate),
        }
    }

    fn choose_fate(&self) -> Fate {
        if self.process.is_partitioned() {
            return Fate::LostRequest;
        }
        let mut random = locked(&self.random);
        if random.below(100) >= self.plan.fault_percent || self.process.timeline.now() >= self.scenario.faults_end {
            return Fate::Delivered;
        }
        // Short delays reorder calls, and long ones outlast timeouts and leases.
        let scale = random.one_of(&[1, 1, 10]);
        let delay = random.duration_below(self.scenario.max_delay() / scale);
        match random.below(10) {
            0..2 => Fate::DelayedRequest(delay),
            2..4 => Fate::DelayedReply(delay),
            4 => Fate::LostRequest,
            5 => Fate::LostReply,
            6 => Fate::Refused,
            7 => Fate::FailedButApplied(Duration::ZERO),
            8 => Fate::FailedButApplied(delay),
            _ if self.has_proxy && random.one_in(2) => Fate::Resent,
            _ => Fate::Repeated(delay),
        }
    }

    fn deliver<T: Send + 'static>(&self, delay: Duration, operation: Operation<T>) -> JoinHandle<Result<T>> {
        let server = self.server.clone();
        let timeline = self.process.timeline.clone();
        let arrival = sleep(self.latency() + delay);
        if delay > self.scenario.ttl {
            timeline.reach(RarePath::CallAppliedLate);
        }
        tokio::spawn(async move {
            arrival.await;
            server.check(timeline.now())?;
            operation.await
        })
    }

    /// Completes when the reply has arrived, which may be never.
    async fn receive(&self, fate: Fate) -> Result<()> {
        match fate {
            Fate::LostReply => pending().await,
            Fate::DelayedReply(delay) => sleep(self.latency() + delay).await,
            _ => sleep(self.latency()).await,
        }
        if self.process.is_partitioned() {
            pending::<()>().await;
        }
        self.check_process()
    }

    /// Fails if the process has crashed. The library's tasks outlive it, and must neither call nor act on a reply.
    fn check_process(&self) -> Result<()> {
        if self.process.phase() == Phase::Crashed {
            // A final error ends that background work soonest.
            return Err(Error::refused(ErrorKind::Closed, "the process has crashed"));
        }
        Ok(())
    }

    /// The time that one message takes. It varies, so messages can overtake each other.
    fn latency(&self) -> Duration {
        self.plan.latency - locked(&self.random).duration_below(self.plan.latency / 4)
    }
}

fn broken_connection() -> Error {
    Error::new(ErrorKind::Unavailable, Effect::Unknown, "the connection broke")
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Link").field("process", &self.process.id).finish_non_exhaustive()
    }
}
