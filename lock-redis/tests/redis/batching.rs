//! Concurrent requests and releases.

use std::collections::BTreeSet;
use std::sync::mpsc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{join, join_all};
use lock_core::{Attempt, BreakMode, Claim, ErrorKind, LockStore, ReleaseOutcome, Result, Space};
use lock_testkit::{RedisCluster, WAIT_TIMEOUT, until};

use crate::batch::{
    CALLS_AHEAD, at_once, batch, claims, held_by, numbered, release_together, request, request_together,
    set_privileges, token,
};
use crate::fixture::{LONG_TTL, calls, grant, is_held, locks, name, open, reader, server};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_operations_share_a_few_calls() {
    let server = server();
    let store = open(&server.url()).await;
    let held = Claim::new(name("held"), LONG_TTL);
    grant(&store, &held).await;
    let mut all = numbered(100);
    all.push(Claim::new(name("held"), LONG_TTL));
    let before = calls(&server, "evalsha");
    let answers = request(&store, &all, &server).await;
    assert!(calls(&server, "evalsha") - before < 10, "{} calls", calls(&server, "evalsha") - before);
    assert!(matches!(answers.last(), Some(Ok(Attempt::Held(_)))), "{:?}", answers.last());
    let tokens: BTreeSet<_> = answers[..100].iter().map(token).collect();
    assert_eq!(tokens.len(), 100, "tokens should be distinct");
    // Repeated requests return the same tokens.
    let again: BTreeSet<_> = request(&store, &all[..100], &server).await.iter().map(token).collect();
    assert_eq!(again, tokens);
    let before = calls(&server, "evalsha");
    let released = at_once(&server, join_all(all.iter().map(|claim| store.release(claim, Duration::ZERO)))).await;
    assert!(calls(&server, "evalsha") - before < 10, "{} calls", calls(&server, "evalsha") - before);
    let held_until_now = |released: &&Result<ReleaseOutcome>| matches!(released, Ok(ReleaseOutcome::Held));
    assert_eq!(released.iter().filter(held_until_now).count(), 100, "{released:?}");
    assert!(matches!(released.last(), Some(Ok(ReleaseOutcome::NotHeld))), "{:?}", released.last());
    let next: Vec<_> = request(&store, &numbered(100), &server).await.iter().map(token).collect();
    assert!(next.iter().min() > tokens.iter().max(), "later tokens should be greater");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lone_operation_is_one_call() {
    let server = server();
    let store = open(&server.url()).await;
    let before = calls(&server, "evalsha");
    for claim in numbered(10) {
        grant(&store, &claim).await;
        assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    }
    // The first request found no counter, and checked the realm.
    assert!(calls(&server, "evalsha") - before <= 10 * 2 + 2, "{} calls", calls(&server, "evalsha") - before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn denied_request_does_not_affect_its_batch() {
    let server = server();
    set_privileges(&server, &["resetkeys", "~lock:job*", "~lock:\u{1f}*"]);
    let store = open(&server.url()).await;
    let all = claims((0..20).map(|number| if number == 13 { "denied".to_owned() } else { format!("job {number}") }));
    for (claim, answer) in all.iter().zip(request(&store, &all, &server).await) {
        match claim.name().as_str() {
            "denied" => assert_eq!(answer.err().unwrap().kind(), ErrorKind::Denied),
            _ => assert!(token(&answer) > 0),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropped_requests_do_not_block_others() {
    let server = server();
    let store = open(&server.url()).await;
    let all = numbered(40);
    server.pause();
    {
        let mut gone = Box::pin(join_all(all[..20].iter().map(|claim| store.request(claim))));
        tokio::select! {
            biased;
            _ = &mut gone => panic!("a paused server responded"),
            () = tokio::task::yield_now() => {}
        }
    }
    let rest = request(&store, &all[20..], &server).await;
    assert!(rest.iter().all(|answer| token(answer) > 0));
    // The dropped requests may have been sent, so their caller must release them.
    for claim in &all {
        store.release(claim, Duration::ZERO).await.unwrap();
    }
    assert_eq!(store.list(Space::Locks, None, 100).await.unwrap().len(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unpolled_requests_do_not_block_others() {
    let server = server();
    let store = open(&server.url()).await;
    let all = numbered(20);
    let mut asleep: Vec<_> = all[..10].iter().map(|claim| Box::pin(store.request(claim))).collect();
    for one in &mut asleep {
        tokio::select! {
            biased;
            _ = one => {}
            () = tokio::task::yield_now() => {}
        }
    }
    let awake = join_all(all[10..].iter().map(|claim| store.request(claim)));
    let answers = tokio::time::timeout(WAIT_TIMEOUT, awake).await.expect("unpolled requests should not block others");
    assert!(answers.iter().all(|answer| token(answer) > 0));
    drop(asleep);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batched_grants_use_one_exists_and_one_incrby() {
    let server = server();
    let store = open(&server.url()).await;
    grant(&store, &Claim::new(name("first"), LONG_TTL)).await;
    let count = || ["exists", "incrby", "incr", "get"].map(|command| calls(&server, command));
    let before = count();
    let answers = request_together(&server, &store, &numbered(20)).await;
    assert!(answers.iter().all(|answer| token(answer) > 0));
    let [exists, incrby, incr, get] = before;
    // The leading calls are releases, each of which reads its lock.
    assert_eq!(count(), [exists + 1, incrby + 1, incr, get + CALLS_AHEAD]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batched_releases_use_one_mget_and_one_del() {
    let server = server();
    let store = open(&server.url()).await;
    let all = numbered(20);
    request(&store, &all, &server).await;
    let count = || ["mget", "del", "publish"].map(|command| calls(&server, command));
    let [mget, del, publish] = count();
    let answers = release_together(&server, &store, &all).await;
    assert!(answers.iter().all(|answer| matches!(answer, Ok(ReleaseOutcome::Held))), "{answers:?}");
    assert_eq!(count(), [mget + 1, del + 1, publish + 20]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn duplicate_name_in_a_batch_is_granted_once() {
    let server = server();
    let store = open(&server.url()).await;
    grant(&store, &Claim::new(name("first"), LONG_TTL)).await;
    let all = claims(["job", "beside", "job"].map(str::to_owned));
    let answers = request_together(&server, &store, &all).await;
    assert!(token(&answers[1]) > token(&answers[0]));
    assert_eq!(held_by(&answers[2]).holder, Some(all[0].holder()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn duplicate_claim_in_a_batch_gets_one_token() {
    let server = server();
    let store = open(&server.url()).await;
    grant(&store, &Claim::new(name("first"), LONG_TTL)).await;
    let claim = Claim::new(name("job"), LONG_TTL);
    let answers = request_together(&server, &store, &[claim.clone(), claim]).await;
    assert_eq!(token(&answers[0]), token(&answers[1]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn duplicate_release_in_a_batch_releases_once() {
    let server = server();
    let store = open(&server.url()).await;
    let claim = Claim::new(name("job"), LONG_TTL);
    grant(&store, &claim).await;
    let answers = release_together(&server, &store, &[claim.clone(), claim]).await;
    assert!(matches!(answers[..], [Ok(ReleaseOutcome::Held), Ok(ReleaseOutcome::NotHeld)]), "{answers:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn held_lock_does_not_affect_its_batch() {
    let server = server();
    let store = open(&server.url()).await;
    let holder = Claim::new(name("job 1"), LONG_TTL);
    grant(&store, &holder).await;
    let answers = request_together(&server, &store, &numbered(3)).await;
    assert!(token(&answers[2]) > token(&answers[0]));
    assert_eq!(held_by(&answers[1]).holder, Some(holder.holder()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn release_and_request_in_one_batch_hand_over() {
    let server = server();
    let store = open(&server.url()).await;
    let (before, after) = (Claim::new(name("job"), LONG_TTL), Claim::new(name("job"), LONG_TTL));
    let earlier = grant(&store, &before).await;
    let (released, asked) = batch(&server, &store, &[before], std::slice::from_ref(&after)).await;
    assert!(matches!(released[..], [Ok(ReleaseOutcome::Held)]), "{released:?}");
    assert!(token(&asked[0]) > earlier.number());
    assert_eq!(store.inspect(after.name(), Space::Locks).await.unwrap().pop().unwrap().holder, Some(after.holder()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batched_release_checks_the_holder() {
    let server = server();
    let store = open(&server.url()).await;
    let held = numbered(2);
    request(&store, &held, &server).await;
    let others = [numbered(1), vec![held[1].clone()]].concat();
    let answers = release_together(&server, &store, &others).await;
    assert!(matches!(answers[..], [Ok(ReleaseOutcome::NotHeld), Ok(ReleaseOutcome::Held)]), "{answers:?}");
    assert!(is_held(&store, "job 0").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_of_another_type_is_held_and_not_released() {
    let server = server();
    let store = open(&server.url()).await;
    grant(&store, &Claim::new(name("first"), LONG_TTL)).await;
    server.cli(&["RPUSH", "lock:job 1", "x"]);
    let answers = request_together(&server, &store, &numbered(3)).await;
    assert!(token(&answers[2]) > token(&answers[0]));
    assert_eq!(held_by(&answers[1]).holder, None);
    let answers = release_together(&server, &store, &numbered(3)[1..2]).await;
    assert!(matches!(answers[..], [Ok(ReleaseOutcome::NotHeld)]), "{answers:?}");
    assert_eq!(server.cli(&["LRANGE", "lock:job 1", "0", "-1"]), "x");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tombstone_does_not_affect_its_batch() {
    let server = server();
    let store = open(&server.url()).await;
    grant(&store, &Claim::new(name("first"), LONG_TTL)).await;
    let all = numbered(3);
    let tombstone = format!("lock:\u{1f}withdrawn:{}", all[1].holder());
    assert_eq!(server.cli(&["SET", &tombstone, "", "PX", "600000"]), "OK");
    let answers = request_together(&server, &store, &all).await;
    assert!(token(&answers[2]) > token(&answers[0]));
    // The tombstone is that of an earlier claim, so this one is granted by a later call.
    assert!(token(&answers[1]) > token(&answers[2]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn release_without_publish_privilege_changes_nothing() {
    let server = server();
    let store = open(&server.url()).await;
    let all = numbered(3);
    for claim in &all {
        grant(&store, claim).await;
    }
    set_privileges(&server, &["-publish"]);
    assert_eq!(store.release(&all[0], Duration::ZERO).await.unwrap_err().kind(), ErrorKind::Denied);
    for answer in release_together(&server, &store, &all).await {
        assert_eq!(answer.unwrap_err().kind(), ErrorKind::Denied);
    }
    let seen = store.inspect(all[0].name(), Space::Locks).await.unwrap().pop().unwrap();
    let broken = store.break_lock(all[0].name(), &seen, BreakMode::Now).await;
    assert_eq!(broken.unwrap_err().kind(), ErrorKind::Denied);
    assert_eq!(store.list(Space::Locks, None, 10).await.unwrap().len(), 3, "all locks should still be held");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_works_without_mget_and_incrby() {
    let server = server();
    let store = open(&server.url()).await;
    grant(&store, &Claim::new(name("first"), LONG_TTL)).await;
    set_privileges(&server, &["-mget", "-incrby"]);
    let all = numbered(10);
    let before = calls(&server, "evalsha");
    let tokens: BTreeSet<_> = request(&store, &all, &server).await.iter().map(token).collect();
    assert_eq!(tokens.len(), 10);
    let answers = release_together(&server, &store, &all).await;
    assert!(answers.iter().all(|answer| matches!(answer, Ok(ReleaseOutcome::Held))), "{answers:?}");
    assert!(calls(&server, "evalsha") - before < 15, "the operations should still be batched");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn out_of_memory_refuses_grants_but_allows_releases() {
    let server = server();
    let store = open(&server.url()).await;
    let held = numbered(5);
    request(&store, &held, &server).await;
    assert_eq!(server.cli(&["CONFIG", "SET", "maxmemory", "1"]), "OK");
    let refused = claims((0..5).map(|number| format!("other {number}")));
    for answer in request_together(&server, &store, &refused).await {
        let error = answer.expect_err("the server is out of memory, so the request should fail");
        assert!(error.kind() == ErrorKind::Unavailable && !error.may_have_taken_effect(), "{error:?}");
    }
    assert_eq!(store.list(Space::Locks, None, 10).await.unwrap().len(), 5);
    let answers = release_together(&server, &store, &held).await;
    assert!(answers.iter().all(|answer| matches!(answer, Ok(ReleaseOutcome::Held))), "{answers:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batched_release_wakes_a_waiter() {
    let server = server();
    let (a, b) = (open(&server.url()).await, open(&server.url()).await);
    let held = numbered(3);
    request(&a, &held, &server).await;
    let waiter = tokio::spawn(locks(&b).lock("job 1").wait(LONG_TTL).acquire());
    until("a subscribed waiter", || server.cli(&["PUBSUB", "CHANNELS"]).contains("lock:job 1").then_some(()));
    release_together(&server, &a, &held).await;
    let served = tokio::time::timeout(WAIT_TIMEOUT, waiter).await.expect("the release should wake the waiter");
    assert!(served.unwrap().unwrap().is_valid());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn call_from_a_dropped_runtime_does_not_block_others() {
    let server = server();
    let store = open(&server.url()).await;
    let all = numbered(3);
    server.pause();
    let mut in_flight: Vec<_> = all[..2].iter().map(|claim| Box::pin(store.request(claim))).collect();
    assert!(in_flight.iter_mut().all(|one| one.now_or_never().is_none()));
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn({
        // The request of a reader runs in a task, which the dropped runtime cannot start.
        let (store, claim) = (store.clone(), reader("shared"));
        move || {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            let ended = runtime.handle().clone();
            drop(runtime);
            let _in_it = ended.enter();
            let _ = sender.send(store.request(&claim).now_or_never());
        }
    });
    let Ok(answer) = receiver.recv_timeout(WAIT_TIMEOUT) else {
        std::mem::forget(in_flight);
        panic!("the request deadlocked");
    };
    let error = answer.expect("the request should end at once").expect_err("the request should fail");
    assert!(error.is_retryable(), "{error:?}");
    server.resume();
    assert!(join_all(in_flight).await.iter().all(|answer| token(answer) > 0));
    grant(&store, &all[2]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_in_a_migrating_slot_is_retried() {
    let mut cluster = RedisCluster::start_without_replicas(&[]);
    let store = open(&format!("{}?response_timeout=60s", cluster.url())).await;
    // All names share one slot.
    let of_slot = |what: &str| claims((0..10).map(|number| format!("{{lock:job}}{what}{number}")));
    let (held, asked) = (of_slot("held"), of_slot("asked"));
    for claim in &held {
        grant(&store, claim).await;
    }
    let moving = cluster.start_slot_migration(cluster.slot_of("lock:job"));
    moving.move_key("lock:{lock:job}held5");
    let all = tokio::spawn(async move {
        let releases = join_all(held.iter().map(|claim| store.release(claim, Duration::ZERO)));
        join(releases, join_all(asked.iter().map(|claim| store.request(claim)))).await
    });
    let owner = cluster.servers().iter().find(|server| server.port() == moving.from).unwrap();
    until("a refusal", || owner.cli(&["INFO", "errorstats"]).contains("TRYAGAIN").then_some(()));
    moving.finish();
    let (released, asked) =
        tokio::time::timeout(WAIT_TIMEOUT, all).await.expect("the calls should be retried").unwrap();
    assert!(released.iter().all(|answer| matches!(answer, Ok(ReleaseOutcome::Held))), "{released:?}");
    let tokens: BTreeSet<_> = asked.iter().map(token).collect();
    assert_eq!(tokens.len(), 10);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewal_of_split_share_keys_backs_off() {
    let mut cluster = RedisCluster::start_without_replicas(&[]);
    let store = open(&format!("{}?response_timeout=1s", cluster.url())).await;
    let reader = Claim::new(name("job"), LONG_TTL).with_share(lock_core::Share::Read);
    grant(&store, &reader).await;
    let moving = cluster.start_slot_migration(cluster.slot_of("lock:job"));
    moving.move_key("lock:job");
    let batch = || lock_core::RenewalBatch::new(&lock_core::Clock::system(), [reader.clone()]);
    let error = store.renew(&batch()).await.unwrap_err();
    assert!(error.is_retryable(), "{error}");
    let errors =
        cluster.servers().iter().find(|server| server.port() == moving.from).unwrap().cli(&["INFO", "errorstats"]);
    let tries = errors.lines().find_map(|line| line.trim().strip_prefix("errorstat_TRYAGAIN:count="));
    assert!(tries.unwrap().parse::<u32>().unwrap() < 100, "{errors}");
    moving.finish();
    let batch = batch();
    store.renew(&batch).await.unwrap();
    assert_eq!(batch.iter().next().unwrap().outcome(), Some(lock_core::RenewalOutcome::HeldFor(LONG_TTL)));
}

/// Queue entries are kept out of the server's log, which must not extend to the script's later writes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grant_behind_a_waiter_in_its_batch_survives_a_crash() {
    let mut server = server();
    let store = open(&server.url()).await;
    grant(&store, &Claim::new(name("held"), LONG_TTL)).await;
    let all = [Claim::queueing(name("held"), LONG_TTL), Claim::new(name("job"), LONG_TTL)];
    assert!(token(&request_together(&server, &store, &all).await[1]) > 0);

    server.restart();
    assert!(is_held(&store, "job").await, "the crash lost the lock");
}
