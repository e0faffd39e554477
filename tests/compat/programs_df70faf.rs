//! Frozen: programs written against `df70faf`, without what conflicts with `13a0f63` (see
//! `docs/upgrading-early-releases.md`).

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

#[expect(unused_imports, reason = "each name must resolve")]
use leasehold::{
    Attempt, Beat, Break, Broken, Claim, Clock, ClockKind, Config, Connect, Driver, Effect, Error, ErrorKind, Expiry,
    Fault, Faults, Fence, FencedGuard, FencedLocks, FencingToken, Guarantees, Guard, HeldBy, Holder, HolderInfo,
    KeyValue, Lease, Lock, LockGuard, LockName, LockStore, Locks, LocksBuilder, LossReason, MemoryDriver, MemoryStore,
    Missing, Moment, Opening, Pass, Profile, Purpose, Quorum, QuorumDriver, Raise, Raised, Realm, Registry, Released,
    Remembers, Renewal, Renewals, Renewed, Require, Result, Session, Shortfall, StoreKind, StoreParts, StoreUrl,
    Suspender, Validity, WaitStyle, Waiting, async_trait,
};
use leasehold::{etcd, postgres, redis, zk};

use crate::compat::{Outcome, SECOND, directory};

#[tokio::test]
async fn profiles_and_a_fence() -> Outcome {
    let directory = directory();
    let file = r#"
        [locks.ledger]
        store = { scheme = "sqlite", path = "DIRECTORY/locks.db" }
        purpose = "correctness"
        require = { tokens-survive = ["power-loss"] }
    "#;
    let config: Config = toml::from_str(&file.replace("DIRECTORY", &directory.path().to_string_lossy()))?;
    let locks = config.connect(&leasehold::registry(), "ledger")?.for_correctness().await?;
    let guard: FencedGuard = locks.lock("orders").wait(SECOND).acquire().await?;
    guard.validity().check()?;
    let fence = Fence::open(directory.path().join("fence"))?;
    drop(fence.enter_blocking(&"orders".parse()?, guard.token())?);
    assert_eq!(fence.highest(guard.name())?.as_ref(), Some(guard.token()));
    Ok(guard.release().await?)
}

#[tokio::test(start_paused = true)]
async fn the_store_contract_by_its_old_names() -> Outcome {
    let (store, clock): (Arc<dyn LockStore>, _) = (Arc::new(MemoryStore::new()), Clock::system());
    let claim = Claim::new(LockName::new("job")?, 10 * SECOND);
    let Attempt::Granted(Lease { token: Some(token), .. }) = store.request(&claim).await? else { panic!("held") };
    let raise: &dyn Raise = store.raises().unwrap();
    assert_eq!(raise.raise(&claim, token.number() + 1).await?, Raised::Raised);

    let batch = Renewals::new(&clock, [claim.clone()]);
    let renewal = batch.iter().next().unwrap();
    assert!(matches!(renewal.of(), Beat::Lease(of) if of.holder() == claim.holder()));
    batch.fail(Error::refused(ErrorKind::Unavailable, "down"));
    assert_eq!(batch.failure().unwrap().kind(), ErrorKind::Unavailable);
    renewal.answer(Renewed::For(SECOND));
    assert_eq!(renewal.answered(), Some(Renewed::For(SECOND)));
    assert_ne!(Renewed::Since(clock.now(), SECOND), Renewed::NotHeld);
    assert!(!matches!(Remembers::For(SECOND), Remembers::Everything));

    let rival = Claim::new(claim.name().clone(), SECOND);
    let Attempt::Held(waiting) = store.request(&rival).await? else { panic!("granted twice") };
    let Waiting { by, .. } = waiting.seen(3);
    let broken: Broken = store.break_lock(claim.name(), &by, Break::Now).await?.unwrap();
    assert_eq!(broken.evicted.holder, Some(claim.vote().holder()));

    let claim = Claim::new(LockName::new("other")?, SECOND);
    assert_eq!((*claim.notes(|| 7), claim.is_unclear(), claim.is_spent()), (7, false, false));
    claim.spend();
    assert!(claim.is_spent());

    let opening: Opening = Session::opening(&clock);
    let session = opening.opened(42, SECOND);
    assert_eq!(claim.session(), None);
    session.carry(&claim);
    assert_eq!(claim.session().map(|session| session.key()), Some(42));
    drop(session);
    assert_eq!(claim.session(), None);
    Ok(())
}

#[test]
fn a_holder_in_its_old_serde_form() -> Outcome {
    let by: HeldBy = serde_json::from_str(
        r#"{"holder": "00000000000000000000000000000001", "info": {"host": "build-7", "pid": 4711, "text": "nightly"},
            "token": {"realm": "test:1", "number": 7}, "held_for": {"secs": 1, "nanos": 0}, "remaining": null,
            "ahead": null, "revoked": true}"#,
    )?;
    assert_eq!((by.holder, by.held_for, by.vacant), (Some(Holder::from_u128(1)), Some(SECOND), true));
    assert_eq!(by.token, Some(FencingToken::new(Realm::new("test:1"), 7)));
    Ok(())
}

#[test]
fn the_conformance_crate_by_its_old_names() {
    use lock_conformance::Random;
    use lock_conformance::checker::{Heard, History, Violation};
    use lock_conformance::faults::{Faulty, Op, Step};

    let lease = |token, invoked| Heard { token, invoked, returned: invoked, expires: 5 * SECOND, ..Heard::default() };
    let check = |leases, accepted| History { leases, accepted }.check();
    assert_eq!(check(vec![lease(1, SECOND), lease(2, 6 * SECOND)], vec![1, 2]), Ok(()));
    assert_eq!(check(vec![lease(1, SECOND), lease(2, 2 * SECOND)], vec![]), Err(Violation::TwoLeases(1, 2)));
    assert_eq!(check(vec![], vec![2, 1]), Err(Violation::FencePassed(2, 1)));

    let store = Faulty::new(Arc::new(MemoryStore::new()));
    store.next(Op::Request, [Step::Fail, Step::Around(SECOND), Step::Ghost(SECOND), Step::Repeat(SECOND)]);
    assert_eq!(Random::new(1).number(), Random::new(1).number());
}

#[expect(dead_code, reason = "only compiled, because it needs servers")]
async fn each_store_from_its_config(clock: &Clock, name: &LockName, holder: Holder) -> Result<()> {
    let mut config = redis::RedisConfig::new(redis::Place::Sentinels { hosts: vec![], service: "locks".to_owned() });
    config.tls = Some(redis::Tls::default());
    let _: Vec<redis::Finding> = redis::RedisStore::diagnose(&redis::RedisStore::connect(config).await?).await?;

    let mut config = postgres::PostgresConfig::new([("host".to_owned(), None)]);
    config.tls = postgres::Tls::default();
    let store = postgres::PostgresStore::connect(config.clone()).await?;
    let _: [postgres::FenceSql; 2] = [store.fence_sql(), postgres::FenceSql::of_table("public.leasehold")?];
    store.prune(SECOND).await?;
    let _: Vec<postgres::Finding> = store.diagnose().await?;

    let mut config = etcd::EtcdConfig::new(["host:2379"]);
    config.tls = Some(etcd::Tls::with_ca("ca.pem").identity("client.pem", "client.key"));
    let _: Option<etcd::Proof> = etcd::EtcdStore::connect(config, clock).await?.proof(name, holder).await?;

    let mut config = zk::ZkConfig::new(["host:2181"], "/app");
    config.tls = Some(zk::Tls::with_ca("ca.pem").identity("client.pem", "client.key"));
    let _: Option<zk::Proof> = zk::ZkStore::connect(config, clock).await?.proof(name, holder).await?;
    Ok(())
}

/// `diagnose` was an inherent method, which needs no trait in scope.
mod without_the_trait {
    use leasehold::postgres::{AdvisoryStore, PostgresStore};
    use leasehold::redis::RedisStore;

    const _: () = _ = (RedisStore::diagnose, PostgresStore::diagnose, AdvisoryStore::diagnose);
}

const _: () = {
    const fn owned<T: UnwindSafe>() {}
    const fn borrowed<T: UnwindSafe + RefUnwindSafe>() {}
    borrowed::<(StoreUrl, redis::RedisConfig, etcd::EtcdConfig, postgres::PostgresConfig)>();
    borrowed::<(etcd::EtcdStore, postgres::AdvisoryStore)>();
    owned::<postgres::PostgresStore>();
};

const _: () = {
    use lock_testkit::*;

    _ = (BOUND, fresh_prefix, MovingSlot::finish, WallClock::give_to, Process::ask_to_end, Process::ended);
    _ = (Etcd::ELECTION, Etcd::all_follow, Etcd::ctl, Etcd::leader_but, Etcd::proposals, Etcd::proxied);
    _ = (ZooKeeper::all_serve, ZooKeeper::proxied, PgBouncer::start_deaf, PostgresServer::give);
    _ = (Proxy::cut_from, Proxy::restore_to, RedisServer::wait_until_linked);
    _ = (RedisCluster::begin_to_move, RedisCluster::of_masters);
};
