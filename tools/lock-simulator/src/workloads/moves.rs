//! A fleet moves to the second store, back, and forward again, by the procedure of the guide.
//!
//! No stale write passes the fence, no period runs twice, minimum holds last, an abandoned lock is reported, and the
//! carry-over completes. After a late request, a repaired crash may be reported again.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::Random;
use lock_core::kit::locked;
use lock_core::{CarryOver, Fence, FencingToken, Holder, LockName, Result, Share};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::workload::Workload;
use crate::app::App;
use crate::deployment::{Deployment, Side};
use crate::failure::{assert_progress, assert_safe};
use crate::hosts::Hosts;
use crate::scenario::{HostPlan, IncidentKind, permit_of};
use crate::timeline::RarePath;

const REPORTED: RarePath = RarePath::Named("a crash was reported during a move");
const CLEARED: RarePath = RarePath::Named("a record was cleared during a move");
const BOTH: Deployment = Deployment::Moving { to: Side::Second };
/// The length of a minimum hold, in TTLs.
const HOLD_TTLS: u32 = 20;

pub(super) const WORKLOAD: Workload = Workload {
    name: "moves",
    weight: |scenario| usize::from(!scenario.is_large && !scenario.store.is_quorum()),
    prepare: |scenario, random| {
        scenario.add_second_store(random);
        scenario.spread_faults(10 * scenario.ttl, random);
        // A break lets two holders overlap on purpose.
        scenario.incidents.retain(|incident| incident.kind != IncidentKind::Break);
    },
    run: |hosts, random| Box::pin(run(hosts, random)),
    rare_paths: &[REPORTED, CLEARED],
    runs_alone: true,
};

/// What the fleet has done, in the order of true time.
#[derive(Default)]
struct History {
    /// The tokens of the ledger's holders. Each may write at any later time.
    tokens: Vec<FencingToken>,
    /// The position of the latest token that passed the fence.
    latest_write: usize,
    /// The holder that has begun to change the ledger, and has not finished.
    unfinished: Option<Holder>,
    /// The crashed holders after which another has repaired the ledger and released it.
    repaired: BTreeSet<Holder>,
    /// The periods whose work has begun, and that were not cleared since.
    periods: BTreeSet<u64>,
    held_until: Duration,
}

struct Fleet {
    hosts: Arc<Hosts>,
    fence: Fence,
    history: Mutex<History>,
}

async fn run(hosts: Arc<Hosts>, mut random: Random) {
    let fleet = Arc::new(Fleet { hosts, fence: Fence::in_memory(), history: Mutex::default() });
    fleet.work(&mut random).await;
    for side in [Side::Second, Side::First, Side::Second] {
        fleet.deploy(BOTH, &mut random).await;
        fleet.pass_gate(side, &mut random).await;
        fleet.deploy(Deployment::Only(side), &mut random).await;
    }
}

impl Fleet {
    /// Deploys some hosts, lets the mixed fleet work, and deploys the others.
    async fn deploy(self: &Arc<Self>, deployment: Deployment, random: &mut Random) {
        let last_early_host = random.below(self.hosts.count() as u64) as usize;
        for host in 0..self.hosts.count() {
            self.hosts.deploy(host, deployment, random).await;
            if host == last_early_host {
                self.work(random).await;
            }
        }
    }

    /// Lets all hosts do the same two kinds of work at once, and then delivers a delayed write.
    async fn work(self: &Arc<Self>, random: &mut Random) {
        let kinds = [random.below(3), random.below(6)];
        let mut tasks = JoinSet::new();
        for host in 0..self.hosts.count() {
            let fleet = self.clone();
            let mut random = Random::new(random.next_u64());
            tasks.spawn(async move {
                let app = fleet.hosts.app(host).await;
                let process = app.process.clone();
                let work = async move {
                    for kind in kinds {
                        // Faults and contention may fail any call. Only what succeeds is checked.
                        let _ = match kind {
                            0 | 1 => fleet.change_ledger(&app, &mut random).await,
                            2 => fleet.run_job(&app, random.below(3)).await,
                            3 => fleet.hold(&app).await,
                            4 => take_permit(&app).await,
                            _ => lead(&app).await,
                        };
                    }
                };
                // A crash cancels the task, and a panic has already been recorded.
                let _ = process.spawn(work).await;
            });
        }
        tasks.join_all().await;
        let count = locked(&self.history).tokens.len();
        if count > 0 {
            self.write(random.below(count as u64) as usize).await;
        }
    }

    /// Does the operator's part between two deployments, after which the fleet may use only `side`.
    async fn pass_gate(&self, side: Side, random: &mut Random) {
        let world = &self.hosts.world;
        let operator = self.hosts.connect(BOTH, HostPlan::RELIABLE, random).await;
        let deadline = world.now().max(world.scenario.settled_at()) + 2 * HOLD_TTLS * world.scenario.ttl;

        let period = random.below(3);
        locked(&self.history).periods.remove(&period);
        let cleared = operator.locks.clear_run("job", &period.to_string()).await;

        let options = if side == Side::First { CarryOver::new().back() } else { CarryOver::new() };
        loop {
            let report = operator.locks.carry_over(options.clone()).await;
            // This write of both stores' tokens rules out the fence's limit on the way back.
            if report.as_ref().is_ok_and(|report| report.is_complete()) && self.write_once(&operator).await {
                break;
            }
            assert_progress!(world.now() < deadline, "the carry-over does not complete: {report:?}");
            sleep(world.scenario.ttl).await;
        }
        let alone = self.hosts.connect(Deployment::Only(side), HostPlan::RELIABLE, random).await;
        self.fence.adopt(&alone.locks.realm()).unwrap();
        if let (Ok(true), Ok(runs)) = (cleared, alone.locks.runs("job").await) {
            world.timeline.reach(CLEARED);
            assert_progress!(
                runs.iter().all(|run| run.period != period.to_string()),
                "the cleared period {period} came back"
            );
        }
        operator.close().await;
        alone.close().await;
    }

    /// Writes once under a plain lock, which leaves the mark alone. Returns true if the write passed.
    async fn write_once(&self, app: &App) -> bool {
        let Ok(guard) = app.locks.lock("ledger").wait(patience(app)).acquire().await else { return false };
        let has_passed = guard.check().is_ok() && self.write(self.add_token(guard.token_if_any().unwrap())).await;
        let _ = guard.release().await;
        has_passed
    }

    fn add_token(&self, token: &FencingToken) -> usize {
        let mut history = locked(&self.history);
        history.tokens.push(token.clone());
        history.tokens.len() - 1
    }

    /// Sends the write of the ledger's holder at this position, and returns true if it passed the fence.
    async fn write(&self, position: usize) -> bool {
        let token = locked(&self.history).tokens[position].clone();
        let Ok(_pass) = self.fence.enter(&LockName::new("ledger").unwrap(), &token).await else { return false };
        let mut history = locked(&self.history);
        assert_safe!(position >= history.latest_write, "the stale write of {token} passed the fence");
        history.latest_write = position;
        true
    }

    async fn change_ledger(&self, app: &App, random: &mut Random) -> Result<()> {
        let guard = app.locks.lock("ledger").detect_abandonment().wait(patience(app)).acquire().await?;
        guard.check()?;
        app.audit(&guard, Share::Lock);
        let reported = guard.abandoned_by().and_then(|by| by.holder);
        app.process.note(format!("has the ledger as {}, after the crash of {reported:?}", guard.holder()));
        let unfinished = locked(&self.history).unfinished.replace(guard.holder());
        assert_progress!(reported.is_some() || unfinished.is_none(), "the crash of {unfinished:?} was not reported");
        if let Some(holder) = reported {
            app.world.timeline.reach(REPORTED);
            let mut history = locked(&self.history);
            // A store checks only the holder of a write, so it cannot refuse a mark that follows a late request.
            if locked(&app.world.timeline.revived_writers).remove(&holder) {
                history.repaired.remove(&holder);
            }
            assert_progress!(!history.repaired.contains(&holder), "the crash of {holder} was reported again");
        }
        let position = self.add_token(guard.token_if_any().unwrap());
        sleep(random.duration_below(app.world.scenario.pace / 2)).await;
        let has_passed = self.write(position).await;
        assert_safe!(has_passed || guard.check().is_err(), "the fence refused the current holder");

        if random.one_in(4) {
            guard.mark_abandoned();
        } else {
            locked(&self.history).unfinished.take_if(|holder| *holder == guard.holder());
        }
        guard.release().await?;
        locked(&self.history).repaired.extend(reported);
        Ok(())
    }

    async fn run_job(&self, app: &App, period: u64) -> Result<()> {
        let job = app.locks.lock("job").wait(patience(app)).once_for(period.to_string());
        if let lock_core::Start::Started(run) = job.start().await? {
            let is_first = locked(&self.history).periods.insert(period);
            assert_safe!(is_first, "period {period} ran twice");
            run.succeed().await?;
        }
        Ok(())
    }

    async fn hold(&self, app: &App) -> Result<()> {
        let length = HOLD_TTLS * app.world.scenario.ttl;
        let began = app.world.now();
        let Some(guard) = app.locks.lock("report").hold_at_least(length).try_acquire().await? else { return Ok(()) };
        let held_until = locked(&self.history).held_until;
        assert_safe!(app.world.now() >= held_until, "a minimum hold ended before {held_until:?}");
        guard.release().await?;
        // Clocks drift.
        locked(&self.history).held_until = began + length * 9 / 10;
        Ok(())
    }
}

fn patience(app: &App) -> Duration {
    2 * app.world.scenario.ttl
}

async fn take_permit(app: &App) -> Result<()> {
    let permit = app.locks.semaphore("pool", 2).wait(patience(app)).acquire().await?;
    app.audit(&permit, permit_of(2));
    sleep(app.world.scenario.pace / 2).await;
    permit.release().await
}

async fn lead(app: &App) -> Result<()> {
    let leader = app.locks.election("scheduler").wait(patience(app)).campaign("address").await?;
    app.audit(&leader, Share::Lock);
    sleep(app.world.scenario.pace / 2).await;
    leader.release().await
}
