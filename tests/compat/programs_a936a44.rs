//! Frozen: programs, profiles and URL parameters of `a936a44`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leasehold::locking::MaybeRan;
use leasehold::scheduling::JobState;
use leasehold::testing::TestStore;
use leasehold::{Config, Schedule, blocking};

use crate::compat::{Outcome, SECOND, directory};

/// 2030-01-01 at 23:30 UTC.
fn new_year() -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(1_893_540_600)
}

#[tokio::test(start_paused = true)]
async fn scoped_work_on_every_kind_of_lock() -> Outcome {
    let locks = leasehold::connect("memory:").await?;
    let lock = locks.lock("report");
    assert!(matches!(lock.run(async |_guard| lock.run_or_skip(async |_guard| 1).await).await??, MaybeRan::Skipped));
    assert_eq!(tokio::spawn(lock.run_owned(|_guard| async { 2 })).await??, 2);
    assert_eq!(lock.run_to_completion(|_guard| async { 3 }).await?, 3);
    assert_eq!(locks.semaphore("pool", 2).run(async |_permit| 4).await?, 4);
    assert_eq!(locks.rw_lock("data").run_read(async |_guard| 5).await?, 5);
    assert_eq!(locks.all(["a", "b"]).ttl(60 * SECOND).wait(SECOND).run(async |_guards| 6).await?, 6);
    assert_eq!(tokio::spawn(locks.election("scheduler").lead_owned("here", |_leader| async { 7 })).await??, 7);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn schedule_repeats_until_the_handle_is_closed() -> Outcome {
    let store = TestStore::new().at_time(new_year());
    let locks = store.locks();
    let schedule = "0 3 * * *".parse::<Schedule>()?.in_time_zone("Europe/Berlin")?;
    let job = locks.lock("report").on_schedule(schedule.clone()).max_attempts(2).retry_delay(SECOND);
    let reports =
        tokio::spawn(job.repeat(|run| async move { if run.attempt() == 1 { Err("no data") } else { Ok(()) } }));
    tokio::time::sleep(3 * 3600 * SECOND).await;
    locks.close().await;
    reports.await??;

    let locks = store.locks();
    let status = locks.job_status("report", 300 * SECOND).await?.remove(0);
    assert_eq!((status.state, status.runs[0].attempt), (JobState::Succeeded, 2));
    // Run records are keyed by this ID, so a changed one would run a job again.
    assert_eq!(status.period, "2030-01-02T03:00:00+01:00");
    assert_eq!(status.runs[0].scheduled_time(), Some(schedule.next_after(new_year())?));
    assert!(locks.clear_schedule("report", &schedule).await?);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn next_holder_learns_of_an_abandoned_lock() -> Outcome {
    let locks = leasehold::connect("memory:").await?;
    let lock = locks.lock("ledger").detect_abandonment();
    let first = lock.acquire().await?;
    let holder = first.holder();
    first.mark_abandoned();
    first.release().await?;
    let second = lock.acquire().await?;
    assert_eq!(second.abandoned_by().and_then(|by| by.holder), Some(holder));
    second.release().await?;
    assert!(locks.abandoned_by("ledger").await?.is_none());
    Ok(())
}

#[tokio::test]
async fn move_holds_both_stores() -> Outcome {
    let directory = directory();
    let url = |name: &str| format!("sqlite:{}/{name}.db", directory.path().display());
    let moving = leasehold::connect(url("new")).move_from(url("old")).await?;
    let _guard = moving.lock("report").acquire().await?;
    for name in ["old", "new"] {
        assert!(leasehold::connect(url(name)).await?.lock("report").try_acquire().await?.is_none());
    }
    Ok(())
}

#[test]
fn blocking_schedule() -> Outcome {
    let locks = blocking::connect("memory:")?;
    let job = locks.lock("report").on_schedule("100y".parse()?).also(locks.lock("database"));
    assert_eq!(job.run_once(|run| Ok::<_, String>(run.guards().len()))?.transpose()?, Some(2));
    assert_eq!(job.run_or_skip(|run| Ok::<_, String>(run.attempt()))?.transpose()?, None);
    assert_eq!(locks.jobs()?.len(), 1);
    Ok(())
}

#[test]
fn profile_keys() -> Outcome {
    let config: Config = toml::from_str(
        r#"
        [locks.ledger]
        members = ["redis://a", "redis://b", "redis://c"]
        move-from = "redis://old"
        holder_info = "ledger"
        "#,
    )?;
    let profile = config.profile("ledger")?;
    assert_eq!(profile.members.len(), 3);
    assert!(profile.move_from.is_some());
    Ok(())
}

#[test]
#[cfg(all(feature = "kubernetes", feature = "s3"))]
fn login_timeout_parameter() -> Outcome {
    let kubernetes =
        leasehold::kubernetes::KubernetesConfig::from_url(&"kubernetes://locks?login_timeout=3s".parse()?)?;
    let s3 = leasehold::s3::S3Config::from_url(&"s3://bucket/app?login_timeout=3s".parse()?)?;
    assert_eq!([kubernetes.login_timeout, s3.login_timeout], [3 * SECOND; 2]);
    Ok(())
}

#[test]
#[cfg(feature = "azure")]
fn azure_url_parameters() -> Outcome {
    use leasehold::azure::{AzureConfig, AzureCredentials};

    let url = "az://locks/app?account=a&sas_token=t&endpoint=https://h&ca=ca.pem&durable=true\
               &connect_timeout=3s&response_timeout=4s&clock_skew=5s";
    let config = AzureConfig::from_url(&url.parse()?)?;
    assert_eq!(
        [config.connect_timeout, config.response_timeout, config.clock_skew],
        [3, 4, 5].map(Duration::from_secs)
    );
    assert_eq!(
        (config.container.as_str(), config.account.as_deref(), config.durable),
        ("locks", Some("a"), Some(true))
    );
    assert!(matches!(config.credentials, Some(AzureCredentials::Sas(_))));
    let with_key = AzureConfig::from_url(&"az://account:a2V5@locks".parse()?)?;
    assert!(matches!(with_key.credentials, Some(AzureCredentials::Key(_))));
    Ok(())
}
