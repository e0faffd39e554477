//! [`Audit`]: compares one guard with its servers for as long as it is valid, and checks that its loss is reported.
//!
//! After every message, each valid guard's lease is on its servers, exclusively if the guard is exclusive, for at least
//! `remaining()`, its margin and its lock delay: on a majority of a quorum, and in both stores of a move. At the grant,
//! so is its token; on a quorum, a majority must have had it. `lost` completes when a guard becomes invalid, and a
//! broken lease is not extended.
//!
//! The lease need not be on the servers once an operator has begun to break it. A quorum member that loses its data
//! counts for one more TTL. With drift, the margin is not required.

use std::fmt;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::{Holder, LossReason, Share, Validity};
use tokio::time::{sleep, timeout};

use crate::failure::{assert_progress, assert_safe, assert_safe_unless_stalled, assert_timely, miss_bound, violate};
use crate::process::Process;
use crate::stores::{Servers, StoredLease};
use crate::timeline::RarePath;
use crate::world::World;

/// What a workload knows about a lease. The default assumes nothing.
#[derive(Clone, Copy, Default)]
pub(crate) struct Expectation {
    pub(crate) token: Option<u64>,
    pub(crate) lock_delay: Duration,
    pub(crate) is_renewed: bool,
    /// The end of its maximum hold time or fixed TTL.
    pub(crate) ends_at: Option<Duration>,
}

pub(crate) struct Audit {
    world: Arc<World>,
    process: Arc<Process>,
    guard: Validity,
    expected: Expectation,
    state: Mutex<State>,
}

#[derive(Clone, Copy, Default)]
struct State {
    share: Share,
    /// The guard's deadline at the last check.
    valid_until: Duration,
    /// Since when the servers have not had the lease, after a break or a loss of data.
    gone_since: Option<Duration>,
    /// When the guard became invalid.
    lost_at: Option<Duration>,
}

impl Audit {
    /// Shows a new guard to the rules of safety, and audits it in a task that no fault affects.
    pub(crate) fn start(
        world: &Arc<World>,
        process: &Arc<Process>,
        guard: &Validity,
        share: Share,
        expected: Expectation,
    ) -> Arc<Audit> {
        world.safety().note_guard(process.id, guard, share, expected.token);
        let audit = Arc::new(Audit {
            world: world.clone(),
            process: process.clone(),
            guard: guard.validity(),
            expected,
            state: Mutex::new(State { share, ..State::default() }),
        });
        tokio::spawn(audit.clone().run());
        audit
    }

    /// Notes a conversion: a downgrade before its call, and an upgrade after it.
    pub(crate) fn note_share(&self, share: Share) {
        self.world.safety().note_guard(self.process.id, &self.guard, share, None);
        locked(&self.state).share = share;
        if share.is_exclusive() {
            self.world.timeline.guard_confirmed.notify_waiters();
        }
    }

    pub(crate) fn holder(&self) -> Holder {
        self.guard.holder()
    }

    pub(crate) fn is_gone(&self) -> bool {
        locked(&self.state).gone_since.is_some()
    }

    pub(crate) fn lost_at(&self) -> Option<Duration> {
        locked(&self.state).lost_at
    }

    async fn run(self: Arc<Self>) {
        // Polled before the loss, so that it completes only if the loss wakes it.
        let mut lost = pin!(self.guard.lost());
        let mut was_reported = false;
        tokio::select! {
            biased;
            _ = &mut lost => was_reported = true,
            () = self.compare_while_valid() => {}
        }
        let now = self.world.now();
        let tolerance = self.world.tolerance();
        locked(&self.state).lost_at = Some(now);
        let Err(reason) = self.guard.check() else {
            violate(format!("{self} is valid, although `lost` has completed"))
        };
        assert_safe!(self.guard.remaining().is_zero(), "{self} is lost, but has time left");
        let valid_until = locked(&self.state).valid_until;
        assert_progress!(
            reason != LossReason::Expired || now + tolerance >= valid_until,
            "{self} expired before its deadline"
        );
        self.check_detection_time();
        if !was_reported {
            assert_safe_unless_stalled!(
                timeout(tolerance, lost).await.is_ok(),
                "{self} has ended ({reason}), but `lost` still waits"
            );
        }
    }

    /// Compares the guard with the servers whenever either may have changed.
    async fn compare_while_valid(&self) {
        // The token is checked only at the grant.
        let mut least_token = self.expected.token;
        while self.guard.is_valid() {
            self.world.timeline.guard_confirmed.notify_waiters();
            let mut renewed = pin!(self.guard.renewed());
            let mut expired = pin!(sleep(self.guard.remaining() + self.world.scenario.timer_slack()));
            loop {
                let changed = self.world.timeline.server_changed.notified();
                self.compare(least_token.take()).await;
                tokio::select! {
                    biased;
                    () = changed => {}
                    _ = &mut renewed => break,
                    () = &mut expired => break,
                }
            }
        }
    }

    async fn compare(&self, least_token: Option<u64>) {
        let world = &self.world;
        let guard = &self.guard;
        // Read before the servers, and in this order, so that it is a lower bound in real time too.
        let valid_until = world.now() + guard.remaining();
        let space = locked(&self.state).share.space();
        let mut is_gone = false;
        for &side in self.process.deployment.sides() {
            let servers = world.servers(side);
            let leases = match servers.leases(guard.name(), space, guard.holder()).await {
                Ok(leases) => leases,
                Err(error) => return miss_bound(format!("{self} could not be inspected: {error}")),
            };
            if !guard.is_valid() {
                return;
            }
            locked(&self.state).valid_until = valid_until;
            let majority = leases.len() / 2 + 1;
            is_gone |= leases.iter().flatten().count() < majority;
            // In a move, the guard's token number is that of the old store.
            let mut least_token = if side == self.process.deployment.old_side() { least_token } else { None };
            if servers.kind.is_quorum()
                && let Some(token) = least_token.take()
            {
                let highest = servers.highest_tokens(guard.holder());
                let acknowledged = highest.iter().flatten().filter(|highest| **highest >= token).count();
                assert_safe!(acknowledged >= majority, "no majority has had the token of {self}: {highest:?}");
            }
            let backing = (0..leases.len())
                .filter(|&server| self.backs(leases[server], least_token) || self.is_excused(servers, server));
            let is_backed = backing.count() >= majority;
            assert_safe!(
                is_backed || world.safety().is_broken(guard.holder()),
                "{self} outlasts its lease: at {:?}, the servers of {side:?} have {leases:?}",
                world.now()
            );
        }

        if let Some(ends_at) = self.expected.ends_at {
            assert_safe_unless_stalled!(valid_until <= ends_at + world.tolerance(), "{self} should end at {ends_at:?}");
        }
        if !is_gone {
            // A late request can bring a broken lease back.
            locked(&self.state).gone_since = None;
            return;
        }
        world.timeline.reach(RarePath::LeaseMissedByServers);
        let gone_since = *locked(&self.state).gone_since.get_or_insert(world.now());
        assert_safe!(
            valid_until <= gone_since + guard.ttl(),
            "{self} was extended after its lease ended at {gone_since:?}"
        );
        self.check_detection_time();
    }

    /// True if a server keeps the guard's share until its deadline, its margin and its lock delay have passed.
    fn backs(&self, lease: Option<StoredLease>, least_token: Option<u64>) -> bool {
        let Some(lease) = lease else { return false };
        let scenario = &self.world.scenario;
        let state = *locked(&self.state);
        // Only simulated servers are read in the same instant as the guard, so that no downgrade comes in between.
        if !scenario.is_real() && state.share.is_exclusive() && !lease.share.is_exclusive() {
            return false;
        }
        // Drift uses up the margin.
        let margin = if scenario.has_drift { Duration::ZERO } else { scenario.margin(self.guard.ttl()) };
        let needed_until = state.valid_until + margin + self.expected.lock_delay;
        let lasts = lease.remaining.is_none_or(|remaining| self.world.now() + remaining >= needed_until);
        lasts && (lease.token.is_none() || lease.token >= least_token)
    }

    /// True if the server may have confirmed the guard's deadline before it lost its data.
    fn is_excused(&self, servers: &Servers, server: usize) -> bool {
        let lost_at = servers.data_lost_at(server);
        let valid_until = locked(&self.state).valid_until;
        lost_at.is_some_and(|lost_at| valid_until <= lost_at + self.guard.ttl())
    }

    /// Checks that a healthy holder learns of a break with its next renewal.
    fn check_detection_time(&self) {
        let world = &self.world;
        let Some(gone_since) = locked(&self.state).gone_since else { return };
        if self.expected.is_renewed && world.is_healthy_since(&self.process, gone_since) {
            let due = gone_since + self.guard.ttl() / 3 + world.scenario.step_time();
            assert_timely!(world.now() <= due, "{self} was not told that its lease ended at {gone_since:?}");
        }
    }
}

impl fmt::Display for Audit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the guard of p{} on {} (holder {}", self.process.id, self.guard.name(), self.guard.holder())?;
        if let Some(token) = self.expected.token {
            write!(f, ", token {token}")?;
        }
        write!(f, ", deadline {:?})", locked(&self.state).valid_until)
    }
}
