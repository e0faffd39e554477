//! What happens to the job after the faults, when its exact behaviour can be demanded.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use lock_conformance::Random;
use lock_core::kit::locked;
use lock_core::{ErrorKind, JobState, RunOutcome, RunRecord};
use tokio::time::sleep;

use super::fleet::{Ending, Fleet, NAME, Order, schedule};
use super::ledger::{BLOCKED, CAUGHT_UP, latest_planned_time};
use crate::app::App;
use crate::failure::{assert_progress, assert_progress_eq, assert_safe};

/// More pauses than a job remembers.
const MANY_PAUSES: usize = 18;
const MILLISECOND: Duration = Duration::from_millis(1);

async fn sleep_until(app: &App, date: SystemTime) {
    sleep(date.duration_since(app.world.date()).unwrap_or_default()).await;
}

impl Fleet {
    pub(super) async fn finish(self: Arc<Self>, mut random: Random) {
        self.hosts.world.timeline.sleep_until(self.calm_from).await;
        let app = self.connect(&mut random).await;
        let period = if self.edit_at.is_some() { self.settings.edited_period } else { self.settings.period };
        let mut periods = vec![period];
        periods.extend(self.settings.second_period);

        let from = app.world.date();
        let is_long = matches!(self.ending, Ending::ManyRuns | Ending::ManyFailures);
        // Two schedules share the limit.
        let rounds = if is_long { (RunRecord::KEPT / periods.len()) as u32 + 12 } else { 2 };
        sleep(rounds * period).await;
        for &period in &periods {
            locked(&self.ledger).check_progress(period, from, app.world.date() - period);
        }
        match self.ending {
            Ending::Blockade => self.block(&app, period).await,
            Ending::Downtime => self.stop_and_catch_up(&app, &periods).await,
            Ending::ManyRuns | Ending::ManyFailures => {
                let forgotten = self.job(&app, period).at(latest_planned_time(from, period) + 2 * period);
                match forgotten.run_owned(|run| self.clone().work(app.clone(), run, true)).await {
                    Err(error) => assert_progress_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}"),
                    Ok(ran) => assert_safe!(ran.into_option().is_none(), "a time whose record was dropped ran again"),
                }
            }
        }
        self.give_order(Order::End);
        app.close().await;
    }

    async fn block(&self, app: &App, period: Duration) {
        let guard = app.locks.lock(NAME).wait(10 * period).acquire().await.unwrap();
        app.process.note("blocks the job");
        let planned = latest_planned_time(app.world.date(), period) + period;
        sleep_until(app, planned + period * 9 / 10).await;
        let statuses = app.locks.job_health(NAME, None).await.unwrap();
        let text = Some(schedule(period).to_string());
        let status = statuses.iter().find(|status| status.schedule.as_ref().map(ToString::to_string) == text).unwrap();
        // A start says that it is waiting only after a few seconds.
        if period > Duration::from_secs(10) {
            assert_progress_eq!(status.state, JobState::Blocked, "the hosts are waiting for their turn");
        }

        sleep_until(app, planned + period * 3 / 2).await;
        let runs = app.locks.runs(NAME).await.unwrap();
        let record = runs.iter().find(|run| run.schedule == text && run.scheduled_time() == Some(planned));
        assert_progress_eq!(record.map(|run| run.outcome), Some(RunOutcome::Missed), "a missed run was not recorded");
        app.world.timeline.reach(BLOCKED);
        guard.release().await.unwrap();
    }

    async fn stop_and_catch_up(&self, app: &App, periods: &[Duration]) {
        self.give_order(Order::Stop);
        app.process.note("stops all hosts");
        sleep(2 * periods[0]).await;
        // These pauses lie between two planned times and meet no start, so the ledger lets them excuse nothing.
        for _ in 0..MANY_PAUSES {
            let second = latest_planned_time(app.world.date(), Duration::from_secs(1));
            if !(second + 10 * MILLISECOND..second + 990 * MILLISECOND).contains(&app.world.date()) {
                sleep(20 * MILLISECOND).await;
            }
            assert_progress!(app.locks.pause_job(NAME, MILLISECOND).await.unwrap(), "the job to pause was not found");
        }

        sleep_until(app, latest_planned_time(app.world.date(), periods[0]) + periods[0] * 11 / 10).await;
        self.give_order(Order::CatchUp);
        let returned_at = app.world.date();
        let time_to_start = periods[0] * 4 / 5;
        sleep(time_to_start).await;
        for &period in periods {
            let planned = latest_planned_time(returned_at, period);
            if returned_at + time_to_start < planned + period {
                locked(&self.ledger).check_progress(period, planned - MILLISECOND, planned);
                app.world.timeline.reach(CAUGHT_UP);
            }
        }
    }
}
