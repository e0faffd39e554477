//! Frozen: programs and URL parameters of `c64a118`.

use std::time::{Duration, UNIX_EPOCH};

use leasehold::{ErrorKind, Guard, Locks, Period, Result, RunOutcome, Start, blocking};

use crate::compat::{Outcome, SECOND, directory};

#[tokio::test(start_paused = true)]
async fn scoped_work_and_generic_guards() -> Outcome {
    async fn finish<G: Guard>(guard: G) -> Result<()> {
        assert!(guard.check().is_ok() && guard.validity().is_valid());
        guard.waive_hold();
        guard.release().await
    }

    let locks: Locks = leasehold::connect_url("memory:".parse()?).await?;
    let lock = locks.lock("report");
    assert_eq!(lock.run(async |_guard| lock.try_run(async |_guard| 1).await).await??, None);
    finish(lock.clone().hold_at_least(60 * SECOND).acquire().await?).await?;
    assert_eq!(lock.try_run(async |_guard| 2).await?, Some(2));

    let election = locks.election("scheduler");
    let rival = election.lead_with("first", async |_leader| election.try_campaign("second").await).await??;
    assert!(rival.is_none());
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn detached_leases() -> Outcome {
    let locks = leasehold::connect("memory:").await?;
    let holder = locks.lock("deploy").ttl(10 * SECOND).fixed().acquire().await?.detach()?;
    locks.extend_holder("deploy", holder, 60 * SECOND).await?;
    tokio::time::sleep(30 * SECOND).await;
    locks.release_holder("deploy", holder).await?;
    assert_eq!(locks.release_holder("deploy", holder).await.unwrap_err().kind(), ErrorKind::Lost);
    Ok(())
}

#[tokio::test]
async fn jobs_run_once_per_period() -> Outcome {
    let locks = leasehold::connect("memory:").await?;
    let job = locks.lock("report").once_for("2030-01");
    assert_eq!(job.run(async |_run| Err::<(), _>("no data")).await?, Some(Err("no data")));
    assert!(matches!(job.start().await?, Start::Skipped(record) if record.outcome == RunOutcome::Failed));
    let Start::Started(run) = job.retry().start().await? else { panic!("the failed run was not retried") };
    assert_eq!((run.period(), run.attempt()), ("2030-01", 2));
    run.succeed().await?;
    assert_eq!(locks.runs("report").await?[0].outcome, RunOutcome::Succeeded);
    assert!(locks.clear_run("report", "2030-01").await?);
    Ok(())
}

/// Run records are keyed by these IDs, so a changed one would run a job again.
#[test]
fn period_ids() -> Outcome {
    let time = UNIX_EPOCH + Duration::from_secs(1_893_540_600);
    let periods = [Period::HOUR, Period::DAY, Period::WEEK, Period::MONTH, "15m".parse()?];
    let ids = periods.iter().map(|period| period.id_at(time)).collect::<Result<Vec<_>>>()?;
    assert_eq!(
        ids,
        ["2030-01-01T23:00:00+00:00", "2030-01-01", "2029-12-31", "2030-01-01", "2030-01-01T23:30:00+00:00"]
    );
    assert_eq!(Period::DAY.in_time_zone("Europe/Berlin")?.id_at(time)?, "2030-01-02");
    Ok(())
}

#[test]
fn blocking_jobs() -> Outcome {
    let directory = directory();
    let locks = blocking::connect(format!("sqlite:{}/locks.db?durable=true", directory.path().display()))?;
    assert_eq!(locks.lock("report").run(|guard| guard.is_valid()).ok(), Some(true));
    let job = locks.lock("report").once_for("first");
    assert_eq!(job.run(|run| Ok::<_, String>(run.attempt()))?, Some(Ok(1)));
    assert_eq!(job.try_run(|run| Ok::<_, String>(run.attempt()))?, None);
    Ok(())
}

#[test]
fn url_parameters() -> Outcome {
    use leasehold::{consul, etcd, mysql, postgres, redis, zk};

    let declared = [
        consul::ConsulConfig::from_url(&"consuls://h/app?durable=true&tls_server_name=a".parse()?)?.durable,
        etcd::EtcdConfig::from_url(&"etcd://h/app?durable=true".parse()?)?.durable,
        mysql::MySqlConfig::from_url(&"mysql://h/app?durable=true&useSSL=true&charset=utf8".parse()?)?.durable,
        postgres::PostgresConfig::from_url(&"postgres://h/app?durable=true&schema=public".parse()?)?.durable,
        redis::RedisConfig::from_url(&"redis://h?durable=true&failover=none".parse()?)?.durable,
        zk::ZkConfig::from_url(&"zk://h/app?durable=true".parse()?)?.durable,
    ];
    assert_eq!(declared, [Some(true); 6]);
    Ok(())
}

#[test]
#[cfg(feature = "kubernetes")]
fn kubernetes_url_parameters() -> Outcome {
    let url = "kubernetes://locks?kubeconfig=file&context=c&durable=true&response_timeout=4s&clock_skew=5s";
    let config = leasehold::kubernetes::KubernetesConfig::from_url(&url.parse()?)?;
    assert_eq!((config.response_timeout, config.clock_skew), (4 * SECOND, 5 * SECOND));
    assert_eq!((config.context.as_deref(), config.durable), (Some("c"), Some(true)));
    Ok(())
}

#[test]
#[cfg(feature = "s3")]
fn s3_url_parameters() -> Outcome {
    let url = "s3://id:key@bucket/app?endpoint=https://h&region=r&session_token=t&ca=ca.pem&durable=true\
               &connect_timeout=3s&response_timeout=4s&clock_skew=5s";
    let config = leasehold::s3::S3Config::from_url(&url.parse()?)?;
    assert_eq!(
        [config.connect_timeout, config.response_timeout, config.clock_skew],
        [3, 4, 5].map(Duration::from_secs)
    );
    assert_eq!((config.bucket.as_str(), config.region.as_deref(), config.durable), ("bucket", Some("r"), Some(true)));
    Ok(())
}
