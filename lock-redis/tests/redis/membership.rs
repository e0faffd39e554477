//! A quorum of real servers that are down when it is formed or opened, or have lost their data.

use std::time::{Duration, Instant};

use lock_core::{Clock, ErrorKind, FencingToken, Locks, QuorumDriver, RecordStore, Registry, Result};
use lock_redis::RedisDriver;
use lock_testkit::{RedisServer, WAIT_TIMEOUT, eventually, redlock_url, until};

use crate::fixture::{self, server};

const LONG_TTL: Duration = Duration::from_secs(50);

async fn connect(url: &str) -> Result<Locks> {
    let known = Registry::new().with(RedisDriver).with(QuorumDriver::redlock());
    let store = known.open(&format!("{url}?member_timeout=4s").parse()?, &Clock::system()).await?;
    Ok(Locks::builder_of(store).ttl(LONG_TTL).call_timeout(WAIT_TIMEOUT).build())
}

/// Connects, and retries on a busy machine.
async fn open(url: &str) -> Locks {
    let started = Instant::now();
    loop {
        match connect(url).await {
            Ok(locks) => return locks,
            Err(error) => assert!(error.is_retryable() && started.elapsed() < WAIT_TIMEOUT, "{error}"),
        }
    }
}

/// Connects until every server has recorded all of them as members. One attempt is not enough on a busy machine,
/// because it goes on without a server that answers later than the majority.
async fn open_with_all(servers: &[RedisServer]) -> Locks {
    eventually("the registration of all members", async || {
        let locks = open(&redlock_url(servers)).await;
        let realms: Vec<_> = servers.iter().map(|server| server.cli(&["GET", "lock:\u{1f}realm"])).collect();
        for server in servers {
            let record = server.cli(&["GET", "lock:\u{1f}quorum"]);
            let members = serde_json::from_str::<serde_json::Value>(&record).unwrap_or_default()["roll"].to_string();
            if !realms.iter().all(|realm| members.contains(realm)) {
                return Err(record);
            }
        }
        Ok(locks)
    })
    .await
}

/// The token of a lock that is acquired and released.
async fn next_token(locks: &Locks) -> FencingToken {
    let guard = locks.lock("job").wait(WAIT_TIMEOUT).acquire().await.unwrap();
    let token = guard.token_if_any().unwrap().clone();
    guard.release().await.unwrap();
    locks.close().await;
    token
}

fn five() -> Vec<RedisServer> {
    (0..5).map(|_| server()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quorum_forms_with_two_of_five_down_and_they_join_later() {
    let mut servers = five();
    let url = redlock_url(&servers);
    servers[0].kill();
    servers[1].kill();
    let first = next_token(&open(&url).await).await;
    servers[0].restart();
    servers[1].restart();
    let second = next_token(&open_with_all(&servers).await).await;
    assert!(second > first, "{second} after {first}");
    servers[3].kill();
    servers[4].kill();
    let third = next_token(&open(&url).await).await;
    assert!(third > second, "{third} after {second}");
    // With three members down there is no majority, and the error names each of them.
    servers[2].kill();
    let error = connect(&url).await.err().unwrap();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    let text = error.to_string();
    assert!(text.starts_with("2 of 5 members responded, 3 required: member 3 (redis://127.0.0.1:"), "{text}");
    assert!([2, 3, 4].iter().all(|at| text.contains(&servers[*at].port().to_string())), "{text}");
    assert!([0, 1].iter().all(|at| !text.contains(&servers[*at].port().to_string())), "{text}");
    assert!(!text.contains('\n'), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_that_lost_data_cannot_vote_until_a_new_realm() {
    let mut servers: Vec<_> = (0..3).map(|_| server()).collect();
    let url = redlock_url(&servers);
    let first = next_token(&open_with_all(&servers).await).await;
    servers[0].cli(&["FLUSHALL"]);
    let second = next_token(&open(&url).await).await;
    assert!(second > first, "{second} after {first}");
    servers[1].kill();
    let locks = open(&url).await;
    let error = locks.lock("job").try_acquire().await.err().unwrap();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(error.to_string().contains("member 1 (redis://"), "{error}");
    assert!(error.to_string().contains("does not have the data of a registered member"), "{error}");
    let realm = locks.new_realm().await.unwrap();
    let third = next_token(&locks).await;
    assert!(*third.realm() == realm && third.partial_cmp(&second).is_none(), "{third} after {second}");
    // The member that was down when the realm began joins it.
    servers[1].restart();
    let fourth = next_token(&open_with_all(&servers).await).await;
    assert!(fourth > third, "{fourth} after {third}");
    servers[2].kill();
    let fifth = next_token(&open(&url).await).await;
    assert!(fifth > fourth, "{fifth} after {fourth}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restart_of_all_volatile_members_starts_a_new_realm() {
    let mut servers: Vec<_> = (0..3).map(|_| RedisServer::start(&[])).collect();
    let url = format!("{}?longest_ttl=3s&member_timeout=4s", redlock_url(&servers));
    let open = async || {
        let known = Registry::new().with(RedisDriver).with(QuorumDriver::redlock());
        let started = Instant::now();
        loop {
            match known.open(&url.parse().unwrap(), &Clock::system()).await {
                Ok(store) => {
                    return Locks::builder_of(store).ttl(Duration::from_secs(2)).call_timeout(WAIT_TIMEOUT).build();
                }
                Err(error) => assert!(error.is_retryable() && started.elapsed() < WAIT_TIMEOUT, "{error}"),
            }
        }
    };
    let running = open().await;
    running.lock("job").fixed().wait(WAIT_TIMEOUT).acquire().await.unwrap().release().await.unwrap();
    let realm = running.realm();
    for at in [0, 1, 2] {
        servers[at].restart();
        running.lock("job").fixed().wait(WAIT_TIMEOUT).acquire().await.unwrap().release().await.unwrap();
    }
    let started = Instant::now();
    while running.realm() == realm {
        assert!(started.elapsed() < WAIT_TIMEOUT, "the realm did not change after all members lost their data");
        drop(running.lock("job").fixed().try_acquire().await);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_ne!(open().await.realm(), realm);
}

/// Whether the lock is held at this server.
fn holds(server: &RedisServer) -> bool {
    server.cli(&["EXISTS", "lock:job"]) == "1"
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn held_lock_spreads_to_a_recovered_member() {
    const TTL: Duration = Duration::from_secs(6);
    let mut servers: Vec<_> = (0..3).map(|_| server()).collect();
    let locks = open_with_all(&servers).await;
    servers[0].kill();
    let guard = locks.lock("job").ttl(TTL).wait(WAIT_TIMEOUT).acquire().await.unwrap();
    servers[0].start_again();
    until("the lease at the recovered member", || holds(&servers[0]).then_some(()));
    servers[1].kill();
    tokio::time::sleep(TTL * 3 / 2).await;
    guard.check().unwrap();
    guard.release().await.unwrap();
    assert!(!holds(&servers[0]) && !holds(&servers[2]), "the lease should have been released");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn held_lock_survives_rolling_restart_of_volatile_members() {
    const TTL: Duration = Duration::from_secs(6);
    let mut servers: Vec<_> = (0..3).map(|_| RedisServer::start(&[])).collect();
    let known = Registry::new().with(RedisDriver).with(QuorumDriver::redlock());
    let url = format!("{}?longest_ttl=6s&member_timeout=2s", redlock_url(&servers)).parse().unwrap();
    let locks = Locks::builder_of(known.open(&url, &Clock::system()).await.unwrap()).ttl(TTL).build();
    let guard = locks.lock("job").wait(WAIT_TIMEOUT).acquire().await.unwrap();
    for server in &mut servers[..2] {
        server.restart();
        // The member votes again after the longest TTL, and the following renewals restore the lease on it.
        tokio::time::sleep(3 * TTL).await;
        guard.check().unwrap();
    }
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_that_lost_data_accepts_no_record_that_was_meant_for_the_old_data() {
    let server = server();
    let member = fixture::open(&server.url()).await;
    let stale = member.read_record().await.unwrap();
    assert_eq!(server.cli(&["FLUSHALL"]), "OK");

    assert!(!member.replace_record(&stale, "members").await.unwrap());
    let current = member.read_record().await.unwrap();
    assert_eq!(current.text, None);
    assert!(member.replace_record(&current, "members").await.unwrap());
    assert!(!member.replace_record(&stale, "members").await.unwrap(), "an equal text of another realm counted");
}
