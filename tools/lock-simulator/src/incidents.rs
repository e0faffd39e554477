//! What happens to processes and servers, and what an operator does to locks.
//!
//! After a lone incident, the rules of handover and order apply again after a step, plus a backoff after an outage or
//! pause, a timeout or poll after a partition, and an expiry after a crash.

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::Random;
use lock_core::{BreakMode, HeldBy, LockName, Result};

use crate::app::App;
use crate::deployment::Side;
use crate::failure::assert_progress;
use crate::hosts::Hosts;
use crate::scenario::{Incident, IncidentKind};
use crate::timeline::RarePath;

/// Waits for the start of an incident, and carries it out. It spares a process that is down or still connecting.
pub(crate) async fn strike(hosts: Arc<Hosts>, incident: Incident, mut random: Random) {
    let Incident { kind, host, start, end } = incident;
    let world = &hosts.world;
    let timeline = &world.timeline;
    let recovered_at = end + world.scenario.recovery_time();
    // Only the first store can be a quorum, which alone survives a loss of data.
    let needs_quorum = matches!(kind, IncidentKind::DataLoss | IncidentKind::MinorityFailure);
    let side = if needs_quorum { Side::First } else { random.one_of(world.sides()) };
    let servers = world.servers(side);
    let server = random.below(servers.availability.len() as u64) as usize;
    timeline.sleep_until(start).await;

    let Some(app) = hosts.current(host) else { return };
    let process = app.process.clone();
    match kind {
        IncidentKind::Crash | IncidentKind::Close => {
            if kind == IncidentKind::Crash {
                hosts.crash(host);
            } else {
                hosts.take(host);
                app.close().await;
            }
            drop(app);
            timeline.sleep_until(end).await;
            hosts.start(host, &mut random).await;
        }
        IncidentKind::Pause => {
            process.note(format!("is paused until {end:.3?}"));
            process.trouble_until(recovered_at);
            process.pause_until(end).await;
        }
        IncidentKind::Partition => {
            process.note(format!("is cut off until {end:.3?}"));
            process.trouble_until(recovered_at);
            process.partition_until(end);
            drop(app);
            process.proxies.hold();
            timeline.sleep_until(end).await;
            process.proxies.forward();
        }
        IncidentKind::Isolation => {
            process.note("is cut off for ever");
            timeline.reach(RarePath::ProcessIsolated);
            world.progress().isolate(process.id);
            process.trouble_until(Duration::MAX);
            process.proxies.cut_for_ever();
            if random.one_in(2) {
                process.partition_until(Duration::MAX);
            } else {
                process.refuse_until(Duration::MAX);
            }
        }
        IncidentKind::MinorityFailure => {
            timeline.note(None, "a minority of the servers fails for ever");
            timeline.reach(RarePath::MinorityFailed);
            // A current lease may have had only a bare majority.
            world.trouble_until(recovered_at);
            let members = &servers.availability;
            for member in members.iter().cycle().skip(server).take(members.len() / 2) {
                member.fail(random.one_in(2));
            }
        }
        IncidentKind::Outage => {
            timeline.note(None, format!("server {server} of {side:?} is down until {end:.3?}"));
            world.trouble_until(recovered_at);
            servers.availability[server].fail_until(end);
        }
        IncidentKind::DataLoss => {
            timeline.note(None, format!("server {server} loses its data"));
            timeline.reach(RarePath::MemberLostData);
            world.trouble_until(recovered_at);
            servers.lose_data(server, timeline.now());
        }
        IncidentKind::Break | IncidentKind::Evict => {
            let operator = process.spawn(async move {
                if let Err(error) = intervene(&app, kind, random).await {
                    assert_progress!(error.is_retryable(), "an operator's call failed: {error:?}");
                }
            });
            // A crash ends the operator's task too.
            let _ = operator.await;
        }
    }
}

/// Breaks one lease or evicts one waiter of each name.
async fn intervene(app: &App, kind: IncidentKind, mut random: Random) -> Result<()> {
    let world = &app.world;
    let names = world.progress().names();
    for (space, name) in names {
        let mut found = match kind {
            IncidentKind::Evict => app.locks.waiters_in(space, &name).await?,
            _ => app.locks.inspect_in(space, &name).await?,
        };
        found.retain(|by| !by.vacant && by.holder.is_some());
        if found.is_empty() || world.now() > world.scenario.faults_end {
            continue;
        }
        let victim = &found[random.below(found.len() as u64) as usize];
        let mode = random.one_of(&[BreakMode::Revoke, BreakMode::Now]);
        remove(app, &name, victim, mode).await?;
    }
    Ok(())
}

/// Breaks a lease or evicts a waiter, and tells the rules.
pub(crate) async fn remove(operator: &App, name: &LockName, victim: &HeldBy, mode: BreakMode) -> Result<()> {
    let world = &operator.world;
    let owner = victim.info.as_ref().map_or("a process", |info| &info.text);
    if victim.waiting {
        operator.process.note(format!("evicts a waiter of {owner} from {name}"));
        world.evictions().begin(name, victim);
        return operator.locks.break_lock(name, victim, mode).await.map(drop);
    }
    operator.process.note(format!("breaks a lease of {owner} on {name}: {mode:?}"));
    let holder = victim.holder.unwrap();
    let invoked = world.now();
    world.safety().note_break(holder, mode, invoked);
    let result = operator.locks.break_lock(name, victim, mode).await;
    let may_arrive_late = result.is_err() || !world.is_healthy_since(&operator.process, invoked);
    let delay = if may_arrive_late { world.scenario.max_delay() + world.scenario.step_time() } else { Duration::ZERO };
    world.safety().note_end_of_break(holder, world.now() + delay);
    if result?.is_some() {
        world.timeline.reach(RarePath::LeaseBroken);
        world.timeline.server_changed.notify_waiters();
    }
    Ok(())
}
