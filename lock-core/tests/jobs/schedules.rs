//! Jobs on a schedule, in paused time.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::testing::{Call, Disturbance, TestStore};
use lock_core::{
    ErrorKind, FencedGuard, Job, JobState, LockName, LockStore as _, LossReason, Period, Run, RunOutcome, Schedule,
};
use tokio::time::{Instant, sleep};

use crate::fixture::SECOND;
use crate::jobs::helpers::{HOUR, MINUTE, add_line, fail_all_calls, job, schedule, started, store, time};

const DAY: Duration = Duration::from_secs(86_400);

async fn runs(job: &Job<FencedGuard>) -> bool {
    job.run_once(async |_| Ok::<_, Infallible>(())).await.unwrap().into_option().is_some()
}

async fn outcomes(store: &TestStore) -> Vec<RunOutcome> {
    store.locks().runs("job").await.unwrap().iter().map(|run| run.outcome).collect()
}

async fn states(store: &TestStore) -> Vec<JobState> {
    store.locks().job_health("job", Some(5 * MINUTE)).await.unwrap().iter().map(|status| status.state).collect()
}

/// Rewrites the records as version 0.1.0 does, without the fields that it does not know.
async fn rewrite_as_released(store: &TestStore) {
    let (runs, name) = (store.run_store().unwrap(), LockName::new("job").unwrap());
    let before = runs.read_runs(&name).await.unwrap().unwrap();
    let mut stored: serde_json::Value = serde_json::from_str(&before.text).unwrap();
    stored.as_object_mut().unwrap().retain(|key, _| ["format", "runs"].contains(&&**key));
    for run in stored["runs"].as_array_mut().unwrap() {
        run.as_object_mut().unwrap().retain(|key, _| !["schedule", "time_zone", "period_start_ms"].contains(&&**key));
    }
    assert!(runs.replace_runs(&name, None, Some(&before), Some(&stored.to_string())).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn different_schedules_on_one_name_each_run_once() {
    let store = store();
    job(&store, "1d").declare().await.unwrap();
    for text in ["1w", "1mo", "12h", "0 3 * * *", "0 3 * * 1-5", "0 3 * * mon"] {
        add_line(&store, text).await;
    }
    let per = |period: &str| store.locks().lock("job").once_per(period.parse().unwrap());
    let mut jobs = vec![per("1d"), per("1w"), per("1mo"), per("12h")];
    jobs.extend(["0 3 * * *", "0 3 * * 1-5", "0 3 * * mon"].map(|text| job(&store, text)));
    for expected in [true, false] {
        for job in &jobs {
            assert_eq!(runs(job).await, expected, "{job:?}");
        }
    }
    assert_eq!(states(&store).await, [JobState::Succeeded; 7]);
}

#[tokio::test(start_paused = true)]
async fn frequent_schedule_does_not_evict_a_daily_record() {
    let store = store();
    let daily = store.locks().lock("job").once_per(Period::DAY);
    assert!(runs(&daily).await);
    for _ in 0..70 {
        assert!(runs(&job(&store, "* * * * *")).await);
        sleep(MINUTE).await;
    }
    assert!(!runs(&daily).await);
}

#[tokio::test(start_paused = true)]
async fn equal_intervals_are_one_period_in_any_zone_and_spelling() {
    for same in [
        [("1h", "UTC"), ("1h", "Europe/Berlin"), ("0 * * * *", "America/New_York")],
        [("0 3 * * *", "UTC"), ("0 4 * * *", "Europe/Berlin"), ("00 03 * * 0-7", "Europe/London")],
        [("1d", "Pacific/Honolulu"), ("@daily", "Pacific/Kiritimati"), ("0 10 * * *", "UTC")],
    ] {
        let store = store();
        for (at, (text, zone)) in same.into_iter().enumerate() {
            assert_eq!(
                runs(&store.locks().lock("job").on_schedule(schedule(text, zone))).await,
                at == 0,
                "{text} {zone}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn hosts_in_different_zones_run_each_day_once() {
    for text in ["0 3 * * *", "1d"] {
        let store = store();
        let hosts = ["UTC", "America/New_York"].map(|zone| store.locks().lock("job").on_schedule(schedule(text, zone)));
        for _ in 0..3 {
            assert!(runs(&hosts[0]).await);
            sleep(5 * HOUR).await;
            assert!(!runs(&hosts[1]).await, "{text}");
            sleep(19 * HOUR).await;
        }
        // After a deliberate change of the zone, no day is lost.
        sleep(5 * HOUR).await;
        assert!(runs(&hosts[1]).await);
    }
}

#[tokio::test(start_paused = true)]
async fn records_of_the_released_version_are_honoured() {
    let store = store();
    let per = |period: &str, zone| {
        store.locks().lock("job").once_per(period.parse::<Period>().unwrap().in_time_zone(zone).unwrap())
    };
    assert!(runs(&per("1d", "UTC")).await && runs(&per("1h", "UTC")).await && runs(&job(&store, "0 3 * * *")).await);
    rewrite_as_released(&store).await;
    for same in [per("1d", "UTC"), per("1d", "Europe/Berlin"), per("1h", "Europe/Berlin"), job(&store, "0 3 * * *")] {
        assert!(!runs(&same).await, "{same:?}");
    }
    assert_eq!(states(&store).await, [JobState::Succeeded]);
    sleep(3 * DAY).await;
    assert_eq!(states(&store).await, [JobState::Missed]);
    assert!(runs(&per("1w", "UTC")).await);
}

#[tokio::test(start_paused = true)]
async fn start_time_selects_the_period() {
    let store = store();
    let run = started(&store.locks().lock("job").once_per(Period::DAY).started_at(time("2027-02-28T23:59:59Z"))).await;
    assert_eq!((run.period(), run.record().scheduled_time()), ("2027-02-28", Some(time("2027-02-28T00:00Z"))));
}

#[tokio::test(start_paused = true)]
async fn blocked_start_is_missed_at_the_next_planned_time() {
    let store = store();
    let hung = started(&job(&store, "*/5 * * * *")).await;
    assert_eq!(states(&store).await, [JobState::Running]);
    sleep(6 * MINUTE).await;
    let (began, waiter) = (Instant::now(), store.builder().wait(SECOND).build().lock("job"));
    let error = waiter.on_schedule(schedule("*/5 * * * *", "UTC")).start().await.unwrap_err();
    assert_eq!((error.kind(), began.elapsed().as_secs()), (ErrorKind::Contended, 240), "{error}");
    assert!(error.to_string().contains("missed its run for 2027-03-01T03:05:00+00:00"), "{error}");
    assert_eq!(outcomes(&store).await, [RunOutcome::Missed, RunOutcome::Running]);
    assert_eq!(states(&store).await, [JobState::Blocked]);
    hung.succeed().await.unwrap();
    assert_eq!(states(&store).await, [JobState::Missed]);
}

#[tokio::test(start_paused = true)]
async fn later_start_replaces_a_missed_record() {
    let store = store();
    let guard = store.locks().lock("job").acquire().await.unwrap();
    let impatient = store.locks().lock("job").wait(SECOND).on_schedule(schedule("@daily", "UTC"));
    for _ in 0..2 {
        assert_eq!(impatient.start().await.unwrap_err().kind(), ErrorKind::Contended);
    }
    assert_eq!(outcomes(&store).await, [RunOutcome::Missed]);
    guard.release().await.unwrap();
    assert_eq!(started(&impatient).await.attempt(), 1);
    assert_eq!(outcomes(&store).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn host_without_a_wait_does_not_report_a_simultaneous_run_as_missed() {
    let store = store();
    store.script(Call::ReplaceRuns, [Disturbance::Delay(SECOND)]);
    let (first, second) = (job(&store, "@daily"), store.locks().lock("job").wait(Duration::ZERO));
    let second = second.on_schedule(schedule("@daily", "UTC"));
    let late = async {
        sleep(SECOND / 10).await;
        runs(&second).await
    };
    assert_eq!(tokio::join!(runs(&first), late), (true, false));
}

#[tokio::test(start_paused = true)]
async fn start_outlasts_an_outage_but_not_its_period() {
    let store = store();
    fail_all_calls(&store);
    let (job, began) = (job(&store, "*/10 * * * *"), Instant::now());
    let error = job.start().await.unwrap_err();
    assert_eq!((error.kind(), began.elapsed().as_secs()), (ErrorKind::Unavailable, 600), "{error}");
    let heal = async {
        sleep(9 * MINUTE).await;
        store.heal();
    };
    assert!(tokio::join!(runs(&job), heal).0);
}

#[tokio::test(start_paused = true)]
async fn start_recognizes_its_own_unconfirmed_record() {
    let store = store();
    store.script(Call::ReplaceRuns, [Disturbance::LoseReply]);
    let job = job(&store, "@daily");
    let lose = async {
        sleep(SECOND).await;
        assert!(store.lose("job", LossReason::Expired));
    };
    assert!(tokio::join!(runs(&job), lose).0);
    assert_eq!(outcomes(&store).await, [RunOutcome::Succeeded]);
}

#[tokio::test(start_paused = true)]
async fn retries_have_a_limit_and_a_pause_across_hosts() {
    let (store, attempts, began) = (store(), Arc::new(Mutex::new(Vec::new())), Instant::now());
    for _ in 0..5 {
        let attempts = attempts.clone();
        tokio::spawn(job(&store, "0 3 * * *").retry().catch_up().repeat(move |run| {
            attempts.lock().unwrap().push((run.attempt(), began.elapsed().as_secs()));
            async { Err("broken") }
        }));
    }
    sleep(10 * MINUTE).await;
    assert_eq!(*attempts.lock().unwrap(), [(1, 0), (2, 10), (3, 20)]);
    assert_eq!(states(&store).await, [JobState::Failed]);
}

#[tokio::test(start_paused = true)]
async fn default_wait_does_not_end_a_standby() {
    let store = store();
    let first = started(&store.locks().lock("job").once_for("today")).await;
    let standby = store.builder().wait(SECOND).build().lock("job").once_for("today").retry();
    let standby = tokio::spawn(standby.run_owned(|run| async move { Ok::<_, Infallible>(run.attempt()) }));
    sleep(MINUTE).await;
    first.fail("broken").await.unwrap();
    assert_eq!(standby.await.unwrap().unwrap().into_option(), Some(Ok(2)));
}

#[tokio::test(start_paused = true)]
async fn run_holds_its_further_locks_and_stops_when_one_is_lost() {
    let store = store();
    let job = job(&store, "@daily").also(store.locks().lock("database"));
    let error = job
        .run_once(async |run| {
            assert_eq!(run.guards().iter().map(|guard| guard.name().as_str()).collect::<Vec<_>>(), ["job", "database"]);
            assert!(store.lose("database", LossReason::NotHeld) && run.check().is_err());
            std::future::pending::<Result<(), Infallible>>().await
        })
        .await
        .unwrap_err();
    assert!(error.kind() == ErrorKind::Lost && error.to_string().contains("database"), "{error}");
    assert_eq!(outcomes(&store).await, [RunOutcome::Failed]);
}

#[tokio::test(start_paused = true)]
async fn repeat_runs_each_time_once_and_finishes_the_last_run() {
    let (store, periods) = (store(), Arc::new(Mutex::new(Vec::new())));
    let hosts = [(); 3].map(|()| {
        let (locks, periods) = (store.locks(), periods.clone());
        let task = tokio::spawn(locks.lock("job").on_schedule(schedule("0 * * * *", "UTC")).repeat(move |run| {
            let periods = periods.clone();
            async move {
                sleep(10 * MINUTE).await;
                periods.lock().unwrap().push(run.period()[11..16].to_owned());
                Ok::<_, Infallible>(())
            }
        }));
        (locks, task)
    });
    sleep(HOUR + 30 * MINUTE).await;
    fail_all_calls(&store);
    sleep(2 * HOUR).await;
    store.heal();
    sleep(35 * MINUTE).await;
    for (locks, task) in hosts {
        locks.close().await;
        task.await.unwrap().unwrap();
    }
    assert_eq!(*periods.lock().unwrap(), ["04:00", "06:00", "07:00"]);
    assert_eq!(states(&store).await, [JobState::Succeeded]);
}

#[tokio::test(start_paused = true)]
async fn run_that_overruns_several_periods_records_a_miss_and_resumes() {
    let store = store();
    tokio::spawn(job(&store, "* * * * *").catch_up().repeat(|run| async move {
        sleep(if run.period().contains("T03:00") { 200 * SECOND } else { SECOND }).await;
        Ok::<_, Infallible>(())
    }));
    sleep(230 * SECOND).await;
    assert_eq!(outcomes(&store).await, [RunOutcome::Succeeded, RunOutcome::Missed, RunOutcome::Succeeded]);
}

#[tokio::test(start_paused = true)]
async fn status_allows_a_grace_time_and_forgets_a_cleared_schedule() {
    let store = store();
    assert_eq!(states(&store).await, []);
    assert!(runs(&job(&store, "0 3 * * *")).await);
    sleep(DAY + 4 * MINUTE).await;
    assert_eq!(states(&store).await, [JobState::Succeeded]);
    sleep(2 * MINUTE).await;
    add_line(&store, "5 3,15 * * *").await;
    assert!(runs(&job(&store, "5 3,15 * * *")).await);
    assert_eq!(states(&store).await, [JobState::Succeeded, JobState::Missed]);
    assert!(store.locks().clear_schedule("job", &schedule("00 03 * * *", "UTC")).await.unwrap());
    assert_eq!(states(&store).await, [JobState::Succeeded]);
}

#[tokio::test(start_paused = true)]
async fn period_is_missed_only_once_it_is_over() {
    let store = store();
    assert!(runs(&store.locks().lock("job").once_per(Period::DAY)).await);
    sleep(DAY + 20 * HOUR).await;
    assert_eq!(states(&store).await, [JobState::Succeeded]);
    sleep(2 * HOUR).await;
    assert_eq!(states(&store).await, [JobState::Missed]);
}

#[tokio::test(start_paused = true)]
async fn run_to_completion_records_its_outcome_without_a_caller() {
    let store = store();
    let work = job(&store, "@daily").run_to_completion(|_| async {
        sleep(MINUTE).await;
        Ok::<_, Infallible>(())
    });
    assert!(tokio::time::timeout(SECOND, work).await.is_err());
    assert!(store.locks().lock("job").try_acquire().await.unwrap().is_none());
    sleep(MINUTE).await;
    assert_eq!(outcomes(&store).await, [RunOutcome::Succeeded]);
}

#[test]
fn job_adds_a_constant_to_the_size_of_its_work() {
    async fn work<const N: usize>() -> Result<u8, Infallible> {
        let buffer = [0; N];
        tokio::task::yield_now().await;
        Ok(buffer[0])
    }
    fn sizes<const N: usize>(job: &Job<FencedGuard>) -> [usize; 3] {
        [
            size_of_val(&job.run_once(async |_| work::<N>().await)),
            size_of_val(&job.run_or_skip(async |_| work::<N>().await)),
            size_of_val(&job.run_owned(|_| work::<N>())),
        ]
    }
    let job = job(&TestStore::new(), "@daily");
    assert_eq!(sizes::<65_536>(&job), sizes::<32_768>(&job).map(|size| size + 32_768));
}

#[tokio::test(start_paused = true)]
async fn future_of_a_run_outlives_its_job() {
    let locks = store().locks();
    let job = |id: &str| locks.lock("job").once_for(id);
    let once = tokio::spawn(job("a").run_once(async |run| Ok::<_, ()>(run.period().to_owned())));
    assert_eq!(once.await.unwrap().unwrap().into_option(), Some(Ok("a".to_owned())));
    let tried = tokio::spawn(job("b").run_or_skip(async |run| Ok::<_, ()>(run.attempt())));
    assert_eq!(tried.await.unwrap().unwrap().into_option(), Some(Ok(1)));
    let selected = tokio::select! {
        ran = job("c").run_once(async |run| Ok::<_, ()>(run.attempt())) => ran.unwrap().into_option(),
        () = sleep(MINUTE) => None,
    };
    assert_eq!(selected, Some(Ok(1)));
}

#[tokio::test(start_paused = true)]
async fn natural_forms_of_a_job_compile_and_run() {
    #[derive(serde::Deserialize)]
    struct Settings {
        every: Period,
        at: Schedule,
    }
    let settings: Settings = toml::from_str("every = '60m'\nat = '@daily'").unwrap();
    assert_eq!((settings.every.to_string(), settings.at.to_string()), ("1h".to_owned(), "@daily".to_owned()));
    assert_eq!(settings.every, HOUR.try_into().unwrap());
    assert!(Period::try_from(7 * MINUTE).is_err() && Period::try_from(Duration::from_millis(1500)).is_err());

    let job = store().locks().lock("job").once_per(DAY.try_into().unwrap());
    let task = tokio::spawn(async move {
        let work = job.run_once(async |run| {
            assert!(run.token().number() > 0 && run.check().is_ok());
            Ok::<_, Infallible>(())
        });
        work.await
    });
    assert_eq!(task.await.unwrap().unwrap().transpose(), Ok(Some(())));
}

#[test]
#[cfg(feature = "blocking")]
fn blocking_repeat_retries_and_ends_when_cancelled() {
    let store = TestStore::new();
    let earlier = store.clone().at_time(time("1999-01-01T00:00Z")).locks().blocking();
    earlier.lock("job").on_schedule(schedule("100y", "UTC")).declare().unwrap();
    let (locks, stop) = (store.locks().blocking(), lock_core::blocking::Cancellation::new());
    let job = locks.lock("job").on_schedule(schedule("100y", "UTC")).catch_up().retry_delay(Duration::ZERO);
    let work = |run: &Run<FencedGuard>| match run.attempt() {
        1 => Err("broken"),
        _ => {
            stop.cancel();
            Ok(())
        }
    };
    job.cancelled_by(&stop).repeat(work).unwrap();
    let status = locks.job_health("job", Some(MINUTE)).unwrap().remove(0);
    assert_eq!((status.state, status.runs[0].attempt), (JobState::Succeeded, 2));
}
