//! What happens to processes and servers, and what an operator does to locks.

use std::sync::Arc;

use lock_conformance::Random;
use lock_core::{BreakMode, Result};

use crate::app::App;
use crate::hosts::Hosts;
use crate::scenario::{Incident, IncidentKind};
use crate::stores::Side;
use crate::timeline::RarePath;

/// Waits for the start of an incident, and carries it out. It spares a process that is down or still connecting.
pub(crate) async fn strike(hosts: Arc<Hosts>, incident: Incident, mut random: Random) {
    let Incident { kind, host, start, end } = incident;
    let world = &hosts.world;
    let timeline = &world.timeline;
    let recovered_at = end + world.scenario.recovery_time();
    // Only the first store can be a quorum, which alone survives a loss of data.
    let side = if kind == IncidentKind::DataLoss { Side::First } else { random.one_of(world.sides()) };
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
            servers.memory_stores()[server].forget();
        }
        IncidentKind::Break | IncidentKind::Evict => {
            let operator = process.spawn(async move {
                if let Err(error) = intervene(&app, kind, random).await {
                    assert!(error.is_retryable(), "an operator's call failed: {error:?}");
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
        let owner = victim.info.as_ref().map_or("a process", |info| &info.text);
        let mode = random.one_of(&[BreakMode::Revoke, BreakMode::Now]);
        if victim.waiting {
            app.process.note(format!("evicts a waiter of {owner} from {name}"));
            world.evictions().begin(&name, victim);
        } else {
            app.process.note(format!("breaks a lease of {owner} on {name}: {mode:?}"));
            world.safety().note_break(victim.holder.unwrap(), mode, world.now());
        }
        if app.locks.break_lock(&name, victim, mode).await?.is_some() && !victim.waiting {
            world.timeline.reach(RarePath::LeaseBroken);
        }
    }
    Ok(())
}
