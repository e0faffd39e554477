//! Run once per tick of another scheduler.

use apalis::prelude::{BoxDynError, Data, WorkerBuilder};
use apalis_cron::{CronScheduler, Tick};
use jiff_cron::{Schedule, jiff::tz::TimeZone};
use leasehold::{Locks, locking::MaybeRan};

async fn schedule_reports(locks: Locks, schedule: Schedule) -> Result<(), BoxDynError> {
    let ticks = CronScheduler::new(schedule).with_timezone(TimeZone::UTC);
    Ok(WorkerBuilder::new("reports").backend(ticks).data(locks).build(on_tick).run().await?)
}

async fn on_tick(tick: Tick<TimeZone>, locks: Data<Locks>) -> Result<(), BoxDynError> {
    let planned = tick.get_timestamp(); // the same on every host, even a late one
    let job = locks.lock("report").once_for(planned.to_string());
    match job.run_once(async move |_run| build_report(planned).await).await? {
        MaybeRan::Ran(result) => result,
        MaybeRan::Skipped => Ok(()), // another host has this tick
    }
}

// End of the recipe.

use self::tests::build_report;

mod tests {
    use std::collections::BTreeSet;
    use std::sync::Mutex;

    use leasehold::testing::TestStore;
    use lock_testkit::eventually;
    use tokio::task::JoinSet;

    use super::*;

    /// The planned time of each report that was built.
    static REPORTS: Mutex<Vec<u64>> = Mutex::new(Vec::new());

    pub(super) async fn build_report(planned: u64) -> Result<(), BoxDynError> {
        REPORTS.lock().unwrap().push(planned);
        Ok(())
    }

    async fn host(locks: Locks) {
        // An apalis worker fails if a stalled machine makes it miss a tick, so restart it as a supervisor would.
        while let Err(error) = schedule_reports(locks.clone(), "* * * * * *".parse().unwrap()).await {
            assert!(error.to_string().contains("Tick out of range"), "{error}");
        }
    }

    #[tokio::test]
    async fn three_hosts_run_each_tick_once() {
        let store = TestStore::new();
        let mut hosts = JoinSet::new();
        for _ in 0..3 {
            hosts.spawn(host(store.locks().unfenced()));
        }
        let second = eventually("two reports", async || REPORTS.lock().unwrap().get(1).copied()).await;
        assert!(hosts.try_join_next().is_none(), "a scheduler stopped");
        hosts.shutdown().await;

        // A late host handles both ticks afterwards.
        let first = REPORTS.lock().unwrap()[0];
        for planned in [first, second] {
            on_tick(Tick::new(planned), Data::new(store.locks().unfenced())).await.unwrap();
        }
        let reports = REPORTS.lock().unwrap();
        let distinct: BTreeSet<_> = reports.iter().collect();
        assert_eq!(reports.len(), distinct.len(), "{reports:?}");
    }
}
