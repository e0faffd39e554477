//! The queue: its cost, its fallbacks, and clients that ignore it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use lock_core::{
    Attempt, BreakMode, Claim, Contention, ErrorKind, Finding, LockStore, Severity, Share, Space, WaitStyle,
};
use lock_redis::RedisStore;
use lock_testkit::{RedisServer, Release, WAIT_TIMEOUT, equal, wait_until};

use crate::batch::{release_together, request_together, set_privileges};
use crate::fixture::{LONG_TTL, calls, grant, locks, name, open, reader, request};
use crate::security::{PASSWORD, add_user};

const QUEUE: &str = "lock:\u{1f}queue:job";

fn waiter() -> Claim {
    Claim::queueing(name("job"), LONG_TTL)
}

async fn refused(store: &RedisStore, claim: &Claim) -> Contention {
    match request(store, claim).await {
        Attempt::Held(held) => held,
        granted => panic!("{granted:?}"),
    }
}

/// Requests and waits until the claim is subscribed to all that it needs. Returns the last refusal.
async fn subscribed(store: &RedisStore, claim: &Claim) -> Contention {
    let held = refused(store, claim).await;
    let _ = tokio::time::timeout(Duration::from_millis(200), store.wait(claim, &held)).await;
    refused(store, claim).await
}

/// Unlike the core, this never retries on a timer, so only a message ends the wait.
async fn expect_woken(store: &RedisStore, claim: &Claim, held: &Contention) {
    tokio::time::timeout(WAIT_TIMEOUT, store.wait(claim, held)).await.expect("a wake-up").unwrap();
}

async fn finding(store: &RedisStore) -> Finding {
    store.diagnose().await.unwrap().into_iter().find(|finding| finding.code == "queue").unwrap()
}

async fn open_as_app(server: &RedisServer) -> Arc<RedisStore> {
    open(&format!("redis://app:{PASSWORD}@127.0.0.1:{}", server.port())).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limited_user_bypasses_the_queue_and_gets_a_warning() {
    queue_beside_a_limited_user(RedisServer::start(&[])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn the_queue_works_on_current_servers() {
    for release in [Release::Redis8, Release::Valkey9] {
        queue_beside_a_limited_user(release.select(|| RedisServer::start(&[]))).await;
    }
}

async fn queue_beside_a_limited_user(server: RedisServer) {
    add_user(&server, &[]);
    let (store, limited) = (open(&server.url()).await, open_as_app(&server).await);
    assert_eq!([&store, &limited].map(|store| store.guarantees().waiting), [WaitStyle::Queued, WaitStyle::Notified]);
    let (holder, queued, outsider) = (waiter(), waiter(), waiter());
    grant(&store, &holder).await;
    assert!(refused(&store, &queued).await.has_leased_entry);
    let held = subscribed(&limited, &outsider).await;
    assert!(!held.has_leased_entry);
    store.release(&holder, Duration::ZERO).await.unwrap();
    expect_woken(&limited, &outsider, &held).await;
    grant(&limited, &outsider).await;

    // Like a released version, it announces its release only on the name's channel.
    let held = subscribed(&store, &queued).await;
    assert_eq!(held.by.holder, Some(outsider.holder()));
    limited.release(&outsider, Duration::ZERO).await.unwrap();
    expect_woken(&store, &queued, &held).await;
    grant(&store, &queued).await;

    let Finding { severity, text, .. } = finding(&limited).await;
    assert_eq!(severity, Severity::Warning);
    add_user(&server, &text.split(' ').filter(|word| word.starts_with('+')).collect::<Vec<_>>());
    assert_eq!(open_as_app(&server).await.guarantees().waiting, WaitStyle::Queued, "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_without_the_inbox_channel_does_not_queue() {
    let server = RedisServer::start(&[]);
    set_privileges(&server, &["resetchannels", "&lock:job"]);
    let store = open(&server.url()).await;
    assert_eq!(store.guarantees().waiting, WaitStyle::Notified);
    assert!(finding(&store).await.text.contains("&lock:*"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_keep_working_when_a_privilege_is_revoked() {
    let server = RedisServer::start(&[]);
    let locks = locks(&open(&server.url()).await);
    for rule in ["-time", "-type", "-zadd", "-zrem", "-zscore", "-zrange", "-zrangebyscore"] {
        let guard = locks.lock(rule).acquire().await.unwrap();
        let waiting = tokio::spawn(locks.lock(rule).acquire());
        wait_until("an entry", || equal(server.cli(&["EXISTS", &format!("lock:\u{1f}queue:{rule}")]), "1"));
        set_privileges(&server, &[rule]);
        guard.release().await.unwrap();
        let guard = tokio::time::timeout(WAIT_TIMEOUT, waiting).await.expect(rule).unwrap().unwrap();
        assert!(locks.lock(rule).try_acquire().await.unwrap().is_none(), "{rule}");
        guard.release().await.unwrap();
        set_privileges(&server, &["+@all"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_memory_a_claim_waits_without_an_entry() {
    let server = RedisServer::start(&[]);
    let (store, holder, late) = (open(&server.url()).await, waiter(), waiter());
    grant(&store, &holder).await;
    // Redis 8 refuses new subscriptions without memory.
    subscribed(&store, &Claim::new(name("job"), LONG_TTL)).await;
    server.cli(&["CONFIG", "SET", "maxmemory", "1"]);
    let held = subscribed(&store, &late).await;
    assert!(!held.has_leased_entry);
    let found = finding(&store).await;
    assert!(found.severity == Severity::Warning && found.text.contains("maxmemory"), "{found}");
    assert_eq!(open(&server.url()).await.guarantees().waiting, WaitStyle::Queued);
    store.release(&holder, Duration::ZERO).await.unwrap();
    expect_woken(&store, &late, &held).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_set_ignores_the_queue_but_excludes() {
    let server = RedisServer::start(&[]);
    let (store, holder, queued) = (open(&server.url()).await, waiter(), waiter());
    let set = || server.cli(&["SET", "lock:job", "other", "NX", "PX", "600000"]);
    grant(&store, &holder).await;
    refused(&store, &queued).await;
    assert_eq!(set(), "");
    store.release(&holder, Duration::ZERO).await.unwrap();
    assert_eq!(set(), "OK");
    let held = refused(&store, &queued).await;
    assert!(held.by.holder.is_none() && held.retry_after <= Duration::from_millis(200), "{held:?}");
    server.cli(&["DEL", "lock:job"]);
    grant(&store, &queued).await;
    assert_eq!(server.cli(&["EXISTS", QUEUE]), "0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wake_up_before_the_wait_is_not_lost() {
    let server = RedisServer::start(&[]);
    let store = open(&server.url()).await;
    for withdraws in [true, false] {
        let job = name(&format!("{withdraws} {}", Contention::LONG_ENTRY_MARKER));
        let [holder, first, second] = [(); 3].map(|()| Claim::queueing(job.clone(), LONG_TTL));
        grant(&store, &holder).await;
        refused(&store, &first).await;
        let held = subscribed(&store, &second).await;
        store.release(if withdraws { &first } else { &holder }, Duration::ZERO).await.unwrap();
        if !withdraws {
            grant(&store, &first).await;
            store.release(&first, Duration::ZERO).await.unwrap();
        }
        expect_woken(&store, &second, &held).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_name_with_the_test_marker_has_long_entries() {
    let server = RedisServer::start(&[]);
    let store = open(&server.url()).await;
    for (job, is_long) in [("job", false), (Contention::LONG_ENTRY_MARKER, true)] {
        grant(&store, &Claim::new(name(job), LONG_TTL)).await;
        refused(&store, &Claim::queueing(name(job), LONG_TTL)).await;
        let remaining: i128 = server.cli(&["PTTL", &format!("lock:\u{1f}queue:{job}")]).parse().unwrap();
        assert_eq!(remaining > Contention::ENTRY_TTL.as_millis() as i128, is_long, "{job}: {remaining} ms");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn burst_is_queued_in_batches_and_dead_entries_expire() {
    let server = RedisServer::start(&[]);
    let store = open(&server.url()).await;
    grant(&store, &waiter()).await;
    let burst: Vec<_> = (0..1_000).map(|_| waiter()).collect();
    let before = ["evalsha", "zscore"].map(|command| calls(&server, command));
    for answer in request_together(&server, &store, &burst).await {
        assert!(matches!(answer, Ok(Attempt::Held(held)) if held.has_leased_entry));
    }
    release_together(&server, &store, &burst[1..]).await;
    assert!(calls(&server, "evalsha") - before[0] < 200);
    assert!(calls(&server, "zscore") - before[1] < 200_000, "each call walks the queue");
    assert!(store.waiters(&name("job"), Space::Locks).await.unwrap().len() <= 1);
    wait_until("the expiry of the queue", || equal(server.cli(&["EXISTS", QUEUE]), "0"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_claim_that_may_not_queue_still_leaves_its_mark() {
    let server = RedisServer::start(&[]);
    let store = open(&server.url()).await;
    grant(&store, &reader("job")).await;
    let before = calls(&server, "set");
    assert!(!refused(&store, &waiter().with_share(Share::Write).for_member(false)).await.has_leased_entry);
    assert_eq!(calls(&server, "set") - before, 1);
    assert_eq!(server.cli(&["EXISTS", QUEUE]), "0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_per_handover_do_not_grow_with_the_waiters() {
    let server = RedisServer::start(&[]);
    for (handles, rounds) in [(4, 32), (32, 4)] {
        let mut all = Vec::new();
        for _ in 0..handles {
            all.push(locks(&open(&server.url()).await));
        }
        let (before, started) = (calls(&server, "evalsha"), Instant::now());
        join_all(all.iter().map(|locks| async move {
            for _ in 0..rounds {
                let guard = locks.lock("job").acquire().await.unwrap();
                tokio::time::sleep(Duration::from_millis(1)).await;
                guard.release().await.unwrap();
            }
        }))
        .await;
        // Three are needed. Waking every waiter would take about as many as there are handles.
        let allowed = 5 * handles * rounds + 2 * handles * (started.elapsed().as_secs() + 1);
        let used = calls(&server, "evalsha") - before;
        assert!(used <= allowed, "{used} calls for {handles} handles");
    }
}

fn long_waiter(share: Share) -> Claim {
    Claim::queueing(name(Contention::LONG_ENTRY_MARKER), LONG_TTL).with_share(share)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_writer_is_named_as_the_obstacle_and_can_be_evicted() {
    let server = RedisServer::start(&[]);
    let store = open(&server.url()).await;
    let [holder, writer, behind] = [Share::Read, Share::Write, Share::Read].map(long_waiter);
    grant(&store, &holder).await;
    let writer_held = subscribed(&store, &writer).await;
    assert!(!writer_held.by.waiting);
    let held = subscribed(&store, &behind).await;
    assert_eq!((held.by.waiting, held.by.holder, held.by.share), (true, Some(writer.holder()), Share::Write));

    let waiters = store.waiters(holder.name(), Space::Locks).await.unwrap();
    let evict = async |at: usize| store.break_lock(holder.name(), &waiters[at], BreakMode::Revoke).await.unwrap();
    assert_eq!(evict(0).await.map(|eviction| (eviction.token, eviction.free_in)), Some((None, Duration::ZERO)));
    expect_woken(&store, &writer, &writer_held).await;
    assert_eq!(store.request(&writer).await.unwrap_err().kind(), ErrorKind::Contended);
    expect_woken(&store, &behind, &held).await;
    grant(&store, &behind).await;
    assert!(evict(0).await.is_none() && evict(1).await.is_none());
    store.release(&writer, Duration::ZERO).await.unwrap();
    assert_eq!(server.cli(&["KEYS", "*queue*"]), "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_who_cannot_read_the_queue_gets_an_error() {
    let server = RedisServer::start(&[]);
    let (store, holder) = (open(&server.url()).await, long_waiter(Share::Lock));
    grant(&store, &holder).await;
    refused(&store, &long_waiter(Share::Lock)).await;
    for rule in ["-time", "-zscore", "-zrangebyscore"] {
        set_privileges(&server, &["+@all", rule]);
        let error = store.waiters(holder.name(), Space::Locks).await.unwrap_err();
        assert!(error.kind() == ErrorKind::Denied && error.to_string().contains("+time"), "{rule}: {error}");
    }
    set_privileges(&server, &["+@all", "-@write"]);
    assert_eq!(store.waiters(holder.name(), Space::Locks).await.unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn far_waiter_refreshes_rarely_with_a_longer_entry() {
    let server = RedisServer::start(&[]);
    let store = open(&server.url()).await;
    let claims = [Share::Lock; 10].map(long_waiter);
    grant(&store, &claims[0]).await;
    for claim in &claims[1..] {
        refused(&store, claim).await;
    }
    let becomes_far = async {
        while refused(&store, &claims[9]).await.retry_after <= Contention::ENTRY_TTL {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, becomes_far).await.expect("a long retry interval");
    assert!(refused(&store, &claims[8]).await.retry_after < Contention::ENTRY_TTL);
    let waiters = store.waiters(claims[0].name(), Space::Locks).await.unwrap();
    assert!(waiters[8].remaining > waiters[0].remaining.map(|left| left + Duration::from_secs(3)), "{waiters:?}");
    store.release(&claims[1], Duration::ZERO).await.unwrap();
    assert!(refused(&store, &claims[9]).await.retry_after < Contention::ENTRY_TTL);
}
