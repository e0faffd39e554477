//! Callers with limited patience arrive at up to ten times the rate at which a name can serve them. The excess is shed,
//! but the name must keep at least half of its rate. At ten times, `lock-cas` must keep a third.
//!
//! No worker gets under half of the mean number of turns. The rate of `lock-cas` is checked only on the fixed seeds.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::Random;
use lock_core::Share;
use lock_core::kit::locked;

use super::workload::Workload;
use crate::app::{App, Patience};
use crate::failure::assert_progress;
use crate::hosts::Hosts;
use crate::timeline::RarePath;

pub(super) const WORKLOAD: Workload = Workload {
    name: "overload",
    weight: |scenario| if scenario.is_large { 3 } else { 0 },
    run: |hosts, random| Box::pin(overload(hosts, random)),
    rare_paths: &[SHED_CALLERS],
    ..Workload::DEFAULT
};

const SHED_CALLERS: RarePath = RarePath::Named("an overload shed most callers");

/// The length of each measurement, in sections at the name's full rate.
const SECTIONS: u32 = 12;
/// So few sections give only a rough rate. If it seems too low, the measurement is extended up to this many times.
const MAX_MEASUREMENTS: u32 = 8;

/// One critical section.
#[derive(Clone, Copy)]
struct Section {
    share: Share,
    work: Duration,
}

impl Section {
    /// Returns the time of the grant, if there was one.
    async fn run(self, app: &App, patience: Patience) -> Option<Duration> {
        let (held, mut tenure) = app.acquire("hot", self.share, patience).await?;
        let granted = app.world.now();
        tenure.work(self.work).await;
        tenure.release(held.release()).await;
        Some(granted)
    }
}

async fn overload(hosts: Arc<Hosts>, mut random: Random) {
    let world = &hosts.world;
    world.timeline.sleep_until(world.scenario.settled_at()).await;
    // The rate depends on who is served, so it is only comparable among hosts at similar distances.
    let round_trip = hosts.app(0).await.round_trip;
    let mut apps = Vec::new();
    for host in 0..hosts.count() {
        apps.push(hosts.app(host).await);
    }
    apps.retain(|app| (round_trip..=2 * round_trip).contains(&app.round_trip));
    // Readers alone would never wait.
    let share = match random.one_of(world.scenario.shares) {
        Share::Read => Share::Write,
        share => share,
    };
    let section = Section { share, work: round_trip + random.duration_below(2 * round_trip) };
    let cycle = measure_cycle(&apps, section, SECTIONS).await;

    let load = random.one_of(&[0.5, 1.0, 2.0, 4.0, 6.0, 10.0]);
    let limit = cycle * section.share.limit() * (3 + random.below(3) as u32);
    let patience = Patience::finite(limit, &mut random);
    world.timeline.note(None, format!("a section takes {cycle:?}; callers now arrive {load} times as fast"));
    let gap = cycle.div_f64(load);
    // The queue reaches its full length once the first callers have given up.
    let start = world.now() + limit + gap.min(cycle / 2) * 4 * apps.len() as u32;
    let served = Arc::new(AtomicU32::new(0));
    let mut callers = Vec::new();
    let mut arrival = world.now();
    let mut shortfall = None;
    for measurement in 1..=MAX_MEASUREMENTS {
        let end = start + measurement * SECTIONS * cycle;
        while arrival < end {
            world.timeline.sleep_until(arrival).await;
            let app = apps[random.below(apps.len() as u64) as usize].clone();
            let served = served.clone();
            callers.push(app.process.clone().spawn(async move {
                if section.run(&app, patience).await.is_some_and(|granted| granted >= start) {
                    served.fetch_add(1, Ordering::Relaxed);
                }
            }));
            arrival += gap / 2 + random.duration_below(gap);
        }
        world.timeline.sleep_until(end).await;
        let count = served.load(Ordering::Relaxed);
        let possible = (f64::from(measurement * SECTIONS) * load.min(1.0)) as u32;
        shortfall = (2 * count < possible).then_some(count);
        if shortfall.is_none() {
            break;
        }
    }
    let arrived = callers.len() as u32;
    for caller in callers {
        caller.await.unwrap();
    }
    // On `lock-cas`, the rate depends on who wins races, so a long search always finds a seed with a low one.
    let checks_rate = world.scenario.has_fixed_seed || !world.scenario.store.is_cas();
    if checks_rate && let Some(count) = shortfall {
        // The first estimate may have been a lucky burst, so the patient callers are measured for as long.
        let sections = MAX_MEASUREMENTS * SECTIONS;
        let patient_cycle = measure_cycle(&apps, section, sections).await;
        let possible = (sections * cycle).div_duration_f64(patient_cycle.max(gap)) as u32;
        // Several callers then come and go in each round trip, which is more than one record can take.
        let divisor = if world.scenario.store.is_cas() && load >= 10.0 { 3 } else { 2 };
        assert_progress!(divisor * count >= possible, "at {load} times its rate, a name served {count} of {possible}");
    }
    if arrived > 4 * served.load(Ordering::Relaxed) {
        world.timeline.reach(SHED_CALLERS);
    }
}

/// Returns the time from one grant to the next while patient callers keep the name busy.
async fn measure_cycle(apps: &[App], section: Section, sections: u32) -> Duration {
    let grants = Arc::new(Mutex::new(Vec::new()));
    let holders = section.share.limit() as usize;
    let mut callers = Vec::new();
    for app in apps.iter().cycle().take(apps.len() * (holders + 1)) {
        let app = app.clone();
        let grants = grants.clone();
        callers.push(app.process.clone().spawn(async move {
            while locked(&grants).len() <= sections as usize {
                let granted = section.run(&app, Patience::Unlimited).await.expect("a patient caller was not served");
                locked(&grants).push(granted);
            }
        }));
    }
    for caller in callers {
        caller.await.unwrap();
    }
    let mut grants = locked(&grants);
    grants.sort();
    (grants[sections as usize] - grants[0]) / sections
}
