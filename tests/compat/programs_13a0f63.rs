//! Frozen: programs written against `13a0f63`.

use std::sync::Arc;
use std::time::Duration;

use leasehold::testing::{Call, Disturbance, TestStore};
use leasehold::{
    BreakMode, Clock, Config, Credentials, CredentialsProvider, ErrorKind, Eviction, Fence, FenceMarks, FencedGuard,
    FencedLocks, FencingToken, Finding, HeldBy, Holder, LockGuard, LockName, Locks, LossReason, MemoryStore, Realm,
    Result, Sequencer, Share, Tls, Validity, blocking, consul, etcd, mysql, postgres, redis, sqlite, zk,
};

use crate::compat::{Outcome, SECOND, directory};

#[tokio::test(start_paused = true)]
async fn acquire_wait_inspect_and_release() -> Outcome {
    let locks: Locks = leasehold::connect("memory:").holder_info("report").await?;
    let lock = locks.lock("nightly").ttl(10 * SECOND).class("jobs");
    let guard: LockGuard = lock.acquire().await?;
    assert!(lock.try_acquire().await?.is_none());
    let holders: Vec<HeldBy> = locks.inspect("nightly").await?;
    assert_eq!((holders[0].holder, holders[0].share, holders[0].vacant), (Some(guard.holder()), Share::Lock, false));
    assert_eq!(holders[0].info.as_ref().unwrap().text, "report");

    let waiter = tokio::spawn(lock.clone().wait(100 * SECOND).acquire());
    let work: Result<(), LossReason> = guard.while_held(tokio::time::sleep(30 * SECOND)).await;
    work?;
    guard.renew().await?;
    guard.release().await?;
    drop(waiter.await??);
    locks.close().await;
    assert!(locks.inspect("nightly").await?.is_empty());
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn break_a_lock_and_hold_one_for_a_minimum_time() -> Outcome {
    let locks = Locks::builder(MemoryStore::new()).ttl(3 * SECOND).build();
    let guard = locks.lock("import").acquire().await?;
    let seen = locks.inspect("import").await?.pop().unwrap();
    let eviction: Eviction = locks.break_lock("import", &seen, BreakMode::Revoke).await?.unwrap();
    assert_eq!(eviction.evicted.holder, seen.holder);
    assert_eq!(guard.lost().await, LossReason::NotHeld);
    assert_eq!(guard.release().await.unwrap_err().kind(), ErrorKind::Lost);

    locks.lock("cron").hold_at_least(60 * SECOND).acquire().await?.release().await?;
    assert!(locks.inspect("cron").await?[0].vacant);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn readers_permits_several_names_and_elections() -> Outcome {
    let locks = Locks::new(MemoryStore::new());
    let first = locks.rw_lock("config").write().await?.downgrade().await?;
    let _second = locks.rw_lock("config").read().await?;
    assert_eq!(locks.inspect("config").await?.len(), 2);
    first.release().await?;

    let permit = locks.semaphore("licences", 1).acquire().await?;
    assert!(locks.semaphore("licences", 1).try_acquire().await?.is_none());
    permit.release().await?;

    let both = locks.all(["a", "b"]).acquire().await?;
    assert_eq!(locks.any_of(["a", "b", "c"]).acquire().await?.name().as_str(), "c");
    both.release().await?;

    let election = locks.election("scheduler");
    let _leader = election.campaign("node-1").await?;
    assert_eq!(election.leader().await?.unwrap().value.as_deref(), Some(&b"node-1"[..]));
    Ok(())
}

#[test]
fn blocking_locks() -> Outcome {
    let locks: blocking::Locks = blocking::connect("memory:")?;
    let guard = locks.lock("nightly").ttl(60 * SECOND).wait(5 * SECOND).acquire()?;
    assert!(locks.lock("nightly").try_acquire()?.is_none());
    guard.while_held(|lease: &Validity| lease.check())??;
    Ok(guard.release()?)
}

#[tokio::test]
async fn a_profile_on_sqlite_with_a_fence_file() -> Outcome {
    let directory = directory();
    let url = format!("sqlite:{}/locks.db", directory.path().display());
    let config: Config =
        toml::from_str(&format!("[locks.ledger]\nurl = {url:?}\nttl = '1m'\npurpose = 'correctness'"))?;
    let locks: FencedLocks = config.connect(&leasehold::registry(), "ledger")?.for_correctness().await?;
    let first: FencedGuard = locks.lock("ledger").acquire().await?;
    let late: Sequencer = first.sequencer().to_string().parse()?;
    first.release().await?;

    let second = locks.lock("ledger").acquire().await?;
    let fence = Fence::open(directory.path().join("fence"))?;
    assert_eq!(fence.write(second.name(), second.token(), async { 7 }).await?, 7);
    assert_eq!(fence.admit(&late).await.unwrap_err().kind(), ErrorKind::Fenced);
    assert_eq!(fence.highest(second.name())?.as_ref(), Some(second.token()));
    let marks = FenceMarks::default().admit(second.token())?;
    assert_eq!(marks.admit(late.token()).unwrap_err().kind(), ErrorKind::Fenced);
    Ok(second.release().await?)
}

#[tokio::test(start_paused = true)]
async fn a_test_store_that_fails_on_demand() -> Outcome {
    let store = TestStore::new();
    store.script(Call::Request, [Disturbance::Fail, Disturbance::Delay(SECOND)]);
    let guard = store.locks().lock("export").acquire().await?;
    assert!(store.lose("export", LossReason::NotHeld));
    assert_eq!(guard.check(), Err(LossReason::NotHeld));

    let guard = store.locks().lock("import").acquire().await?;
    store.always(Call::Renew, Disturbance::Hang);
    assert_eq!(guard.lost().await, LossReason::Expired);
    Ok(())
}

#[tokio::test]
async fn an_http_fence() -> Outcome {
    use axum::http::HeaderMap;
    use leasehold::http::{FenceLayer, SEQUENCER, set_sequencer};

    let layer = FenceLayer::new(Fence::in_memory(), |request| request.uri.path()[1..].to_owned());
    let service = axum::Router::new().route("/ledger", axum::routing::put(async || ())).layer(layer);
    let listener = tokio::net::TcpListener::bind(("127.0.0.1", 0)).await?;
    let url = format!("http://{}/ledger", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, service).into_future());

    assert_eq!(SEQUENCER, "leasehold-sequencer");
    let client = reqwest::Client::builder().no_proxy().build()?;
    for (number, status) in [(8, 200), (7, 412)] {
        let token = FencingToken::new(Realm::new("test:1"), number);
        let mut headers = HeaderMap::new();
        set_sequencer(&mut headers, &Sequencer::new(LockName::new("ledger")?, token, Holder::fresh()));
        assert_eq!(client.put(&url).headers(headers).send().await?.status(), status);
    }
    Ok(())
}

#[tokio::test]
async fn an_object_store_fence() -> Outcome {
    let objects = leasehold::object_store::FencedObjects::new(Arc::new(object_store::memory::InMemory::new()));
    let (path, token) = ("report".into(), |number| FencingToken::new(Realm::new("test:1"), number));
    objects.put(&path, &token(7), "first").await?;
    objects.update(&path, &token(8), |before| [&before.unwrap()[..], b", second"].concat()).await?;
    assert_eq!(objects.put(&path, &token(7), "late").await.unwrap_err().kind(), ErrorKind::Fenced);
    Ok(())
}

#[expect(dead_code, reason = "only compiled, because it needs servers")]
async fn each_store_from_its_config(clock: &Clock, name: &LockName, holder: Holder) -> Result<Vec<Locks>> {
    use leasehold::store::LockStore;

    let tls = Tls::with_ca("ca.pem").identity("client.pem", "client.key");
    let provider = CredentialsProvider::new(|| async { Ok::<_, String>(Credentials::new("app", "secret")) });

    let mut config = redis::RedisConfig::new(redis::Topology::Server("host".to_owned(), 6379));
    (config.tls, config.credentials, config.wait) = (Some(tls.clone()), Some(provider), 1_u32);
    let redis = redis::RedisStore::connect(config).await?;
    let _: (Vec<Finding>, Realm) = (redis.diagnose().await?, redis.realm());

    let mut config = postgres::PostgresConfig::new([("host".to_owned(), Some(5432))]);
    (config.tls, config.tls_mode) = (tls.clone(), Some(postgres::TlsMode::VerifyFull));
    (config.table, config.failover) = (postgres::Table::parse("locks.lease")?, Some(postgres::FailOver::None));
    let rows = postgres::PostgresStore::connect(config.clone()).await?;
    let _: (u64, &str) = (rows.prune(Duration::ZERO).await?, rows.fence_condition().demand());
    config.mode = postgres::Mode::Advisory(postgres::KeyForm::Sqlx);
    let advisory = postgres::AdvisoryStore::connect(config, clock).await?;

    let mut config = mysql::MySqlConfig::new([("host".to_owned(), 3306)], mysql::Table::parse("lease", Some("app"))?);
    (config.tls_mode, config.mode) = (mysql::TlsMode::Require, mysql::Mode::Rows);
    let mysql = mysql::MySqlStore::connect(config).await?;

    let mut config = etcd::EtcdConfig::new(["host:2379"]).prefix("app/");
    (config.login, config.response_timeout) = (Some(("app".to_owned(), "secret".to_owned())), SECOND);
    let etcd = etcd::EtcdStore::connect(config, clock).await?;
    let _: Option<(Vec<u8>, i64)> = etcd.fence_condition(name, holder).await?.map(|it| (it.key, it.create_revision));

    let mut config = zk::ZkConfig::new(["host:2181"], "/app");
    (config.login, config.tick) = (Some(zk::Login::Sasl("app".to_owned(), "secret".to_owned())), Some(SECOND));
    let zk = zk::ZkStore::connect(config, clock).await?;
    let _: Option<(String, i32)> = zk.fence_condition(name, holder).await?.map(|it| (it.path, it.version));

    let mut config = consul::ConsulConfig::new(["host:8500"]).prefix("app/");
    (config.token, config.lock_delay, config.tls) = (Some("secret".to_owned()), Some(SECOND), Some(tls));
    let consul = consul::ConsulStore::connect(config, clock).await?;

    let sqlite = sqlite::SqliteStore::open(sqlite::SqliteConfig::new("locks.db")).await?;

    let stores: [Arc<dyn LockStore>; 8] = [
        Arc::new(redis),
        Arc::new(rows),
        Arc::new(advisory),
        Arc::new(mysql),
        Arc::new(etcd),
        Arc::new(zk),
        Arc::new(consul),
        Arc::new(sqlite),
    ];
    Ok(stores.into_iter().map(|store| Locks::builder_of(store).build()).collect())
}

/// A name that a store's module shares with the crate root must be the same item, or glob imports become ambiguous.
#[test]
fn glob_imports_stay_unambiguous() {
    use leasehold::etcd::*;
    use leasehold::store::*;
    use leasehold::*;

    let mut config = EtcdConfig::new(["host:2379"]);
    config.tls = Some(Tls::default());
    let claim = Claim::new(LockName::new("job").unwrap(), SECOND);
    let batch = RenewalBatch::new(&Clock::system(), [claim]);
    assert_eq!((batch.len(), config.endpoints.len(), registry().kinds().count() > 1), (1, 1, true));
}
