//! Clusters whose slots migrate, and whose masters stop or lose their data.

use std::num::NonZeroU32;
use std::time::Duration;

use lock_core::{Claim, LockStore, ReleaseOutcome, Severity, Share, Space};
use lock_testkit::{RedisCluster, RedisServer, until};

use crate::fixture::{LONG_TTL, grant, is_held, locks, name, open, reader, renews, try_open};

/// The index of the master that serves this key.
fn owner(cluster: &mut RedisCluster, key: &str) -> usize {
    cluster.servers().iter().position(|server| !server.cli(&["EXISTS", key]).contains("MOVED")).unwrap()
}

/// A name in a slot whose master does not have the realm.
fn name_away_from_the_realm(cluster: &mut RedisCluster) -> (String, usize) {
    let realm = owner(cluster, "lock:\u{1f}realm");
    let names = (0..).map(|number| format!("job{number}"));
    names.map(|text| (text.clone(), owner(cluster, &format!("lock:{text}")))).find(|(_, at)| *at != realm).unwrap()
}

fn move_all_keys(source: &RedisServer, slot: u16, migration: &lock_testkit::SlotMigration) {
    source.cli(&["CLUSTER", "GETKEYSINSLOT", &slot.to_string(), "100"]).lines().for_each(|key| migration.move_key(key));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn upgraded_lease_survives_a_slot_migration() {
    let cluster = RedisCluster::start_without_replicas(&[]);
    let locks = locks(&open(&format!("{}?response_timeout=3s", cluster.url())).await);
    let writer = locks.rw_lock("job").read().await.unwrap().try_upgrade().await.unwrap().unwrap();
    let leader = locks.election("{lock:job}").campaign("first").await.unwrap();
    let migration = cluster.start_slot_migration(cluster.slot_of("lock:job"));
    writer.renew().await.unwrap();
    leader.proclaim("second").await.unwrap();
    migration.move_key("lock:job");
    writer.renew().await.unwrap();
    writer.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_lease_kinds_are_released_during_a_migration() {
    let mut cluster = RedisCluster::start_without_replicas(&[]);
    let store = open(&cluster.url()).await;
    for (tag, have_moved) in [("{source}", false), ("{target}", true)] {
        let claim = |text: &str, share| Claim::new(name(&format!("{tag}{text}")), LONG_TTL).with_share(share);
        let permit = Share::Permit(NonZeroU32::new(2).unwrap());
        let released = [
            (claim("read", Share::Read), Duration::ZERO),
            (claim("read", Share::Read), Duration::ZERO),
            (claim("pool", permit), Duration::ZERO),
            (claim("held read", Share::Read), LONG_TTL),
            (claim("held", Share::Lock), LONG_TTL),
        ];
        for (claim, _) in &released {
            grant(&store, claim).await;
        }
        let (slot, source) = (cluster.slot_of(tag), owner(&mut cluster, tag));
        let migration = cluster.start_slot_migration(slot);
        if have_moved {
            move_all_keys(&cluster.servers()[source], slot, &migration);
        }
        for (claim, linger) in &released {
            assert_eq!(store.release(claim, *linger).await.unwrap(), ReleaseOutcome::Held, "{claim:?}");
        }
        migration.finish();
        for (claim, linger) in &released {
            let left = store.inspect(claim.name(), claim.share().space()).await.unwrap();
            let vacancies: Vec<_> = left.iter().map(|by| by.vacant).collect();
            assert_eq!(vacancies, vec![true; usize::from(!linger.is_zero())], "{claim:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn replicas_acknowledge_renewals_during_a_migration() {
    let cluster = RedisCluster::start(&[]);
    let store = open(&format!("{}?wait=1&wait_timeout=20s", cluster.url())).await;
    let claim = Claim::new(name("job"), LONG_TTL);
    grant(&store, &claim).await;
    let migration = cluster.start_slot_migration(cluster.slot_of("lock:job"));
    assert!(renews(&store, &claim).await);
    migration.move_key("lock:job");
    assert!(renews(&store, &claim).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_master_affects_only_its_slots() {
    let mut cluster = RedisCluster::start_without_replicas(&["--cluster-require-full-coverage", "no"]);
    let (text, living) = name_away_from_the_realm(&mut cluster);
    let dead = 3 - living - owner(&mut cluster, "lock:\u{1f}realm");
    cluster.servers()[dead].kill();
    let store = try_open(&cluster.url()).await.unwrap();
    grant(&store, &reader(&text)).await;
    assert!(is_held(&store, &text).await);
    let findings = store.diagnose().await.unwrap();
    let errors: Vec<_> = findings.iter().filter(|finding| finding.severity == Severity::Error).collect();
    assert!(errors.len() == 1 && errors[0].code == "server", "{errors:?}");

    // No declaration covers the dead master's eviction policy.
    let declared = open(&format!("{}?durable=true&failover=none", cluster.url())).await;
    assert!(locks(&declared).for_correctness().is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_loss_on_one_master_starts_a_new_realm() {
    let mut cluster = RedisCluster::start_without_replicas(&[]);
    let (text, at) = name_away_from_the_realm(&mut cluster);
    let running = open(&cluster.url()).await;
    let mut names = (0..).map(|number| format!("other{number}"));
    let unharmed = names.find(|text| owner(&mut cluster, &format!("lock:{text}")) != at).unwrap();
    for starts_realm_by_hand in [false, true] {
        grant(&running, &reader(&unharmed)).await;
        let before = grant(&running, &reader(&text)).await;
        let before = if starts_realm_by_hand { running.new_realm().await.unwrap() } else { before.realm().clone() };
        cluster.servers()[at].restart();
        let is_up = |server: &RedisServer| server.cli(&["CLUSTER", "INFO"]).contains("cluster_state:ok");
        until("a working cluster", || cluster.servers().iter().all(is_up).then_some(()));
        let newcomer = open(&cluster.url()).await;
        assert_eq!(
            newcomer.inspect(&name(&text), Space::Locks).await.unwrap().len(),
            0,
            "the restart should lose the data"
        );
        let after = grant(&newcomer, &reader(&text)).await;
        assert_ne!(after.realm(), &before, "tokens restarted in the same realm");
        assert_eq!(grant(&running, &reader(&unharmed)).await.realm(), after.realm());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn concurrent_first_use_of_a_slot_keeps_the_realm() {
    let cluster = RedisCluster::start_without_replicas(&[]);
    let stores = [open(&cluster.url()).await, open(&cluster.url()).await];
    let realm = stores[0].realm();
    for number in 0..50 {
        let claims = [(); 2].map(|()| reader(&format!("job{number}")));
        let (one, two) = tokio::join!(grant(&stores[0], &claims[0]), grant(&stores[1], &claims[1]));
        assert!(*one.realm() == realm && *two.realm() == realm && one.number() != two.number(), "{one} {two}");
    }
}
