//! What the store concludes from its probes, and from the operator's declarations.

use std::time::{Duration, Instant};

use lock_core::{Attempt, ErrorKind, Evidence, Guarantees, LockStore, Locks, Retention, Severity, Share};
use lock_testkit::{ManagedRedis, RedisSentinels, RedisServer, Release, WAIT_TIMEOUT, redlock_url, until};

use crate::fixture::{codes, locks, open, open_any, reader, request, server, try_open, warnings};

fn is_for_correctness(store: &dyn LockStore) -> bool {
    store.guarantees().shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn denied_probe_adds_no_guarantee_and_allows_locking() {
    const SECTIONS: [&str; 5] = ["server", "replication", "memory", "persistence", "commandstats"];
    let server = server();
    let mut denials = vec!["-info".to_owned(), "-config".to_owned(), "-time".to_owned(), "-info -config".to_owned()];
    for denied in SECTIONS {
        let others = SECTIONS.iter().filter(|section| **section != denied).map(|section| format!(" +info|{section}"));
        let rules = format!("-info{}", others.collect::<String>());
        denials.extend([format!("{rules} -config"), rules]);
    }
    let set = |name, value| assert_eq!(server.cli(&["CONFIG", "SET", name, value]), "OK");
    let check = async |state: &str| {
        let whole = open(&server.url()).await.guarantees();
        for denial in &denials {
            let rules = format!("ACL SETUSER app reset on >pw ~* &* +@all {denial}");
            assert_eq!(server.cli(&rules.split(' ').collect::<Vec<_>>()), "OK");
            let store = open(&server.url().replace("://", "://app:pw@")).await;
            assert_eq!(whole.shortfalls(&store.guarantees()), [], "{state} with {denial}");
            locks(&store).lock("job").acquire().await.unwrap().release().await.unwrap();
        }
    };
    check("a sound server").await;
    server.back_up();
    check("a backup").await;
    let replica = RedisServer::replica_of(&server, &[]);
    check("a replica").await;
    drop(replica);
    check("a former replica").await;
    set("appendfsync", "everysec");
    check("everysec").await;
    set("maxmemory-policy", "allkeys-lru");
    check("eviction").await;
}

async fn check_backup_is_not_a_replica(start: impl Fn() -> RedisServer) {
    let server = start();
    let has_none = || server.cli(&["INFO", "replication"]).contains("connected_slaves:0").then_some(());
    open(&server.url()).await;
    server.back_up();
    let store = open(&server.url()).await;
    assert!(is_for_correctness(&*store), "{:?}", warnings(&store).await);
    let replica = start();
    replica.cli(&["REPLICAOF", "127.0.0.1", &server.port().to_string()]);
    replica.wait_until_synced();
    drop(replica);
    until("the replica's departure", has_none);
    assert!(!is_for_correctness(&*open(&server.url()).await), "a backup hid a replica");
    server.cli(&["CONFIG", "RESETSTAT"]);
    server.back_up();
    assert!(!is_for_correctness(&*open(&server.url()).await), "reset statistics hid a replica");
    assert!(is_for_correctness(&*open(&format!("{}?failover=none", server.url())).await));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_is_not_a_replica() {
    check_backup_is_not_a_replica(server).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn backup_is_not_a_replica_on_current_servers() {
    for release in [Release::Redis8, Release::Valkey9] {
        check_backup_is_not_a_replica(|| release.select(server)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusal_names_its_cause_and_declarations_override_it() {
    let service = ManagedRedis::like_memorydb();
    let refusal = locks(&open(&service.url_with("")).await).for_correctness().unwrap_err().to_string();
    assert!(refusal.contains("durable=true") && refusal.contains("failover="), "{refusal}");
    for one in ["durable=true", "failover=synchronous", "durable=true&failover=asynchronous"] {
        assert!(!is_for_correctness(&*open(&service.url_with(one)).await), "{one}");
    }
    let store = open(&service.url_with("durable=true&failover=synchronous")).await;
    locks(&store).for_correctness().unwrap().lock("job").acquire().await.unwrap().release().await.unwrap();
    let mut declared = store.diagnose().await.unwrap();
    declared.retain(|finding| finding.evidence == Some(Evidence::Declared));
    assert_eq!(codes(&declared), ["persistence", "replicas"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn shares_work_on_simulated_managed_services() {
    for (service, weaknesses) in [
        (Release::Valkey9.select(ManagedRedis::like_elasticache), &["maxmemory-policy", "persistence"][..]),
        (Release::Redis8.select(ManagedRedis::like_memorystore), &["persistence"]),
        (Release::Valkey9.select(ManagedRedis::like_memorydb), &["persistence", "replicas"]),
    ] {
        let store = open(&service.url_with("")).await;
        assert_eq!(codes(&warnings(&store).await), weaknesses);
        assert!(!is_for_correctness(&*store));
        crate::shares::use_shares(&store, "job").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn valkey_is_recognised() {
    let sentinels = Release::Valkey9.select(|| RedisSentinels::start_with(1, &[]));
    let findings = open(&sentinels.url()).await.diagnose().await.unwrap();
    let text = |code| &findings.iter().find(|finding| finding.code == code).unwrap().text;
    assert!(text("version").starts_with("Valkey 9."), "{findings:?}");
    assert!(text("replicas").contains("wait=1") && text("replicas").contains("min-replicas-to-write"), "{findings:?}");
    let error = try_open(&format!("redis://127.0.0.1:{}", sentinels.ports()[2])).await.unwrap_err();
    assert!(error.to_string().contains("use redis-sentinel://"), "{error}");
    let node = Release::Valkey9.select(ManagedRedis::like_memorydb);
    let error = try_open(&node.url_with("").replace("redis-cluster:", "redis:")).await.unwrap_err();
    assert!(error.to_string().contains("use redis-cluster://"), "{error}");
}

async fn redlock(servers: &[RedisServer], longest_ttl: &str) -> Locks {
    let timeouts = "member_timeout=30s&connect_timeout=30s&response_timeout=30s";
    let store = open_any(&format!("{}?longest_ttl={longest_ttl}&{timeouts}", redlock_url(servers))).await.unwrap();
    Locks::builder_of(store).ttl(Duration::from_secs(1)).build()
}

async fn majority(locks: &Locks) -> Severity {
    locks.diagnose().await.unwrap().iter().find(|finding| finding.code == "majority").unwrap().severity
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn redlock_members_without_config_vote_after_longest_ttl() {
    let servers = [(); 3].map(|()| RedisServer::start(&["--rename-command", "CONFIG", ""]));
    assert_eq!(
        majority(&redlock(&servers, "1h").await).await,
        Severity::Error,
        "newly started members should have no vote"
    );
    let locks = redlock(&servers, "1s").await;
    locks.lock("job").wait(WAIT_TIMEOUT).acquire().await.unwrap().release().await.unwrap();
    assert!(majority(&locks).await < Severity::Error);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn evicting_redlock_members_are_a_configuration_error() {
    let servers = [(); 3].map(|()| RedisServer::start(&["--maxmemory-policy", "volatile-lru"]));
    let locks = redlock(&servers, "1s").await;
    let error = locks.lock("job").try_acquire().await.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains("noeviction"), "{error}");
    assert_eq!(majority(&locks).await, Severity::Error);
    let refusal = locks.for_correctness().unwrap_err().to_string();
    assert!(refusal.contains("appendonly"), "{refusal}");
}

/// A quorum counts a member's vote only if the member remembers all leases that may still be valid.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_that_may_lose_writes_remembers_only_its_uptime() {
    for (setting, value, query) in [
        ("appendonly", "no", ""),
        ("no-appendfsync-on-rewrite", "yes", ""),
        ("appendfsync", "always", "?durable=false"),
    ] {
        let started = Instant::now();
        let server = server();
        assert_eq!(server.cli(&["CONFIG", "SET", setting, value]), "OK");
        let store = open(&(server.url() + query)).await;
        assert!(!is_for_correctness(&*store), "{setting} {value}{query}");

        let claim = reader("job");
        let Attempt::Granted(granted) = request(&store, &claim).await else { panic!("the lock should be free") };
        let token = granted.token.unwrap().number();
        let upgraded = store.converter().unwrap().convert(&claim, token, Share::Write).await.unwrap().unwrap();
        for retention in [granted.retention, upgraded.retention] {
            let is_within_uptime = matches!(retention, Retention::Since(time) if time <= started.elapsed());
            assert!(is_within_uptime, "{setting} {value}{query}: {retention:?}");
        }
    }
}
