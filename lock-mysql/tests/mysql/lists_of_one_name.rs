//! Concurrent requests and releases of a name's shares, which use one transaction.

use std::num::NonZeroU32;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Attempt, BreakMode, Claim, Contention, LockStore, Share, Space};
use lock_testkit::MariaDb;

use crate::fixture::{LONG_TTL, Table, grant, name, request, session};
use crate::gate::Gate;
use crate::scene::{Ending, ONE, Scene, TWO, new_claim, rival_of};
use crate::together::{Together, count_statements, token_of};

fn permit(limit: u32) -> Share {
    Share::Permit(NonZeroU32::new(limit).unwrap())
}

fn rivals_of(claim: &Claim, share: Share, count: usize) -> Vec<Claim> {
    (0..count).map(|_| rival_of(claim, share)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn equal_claims_need_fewer_statements_than_claims() {
    const CLAIMS: usize = 640;
    // A dedicated server, because the test counts its statements.
    let table = Table::on(MariaDb::start(&[]).into()).await;
    let together = Together::new(&table).await;
    for (share, room) in [(Share::Read, CLAIMS), (permit(1_000), CLAIMS), (permit(100), 100)] {
        let claims = rivals_of(&new_claim(share, "counted"), share, CLAIMS);
        let before = count_statements(&table.server);
        let tokens = together.request(&claims).await;
        let granted: Vec<_> =
            claims.into_iter().zip(tokens).filter_map(|(claim, token)| token.and(Some(claim))).collect();
        assert_eq!(together.release(&granted).await, vec![true; room], "{share}");
        let statements = count_statements(&table.server) - before;
        assert!(statements < 2 * CLAIMS, "{statements} statements for {CLAIMS} requests and releases of {share}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claims_get_the_remaining_room_in_order_with_exact_tokens() {
    const HIGH: u64 = (1 << 62) + 1;
    let scene = Scene::new().await;
    let together = Together::new(&scene.table).await;
    let first = new_claim(permit(4), "holder");
    grant(&*scene.store, &first).await;
    scene.store.token_raiser().unwrap().raise(&first, HIGH).await.unwrap();

    // The holder's smaller limit applies.
    let claims = rivals_of(&first, permit(9), 5);
    let tokens = together.request(&claims).await;
    let numbers: Vec<_> = tokens.iter().map(|token| token.as_ref().map(|token| token.number() - HIGH)).collect();
    assert_eq!(numbers, [Some(1), Some(2), Some(3), None, None]);
    for (claim, token) in claims.iter().zip(tokens.iter().flatten()) {
        scene.fence(claim, token).await.expect("the fence refused a holder").commit().await.unwrap();
    }
    for share in [permit(9), TWO] {
        assert_eq!(together.count_grants(&rivals_of(&first, share, 2)).await, 0, "{share}");
    }
    scene.end(&first, Ending::Release).await;
    assert_eq!(grant(&*scene.other, &claims[3]).await.number(), HIGH + 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_claim_keeps_its_own_limit_and_ttl() {
    let scene = Scene::new().await;
    let together = Together::new(&scene.table).await;
    let first = new_claim(permit(9), "terms");
    grant(&*scene.store, &first).await;
    let long = Claim::new(first.name().clone(), 10 * LONG_TTL).with_share(permit(9));
    let claims = [rival_of(&first, permit(9)), rival_of(&first, ONE), rival_of(&first, permit(8)), long.clone()];
    let granted: Vec<_> = together.request(&claims).await.iter().map(Option::is_some).collect();
    assert_eq!(granted, [true, false, true, true]);
    assert!(scene.seen(&long).await.remaining > Some(LONG_TTL));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_are_refused_by_whatever_refuses_one() {
    let scene = Scene::new().await;
    let together = Together::new(&scene.table).await;
    let assert_refused = async |obstacle: &Claim| {
        let before = scene.leases(obstacle).await;
        assert_eq!(together.count_grants(&rivals_of(obstacle, Share::Read, 3)).await, 0, "{}", obstacle.name());
        assert_eq!(scene.leases(obstacle).await, before, "{}", obstacle.name());
    };

    let writer = new_claim(Share::Write, "held");
    grant(&*scene.store, &writer).await;
    assert_refused(&writer).await;

    let writer = new_claim(Share::Write, "fenced");
    let token = grant(&*scene.store, &writer).await;
    let transaction = scene.fence(&writer, &token).await.unwrap();
    scene.end(&writer, Ending::Expiry).await;
    assert_refused(&writer).await;
    transaction.commit().await.unwrap();

    let writer = Claim::new(name(Contention::LONG_ENTRY_MARKER), LONG_TTL);
    grant(&*scene.store, &writer).await;
    request(&*scene.other, &Claim::queueing(writer.name().clone(), LONG_TTL)).await;
    scene.end(&writer, Ending::Release).await;
    assert_refused(&writer).await;

    let reader = new_claim(Share::Read, "marked");
    grant(&*scene.store, &reader).await;
    scene.run("update {t} set wanted_by = 'writer', wanted_until = '2999-01-01'").await;
    assert_refused(&reader).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_request_among_new_ones_lasts_the_full_ttl() {
    let scene = Scene::new().await;
    let together = Together::new(&scene.table).await;
    for position in 0..3 {
        let mut claims = rivals_of(&new_claim(TWO, position), TWO, 3);
        let repeated = claims[position].clone();
        let token = grant(&*scene.store, &repeated).await;
        scene.pass_time(&repeated, LONG_TTL * 3 / 5).await;
        claims.push(repeated.clone());
        let tokens = together.request(&claims).await;
        assert_eq!([&tokens[position], &tokens[3]], [&Some(token); 2]);
        assert_eq!(tokens.iter().flatten().count(), 3, "one new claim should fit");
        scene.pass_time(&repeated, LONG_TTL * 3 / 5).await;
        assert_eq!(scene.leases(&repeated).await.len(), 2);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shares_count_while_they_are_being_granted() {
    let scene = Scene::new().await;
    let together = Together::new(&scene.table).await;
    let first = new_claim(permit(3), "in progress");
    grant(&*scene.store, &first).await;
    let claims = rivals_of(&first, permit(3), 3);
    let gate = Gate::before(&scene.table, "insert on {t}_shares", "true").await;
    let (count, attempt) =
        gate.interleave(together.count_grants(&claims[1..]), request(&*scene.other, &claims[0])).await;
    assert_eq!((count, token_of(attempt)), (2, None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_waiters_that_are_served_leave_the_queue() {
    let scene = Scene::new().await;
    let together = Together::new(&scene.table).await;
    // This user may not use the queue.
    let unqueued = scene.table.open().await;
    for is_evicted in [false, true] {
        let job = name(&format!("{} {is_evicted}", Contention::LONG_ENTRY_MARKER));
        let holder = Claim::new(job.clone(), LONG_TTL).with_share(ONE);
        grant(&*scene.store, &holder).await;
        let waiters = [(); 3].map(|()| Claim::queueing(job.clone(), LONG_TTL).with_share(permit(3)));
        let mut refusals = Vec::new();
        for waiter in &waiters {
            let Attempt::Held(held) = request(&*together.store, waiter).await else {
                panic!("a held name was granted")
            };
            refusals.push(held);
        }
        scene.end(&holder, Ending::Release).await;
        for (waiter, held) in waiters.iter().zip(&refusals) {
            together.store.wait(waiter, held).await.unwrap();
        }

        // All three have seen their turn, but the last one loses it.
        if is_evicted {
            let seen = scene.other.waiters(&job, Space::Permits).await.unwrap().remove(2);
            scene.other.break_lock(&job, &seen, BreakMode::Now).await.unwrap().unwrap();
        } else {
            grant(&*unqueued, &rival_of(&holder, permit(3))).await;
        }
        let requests = join_all(waiters.iter().map(|waiter| together.store.request(waiter)));
        let mut attempts = together.run(requests).await;
        let last = attempts.pop().unwrap();
        assert!(attempts.iter().all(|attempt| matches!(attempt, Ok(Attempt::Granted(_)))), "{attempts:?}");
        let places = format!("select place from {}_queue where name = '\u{1}{job}'", scene.table.name);
        if is_evicted {
            assert!(last.unwrap_err().to_string().contains("evicted"));
            assert_eq!(scene.table.server.sql(&places), "");
        } else {
            assert_eq!(token_of(last.unwrap()), None);
            assert_eq!(scene.table.server.sql(&places), "3");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_release_has_its_own_outcome() {
    let scene = Scene::new().await;
    let together = Together::new(&scene.table).await;
    let bystander = new_claim(Share::Read, "releases");
    grant(&*scene.store, &bystander).await;
    let [held, fenced, expired, absent] = [(); 4].map(|()| rival_of(&bystander, Share::Read));
    for claim in [&held, &expired] {
        grant(&*scene.store, claim).await;
    }
    let expire = format!("expires_at = if(holder = unhex('{}'), '2000-01-01', expires_at)", expired.holder());
    let token = grant(&*scene.store, &fenced).await;
    scene.update(&expired, &expire).await;
    let transaction = scene.fence(&fenced, &token).await.unwrap();

    assert_eq!(together.release(&[absent, held, fenced, expired]).await, [false, true, true, false]);
    assert_eq!(scene.leases(&bystander).await.len(), 1);
    scene.end(&bystander, Ending::Release).await;
    scene.assert_excludes(&bystander).await;
    transaction.commit().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_follows_the_release_that_makes_room_for_it() {
    let scene = Scene::new().await;
    let together = Together::new(&scene.table).await;
    let leaving = new_claim(TWO, "leaving");
    grant(&*scene.store, &leaving).await;
    let [early, late] = [(); 2].map(|()| rival_of(&leaving, TWO));
    let store = &together.store;
    let calls =
        async { tokio::join!(store.request(&early), store.release(&leaving, Duration::ZERO), store.request(&late)) };
    let (early, _, late) = together.run(calls).await;
    assert!(token_of(early.unwrap()).is_some() && token_of(late.unwrap()).is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failing_claim_does_not_fail_the_others() {
    let scene = Scene::new().await;
    let together = Together::new(&scene.table).await;
    let first = new_claim(Share::Read, "failing");
    grant(&*scene.store, &first).await;
    let claims = rivals_of(&first, Share::Read, 3);
    let failing = claims[1].holder();
    let refuse = format!("if new.holder = unhex('{failing}') then signal sqlstate '45000'; end if");
    scene.run(&format!("create trigger {{t}}_fail before insert on {{t}}_shares for each row {refuse}")).await;
    let attempts = together.run(join_all(claims.iter().map(|claim| together.store.request(claim)))).await;
    assert!(matches!(attempts[..], [Ok(Attempt::Granted(_)), Err(_), Ok(Attempt::Granted(_))]), "{attempts:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn releases_do_not_wait_for_the_row_of_another_holder() {
    // A dedicated server, because the test counts its waits.
    let table = Table::on(MariaDb::start(&[]).into()).await;
    let together = Together::new(&table).await;
    let bystander = Claim::new(name("job"), LONG_TTL).with_share(Share::Read);
    grant(&*together.store, &bystander).await;
    // They are most of the table, which makes a scan look cheap.
    let claims = rivals_of(&bystander, Share::Read, 30);
    assert_eq!(together.count_grants(&claims).await, 30);
    let row = format!("{}_shares where name = 'job' and holder = unhex('{}')", table.name, bystander.holder());
    let _renewal = session(&table.server, &format!("begin; select 1 from {row} for update")).await;
    let waits = || table.server.sql("show global status like 'innodb_row_lock_waits'");
    let before = waits();
    assert_eq!(together.release(&claims).await, [true; 30]);
    assert_eq!(waits(), before);
}
