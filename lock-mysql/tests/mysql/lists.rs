//! Concurrent calls for the shares and writers of different names, which use one transaction.

use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Attempt, Claim, Contention, LockStore, RenewalOutcome, Share};
use lock_testkit::{MariaDb, equal, eventually};

use crate::fixture::{LONG_TTL, Table, grant, name, request, session};
use crate::gate::Gate;
use crate::scene::{Ending, ONE, Scene, TWO, new_claim, renew, rival_of};
use crate::together::{Together, count_statements, token_of};

/// Returns a new claim on each of the names `{prefix} 0`, `{prefix} 1`, and so on.
fn claims_on(prefix: &str, count: usize, share: Share) -> Vec<Claim> {
    (0..count).map(|number| Claim::new(name(&format!("{prefix} {number}")), LONG_TTL).with_share(share)).collect()
}

fn rivals(claims: &[Claim], share: Share) -> Vec<Claim> {
    claims.iter().map(|claim| rival_of(claim, share)).collect()
}

/// The size of a burst whose statements are counted.
const NAMES: usize = 300;

/// Awaits a burst, and checks that it needed fewer statements than `limit` for each name.
async fn batched<T>(table: &Table, case: &str, limit: usize, burst: impl Future<Output = T>) -> T {
    let before = count_statements(&table.server);
    let outcome = burst.await;
    let statements = count_statements(&table.server) - before;
    assert!(statements < limit * NAMES, "{case}: {statements} statements for {NAMES} names");
    outcome
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn burst_for_different_names_shares_its_statements() {
    // A request takes at least 15 statements alone. Only a burst's first steps are certain to be sent together, so a
    // request that needs further steps gets some room.
    const REPEATED: usize = 5;
    // A dedicated server, because the test counts its statements.
    let table = Table::on(MariaDb::start(&[]).into()).await;
    let together = Together::new(&table).await;
    together.proxy.delay(Duration::from_millis(10));
    for (case, prefix, share, refused) in [
        ("new readers", "a", Share::Read, Share::Write),
        ("known readers", "a", Share::Read, Share::Write),
        ("writers after readers", "a", Share::Write, Share::Read),
        ("new writers", "b", Share::Write, Share::Write),
        ("known writers", "b", Share::Write, Share::Read),
        ("new permits", "c", TWO, ONE),
        ("known permits", "c", TWO, ONE),
    ] {
        let claims = claims_on(prefix, NAMES, share);
        let limit = if case.starts_with("new") { REPEATED } else { 1 };
        assert_eq!(batched(&table, case, limit, together.count_grants(&claims)).await, NAMES, "{case}");
        assert_eq!(batched(&table, case, 1, together.count_grants(&rivals(&claims, refused))).await, 0, "{case}");
        let held: Vec<_> = claims.iter().collect();
        let renewals = batched(&table, case, 1, renew(&*together.store, &held)).await;
        assert_eq!(renewals, [RenewalOutcome::HeldFor(LONG_TTL); NAMES], "{case}");
        assert_eq!(batched(&table, case, 1, together.release(&claims)).await, [true; NAMES], "{case}");
    }

    let readers = claims_on("a", NAMES, Share::Read);
    assert_eq!(together.count_grants(&readers).await, NAMES);
    table.server.sql(&format!("update {}_shares set expires_at = '2000-01-01'", table.name));
    let writers = rivals(&readers, Share::Write);
    assert_eq!(batched(&table, "after expired readers", REPEATED, together.count_grants(&writers)).await, NAMES);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_name_has_its_own_outcome() {
    for share in [Share::Read, Share::Write] {
        let scene = Scene::new().await;
        let together = Together::new(&scene.table).await;
        let marked = new_claim(Share::Write, "marked");
        grant(&*scene.store, &marked).await;
        scene.end(&marked, Ending::Release).await;
        scene.run("update {t} set wanted_by = 'writer', wanted_until = '2999-01-01'").await;

        let [held, fenced, released] = ["held", "fenced", "released"].map(|case| new_claim(Share::Write, case));
        let [read, expired, fenced_read] = ["read", "expired", "fenced"].map(|case| new_claim(Share::Read, case));
        let awaited = Claim::new(name(Contention::LONG_ENTRY_MARKER), LONG_TTL);
        for claim in [&held, &released, &read, &expired, &awaited] {
            grant(&*scene.store, claim).await;
        }
        request(&*scene.other, &Claim::queueing(awaited.name().clone(), LONG_TTL)).await;
        scene.end(&awaited, Ending::Release).await;
        scene.end(&released, Ending::Release).await;
        scene.end(&expired, Ending::Expiry).await;
        let mut transactions = Vec::new();
        for claim in [&fenced, &fenced_read] {
            let token = grant(&*scene.store, claim).await;
            transactions.push(scene.fence(claim, &token).await.unwrap());
            scene.end(claim, Ending::Expiry).await;
        }

        let is_reader = share == Share::Read;
        let cases = [
            (held, false),
            (released, true),
            (fenced, false),
            (expired, true),
            (awaited, false),
            (new_claim(share, "new"), true),
            (read, is_reader),
            (fenced_read, is_reader),
            (marked, !is_reader),
        ];
        let claims: Vec<_> = cases.iter().map(|(earlier, _)| rival_of(earlier, share)).collect();
        let tokens = together.request(&claims).await;
        for ((claim, token), (_, is_free)) in claims.iter().zip(tokens).zip(cases) {
            assert_eq!(token.is_some(), is_free, "{share} of \"{}\"", claim.name());
            let leases = scene.leases(claim).await.join(" ").to_lowercase();
            assert_eq!(leases.contains(&claim.holder().to_string()), is_free, "{share} of \"{}\"", claim.name());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_claim_has_its_own_token_ttl_and_value() {
    let scene = Scene::new().await;
    let together = Together::new(&scene.table).await;
    for share in [Share::Read, Share::Write, TWO] {
        let mut claims = Vec::new();
        // The order of the calls is not that of their names.
        for number in [2_u8, 3, 1] {
            let earlier = new_claim(share, number);
            grant(&*scene.store, &earlier).await;
            scene.store.token_raiser().unwrap().raise(&earlier, 100 * u64::from(number)).await.unwrap();
            scene.end(&earlier, Ending::Release).await;
            let ttl = LONG_TTL * 10 * number.into();
            claims.push(Claim::new(earlier.name().clone(), ttl).with_share(share).with_value(vec![number]));
        }
        let tokens: Vec<_> = together.request(&claims).await.into_iter().flatten().collect();
        assert_eq!(tokens.iter().map(|token| token.number()).collect::<Vec<_>>(), [201, 301, 101], "{share}");
        for (claim, token) in claims.iter().zip(&tokens) {
            let seen = scene.seen(claim).await;
            assert_eq!((seen.share, seen.value.as_deref()), (share, claim.value().as_deref()));
            assert!((claim.ttl() - 5 * LONG_TTL..=claim.ttl()).contains(&seen.remaining.unwrap()), "{seen:?}");
            scene.fence(claim, token).await.expect("the fence refused a holder").commit().await.unwrap();
            scene.assert_excludes(claim).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_semaphore_has_its_own_room() {
    let scene = Scene::new().await;
    let together = Together::new(&scene.table).await;
    let [one, two, half_full] = [new_claim(ONE, "empty"), new_claim(TWO, "empty"), new_claim(TWO, "half full")];
    for claim in [&one, &two, &half_full] {
        grant(&*scene.store, claim).await;
    }
    together.release(&[one.clone(), two.clone()]).await;
    let round = || [&two, &one, &half_full].map(|claim| rival_of(claim, claim.share()));
    let claims = [round(), round(), round()].concat();
    let granted: Vec<_> = together.request(&claims).await.iter().map(Option::is_some).collect();
    assert_eq!(granted, [true, true, true, true, false, false, false, false, false]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn holder_of_several_names_has_an_outcome_for_each() {
    let scene = Scene::new().await;
    let together = Together::new(&scene.table).await;
    let writer = new_claim(Share::Write, "held");
    grant(&*scene.store, &writer).await;
    // A semaphore has another row than the lock of the same name.
    let reader = rival_of(&writer, Share::Read);
    let claims = [reader.clone(), reader.for_member(false).with_share(TWO)];
    let granted: Vec<_> = together.request(&claims).await.iter().map(Option::is_some).collect();
    assert_eq!(granted, [false, true]);
    assert_eq!(together.release(&claims).await, [false, true]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_writers_leave_their_marks_until_they_are_granted() {
    let scene = Scene::new().await;
    // This user may not use the queue, so its first request leaves the mark.
    let together = Together::as_user(&scene.table, &scene.table.name).await;
    let readers = claims_on("job", 3, Share::Read);
    assert_eq!(together.count_grants(&readers).await, 3);
    let waiting = |reader: &Claim| Claim::queueing(reader.name().clone(), LONG_TTL).with_share(Share::Write);
    let writers = [waiting(&readers[0]), rival_of(&readers[1], Share::Write), waiting(&readers[2])];
    let marks = format!("select coalesce(lower(hex(wanted_by)), 'none') from {} order by name", scene.table.name);
    let expected = format!("{}\nnone\n{}", writers[0].holder(), writers[2].holder());
    assert_eq!(together.count_grants(&writers).await, 0);
    assert_eq!(scene.table.server.sql(&marks), expected);

    scene.run("update {t} set wanted_until = '2999-01-01'").await;
    assert_eq!(together.count_grants(&readers.iter().map(waiting).collect::<Vec<_>>()).await, 0);
    let kept = scene.table.server.sql(&marks);
    assert!(kept.starts_with(&writers[0].holder().to_string()), "another writer replaced a mark: {kept}");

    together.release(&readers).await;
    assert_eq!(together.count_grants(&[writers[0].clone(), writers[2].clone()]).await, 2);
    let left = scene.table.server.sql(&marks);
    assert!(left.starts_with("none") && left.ends_with("none"), "{left}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn served_waiters_remove_their_entries_and_the_lapsed_ones_ahead() {
    for share in [Share::Read, Share::Write] {
        let scene = Scene::new().await;
        let together = Together::new(&scene.table).await;
        let holders = claims_on(Contention::LONG_ENTRY_MARKER, 3, Share::Write);
        assert_eq!(together.count_grants(&holders).await, 3);
        request(&*scene.other, &Claim::queueing(holders[1].name().clone(), LONG_TTL)).await;
        scene.run("update {t}_queue set expires_at = '2000-01-01'").await;
        let mut waiters = Vec::new();
        for holder in &holders {
            let waiter = Claim::queueing(holder.name().clone(), LONG_TTL).with_share(share);
            let Attempt::Held(held) = request(&*together.store, &waiter).await else { panic!("{share} was granted") };
            scene.end(holder, Ending::Release).await;
            together.store.wait(&waiter, &held).await.unwrap();
            waiters.push(waiter);
        }
        assert_eq!(together.count_grants(&waiters).await, 3, "{share}");
        assert_eq!(scene.table.server.sql(&format!("select count(*) from {}_queue", scene.table.name)), "0", "{share}");
    }
}

/// A missing row cannot be locked, so the name can get a holder at any point of the list's transaction.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn row_that_appears_during_a_list_is_not_granted_by_it() {
    let scene = Scene::new().await;
    let together = Together::new(&scene.table).await;
    let claims = claims_on("job", 2, Share::Read);
    grant(&*scene.store, &rival_of(&claims[0], Share::Read)).await;
    let [passing, holder] = [(); 2].map(|()| rival_of(&claims[1], Share::Lock));
    let gate = Gate::before(&scene.table, "insert on {t}_shares", "true").await;

    // The list stops where it counts the shares. A plain lock does not need that table.
    let shares = format!("{}_shares", scene.table.name);
    let blocker = session(&scene.table.server, &format!("lock tables {shares} write")).await;
    let insert_free_row = async {
        let waiting = format!(
            "select count(*) from information_schema.processlist
             where state like 'Waiting for table%' and info like '%`{shares}`%'"
        );
        eventually("the blocked list", async || equal(scene.table.server.sql(&waiting), "1")).await;
        grant(&*scene.other, &passing).await;
        scene.other.release(&passing, Duration::ZERO).await.unwrap();
        drop(blocker);
    };
    let list = async { tokio::join!(together.request(&claims), insert_free_row).0 };
    let (tokens, _) = gate.interleave(list, grant(&*scene.other, &holder)).await;
    assert!(tokens[0].is_some() && tokens[1].is_none(), "{tokens:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locked_row_fails_only_its_own_claim() {
    let scene = Scene::new().await;
    let together = Together::new(&scene.table).await;
    let earlier = claims_on("job", 3, Share::Read);
    assert_eq!(together.count_grants(&earlier).await, 3);
    let lock_row = format!("begin; select 1 from {} where name = 'job 1' for update", scene.table.name);
    let _operator = session(&scene.table.server, &lock_row).await;
    let claims = rivals(&earlier, Share::Read);
    let attempts = together.run(join_all(claims.iter().map(|claim| together.store.request(claim)))).await;
    assert!(matches!(attempts[..], [Ok(Attempt::Granted(_)), Err(_), Ok(Attempt::Granted(_))]), "{attempts:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn opposing_lists_neither_deadlock_nor_overlap() {
    const NAMES: usize = 40;
    // A dedicated server, because the test counts its deadlocks.
    let table = Table::on(MariaDb::start(&[]).into()).await;
    let [one, other] = [Together::new(&table).await, Together::new(&table).await];
    let first = claims_on("job", NAMES, Share::Read);
    one.request(&first).await;
    one.release(&first).await;
    for _ in 0..5 {
        let readers = claims_on("job", NAMES, Share::Read);
        let mut writers = claims_on("job", NAMES, Share::Write);
        writers.reverse();
        // Each list stops here, with the rows that it has locked on its way from one end.
        let middle = format!("begin; select 1 from {} where name = 'job 27' for update", table.name);
        let blocker = session(&table.server, &middle).await;
        let waits = || table.server.sql("show global status like 'innodb_row_lock_waits'");
        let count_waits = || waits().split_once('\t').unwrap().1.parse::<usize>().unwrap();
        let before = count_waits();
        let unblock = async {
            eventually("both lists", async || count_waits() >= before + 2).await;
            drop(blocker);
        };
        let attempts = async |store: &Together, claims: &[Claim]| {
            let attempts = store.run(join_all(claims.iter().map(|claim| store.store.request(claim)))).await;
            // On a busy machine, a call for the middle row can time out.
            attempts.into_iter().map(|attempt| attempt.ok().and_then(token_of).is_some()).collect::<Vec<_>>()
        };
        let (read, written, ()) = tokio::join!(attempts(&one, &readers), attempts(&other, &writers), unblock);
        for (is_read, is_written) in read.iter().zip(written.iter().rev()) {
            assert!(!(*is_read && *is_written), "{read:?} beside {written:?}");
        }
        one.release(&readers).await;
        other.release(&writers).await;
    }
    let deadlocks = "select count from information_schema.innodb_metrics where name = 'lock_deadlocks'";
    assert_eq!(table.server.sql(deadlocks), "0");
}
