//! The protocol under lost, late and duplicated writes, and with damaged or foreign records.

use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use lock_cas::Rival;
use lock_conformance::steps::{grant, grant_eventually, name};
use lock_core::{Attempt, BreakMode, Claim, ErrorKind, Guarantees, LockStore, Locks, ReleaseOutcome, Share, Space};

use crate::memory::{Memory, WriteFault};

const LONG: Duration = Duration::from_secs(600);

fn claim() -> Claim {
    Claim::new(name("job"), LONG)
}

/// Returns a backend on which "job" has a record already, and locks on it.
async fn with_existing_record() -> (Memory, Locks) {
    let memory = Memory::new(true);
    let locks = Locks::builder(memory.open().await.unwrap()).ttl(LONG).build();
    locks.lock("job").run(async |_| ()).await.unwrap();
    (memory, locks)
}

fn deliver_late_write(memory: &Memory) -> bool {
    let mut state = memory.state();
    state.late.pop_front().is_some_and(|(key, before, body)| state.apply(&key, before, &body).is_some())
}

#[tokio::test(start_paused = true)]
async fn uncontended_cycle_costs_two_reads_and_two_writes() {
    let (memory, locks) = with_existing_record().await;
    let calls = || Some(memory.state()).map(|state| (state.reads, state.writes)).unwrap();
    let before = calls();
    locks.lock("job").run(async |_| ()).await.unwrap();
    assert_eq!(calls(), (before.0 + 2, before.1 + 2));
}

#[tokio::test]
async fn late_grant_fails_after_its_withdrawal() {
    let (memory, locks) = with_existing_record().await;
    memory.state().planned_faults.push_back(WriteFault::Late);
    assert!(locks.lock("job").try_acquire().await.unwrap_err().may_have_taken_effect());
    locks.close().await;
    assert_eq!(memory.state().late.len(), 1);
    assert!(!deliver_late_write(&memory));
    grant(&memory.open().await.unwrap(), &claim()).await;
}

#[tokio::test]
async fn late_create_grants_nothing() {
    let (memory, locks) = with_existing_record().await;
    memory.state().planned_faults.push_back(WriteFault::Late);
    locks.lock("new").try_acquire().await.unwrap_err();
    locks.close().await;
    assert!(deliver_late_write(&memory));
    grant(&memory.open().await.unwrap(), &Claim::new(name("new"), LONG)).await;
}

#[tokio::test]
async fn duplicated_release_reports_held() {
    let (memory, claim) = (Memory::new(true), claim());
    let store = memory.open().await.unwrap();
    grant(&store, &claim).await;
    memory.state().planned_faults.push_back(WriteFault::Duplicated);
    assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

#[tokio::test]
async fn new_handle_takes_over_from_a_dead_holder_in_one_try() {
    let (memory, ttl, started) = (Memory::new(true), Duration::from_millis(300), Instant::now());
    grant(&memory.open().await.unwrap(), &Claim::new(name("job"), ttl)).await;
    while let Attempt::Held(_) = memory.open().await.unwrap().request(&claim()).await.unwrap() {
        assert!(started.elapsed() < Duration::from_secs(60));
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(started.elapsed() >= ttl);
}

#[tokio::test]
async fn tokens_rise_after_pruning_a_batch_of_grants() {
    let memory = Memory::new(true);
    let store = memory.open().await.unwrap();
    let readers: Vec<_> = (0..100).map(|_| claim().with_share(Share::Read)).collect();
    let tokens = futures_util::future::join_all(readers.iter().map(|reader| grant(&store, reader))).await;
    assert_eq!(store.prune(Duration::ZERO).await.unwrap(), 0);
    futures_util::future::join_all(readers.iter().map(|reader| store.release(reader, Duration::ZERO))).await;
    assert_eq!(store.prune(LONG).await.unwrap(), 0);
    assert_eq!(store.prune(Duration::ZERO).await.unwrap(), 1);
    let next = grant(&memory.open().await.unwrap(), &claim()).await;
    assert!(tokens.iter().all(|token| *token < next));
}

#[tokio::test]
async fn losing_all_records_starts_a_new_realm() {
    let (memory, locks) = with_existing_record().await;
    let realm = locks.realm();
    memory.state().records.clear();
    assert_ne!(locks.lock("job").acquire().await.unwrap().token_if_any().unwrap().realm(), &realm);
}

#[tokio::test]
async fn smaller_limit_is_not_starved() {
    let store = Memory::new(true).open().await.unwrap();
    let permit = |limit| Claim::queueing(name("job"), LONG).with_share(Share::Permit(NonZeroU32::new(limit).unwrap()));
    let (first, small) = (permit(4), permit(2));
    grant(&store, &first).await;
    grant(&store, &permit(4)).await;
    assert!(matches!(store.request(&small).await.unwrap(), Attempt::Held(_)));
    assert!(matches!(store.request(&permit(4)).await.unwrap(), Attempt::Held(_)));
    store.release(&first, Duration::ZERO).await.unwrap();
    grant(&store, &small).await;
}

#[tokio::test]
async fn unparsable_record_is_an_error_and_is_kept() {
    let (memory, locks) = with_existing_record().await;
    let other = memory.state().records["job"].1.clone();
    for (body, expected) in [("", "damaged"), ("{}", "damaged"), (r#"{"leasehold":2}"#, "upgrade"), (&other, "damaged")]
    {
        memory.state().records.insert("bad".to_owned(), (1, body.to_owned()));
        let error = locks.lock("bad").try_acquire().await.unwrap_err();
        assert!(error.kind() == ErrorKind::Protocol && error.to_string().contains(expected), "{error}");
        assert_eq!(memory.state().records["bad"].1, body);
    }
}

#[tokio::test]
async fn open_requires_conditions_and_assumes_no_durability() {
    let memory = Memory::new(true);
    assert!(!memory.open().await.unwrap().guarantees().shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty());
    memory.state().ignores_conditions = true;
    assert_eq!(memory.open().await.unwrap_err().kind(), ErrorKind::InvalidConfig);
}

#[tokio::test]
async fn rival_keeps_the_lock_for_its_ttl_and_cannot_be_broken() {
    let (memory, _) = with_existing_record().await;
    let (store, ttl) = (memory.open().await.unwrap(), Duration::from_millis(300));
    let rival = |beat, ttl| Some(("job".to_owned(), Rival { name: "scheduler".to_owned(), beat, ttl, ends: None }));
    memory.state().rival = rival(1, LONG);
    let by = store.inspect(&name("job"), Space::Locks).await.unwrap().remove(0);
    assert_eq!((by.holder, by.token.clone()), (None, None));
    assert_eq!(store.break_lock(&name("job"), &by, BreakMode::Now).await.unwrap_err().kind(), ErrorKind::InvalidConfig);
    memory.state().rival = rival(2, ttl);
    let started = Instant::now();
    grant_eventually(&store, &claim()).await;
    assert!(started.elapsed() >= ttl);
}
