//! A quorum whose members fail, hang, split their votes, lose data and return.

mod breaking;
mod detached;
mod diagnosis;
mod holds;
mod majorities;
mod membership;
mod opening;
mod readers;
mod rejoining;
mod tokens;
pub(crate) mod with_guarantees;
mod withdrawal;

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::faults::{Call, Disturbance, Faulty};
use lock_core::*;

use crate::quorum::with_guarantees::WithGuarantees;

const SECOND: Duration = Duration::from_secs(1);
/// The timeout of one call to one member.
const LIMIT: Duration = Duration::from_millis(100);

/// A quorum in paused time, with its members and their faults.
struct Fixture {
    clock: Clock,
    memory: Vec<MemoryStore>,
    faulty: Vec<Arc<Faulty>>,
    quorum: Arc<Quorum>,
}

async fn quorum(members: &[Arc<Faulty>]) -> Arc<Quorum> {
    let members = members.iter().map(|member| member.clone() as Arc<dyn LockStore>);
    Arc::new(Quorum::open(members).await.unwrap().member_timeout(LIMIT))
}

impl Fixture {
    async fn of(members: usize) -> Fixture {
        let (clock, _) = Clock::for_tests();
        let memory: Vec<_> = (0..members).map(|_| MemoryStore::with_clock(clock.clone())).collect();
        let faulty: Vec<_> = memory.iter().map(|store| Faulty::new(Arc::new(store.clone()))).collect();
        let quorum = quorum(&faulty).await;
        Fixture { clock, memory, faulty, quorum }
    }

    /// Another process's handle, without faults.
    async fn other(&self) -> Arc<Quorum> {
        let members = self.memory.iter().map(|store| Arc::new(store.clone()) as Arc<dyn LockStore>);
        Arc::new(Quorum::open(members).await.unwrap())
    }

    fn always(&self, members: impl IntoIterator<Item = usize>, ops: &[Call], step: Disturbance) {
        for member in members {
            ops.iter().for_each(|op| self.faulty[member].always(*op, step));
        }
    }

    fn heal(&self) {
        self.faulty.iter().for_each(|member| member.heal());
    }

    fn locks(&self) -> Locks {
        Locks::builder_of(self.quorum.clone()).clock(self.clock.clone()).ttl(10 * SECOND).build()
    }

    /// Number of members at which the lock is held.
    async fn held_at(&self, name: &LockName) -> usize {
        let mut held = 0;
        for store in &self.memory {
            held += usize::from(store.inspect(name, Space::Locks).await.unwrap().pop().is_some());
        }
        held
    }
}

const ALL: &[Call] = &[Call::Request, Call::Renew, Call::Release, Call::Raise];

fn job() -> LockName {
    LockName::new("job").unwrap()
}

fn claim() -> Claim {
    Claim::new(job(), 10 * SECOND)
}

async fn granted(store: &dyn LockStore, claim: &Claim) -> Lease {
    match store.request(claim).await.unwrap() {
        Attempt::Granted(lease) => lease,
        Attempt::Held(held) => panic!("held by {}", held.by),
    }
}

fn number(lease: &Lease) -> u64 {
    lease.token.as_ref().unwrap().number()
}

async fn refusal(members: Vec<Arc<dyn LockStore>>) -> Error {
    Quorum::open(members).await.unwrap_err()
}

#[tokio::test(start_paused = true)]
async fn close_awaits_the_release_at_a_slow_member() {
    let fixture = Fixture::of(3).await;
    fixture.always([2], &[Call::Release], Disturbance::Delay(LIMIT / 2));
    let locks = fixture.locks();
    locks.lock("job").acquire().await.unwrap().release().await.unwrap();
    assert_eq!(fixture.held_at(&job()).await, 1);
    locks.close().await;
    assert_eq!(fixture.held_at(&job()).await, 0);
}

#[tokio::test(start_paused = true)]
async fn minority_failure_is_tolerated() {
    for (members, down) in [(3, 1), (4, 1), (5, 2)] {
        for step in [Disturbance::Fail, Disturbance::FailApplied, Disturbance::LoseReply, Disturbance::Hang] {
            let fixture = Fixture::of(members).await;
            fixture.always(0..down, ALL, step);
            let guard = fixture.locks().lock("job").wait(SECOND).acquire().await.unwrap();
            guard.renew().await.unwrap();
            assert!(
                fixture
                    .other()
                    .await
                    .inspect(&job(), Space::Locks)
                    .await
                    .unwrap()
                    .pop()
                    .is_some_and(|by| by.holder == Some(guard.holder()))
            );
            guard.release().await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn request_without_a_majority_fails_and_releases() {
    for (members, down) in [(1, 1), (2, 1), (3, 2), (4, 2), (5, 3)] {
        for step in [Disturbance::Fail, Disturbance::FailApplied, Disturbance::LoseReply, Disturbance::Hang] {
            let fixture = Fixture::of(members).await;
            fixture.always(0..down, &[Call::Request], step);
            let error = fixture.quorum.request(&claim()).await.unwrap_err();
            assert!(error.is_retryable(), "{members} members, {down} {step:?}: {error:?}");
            // Releases at members that do not answer are in flight.
            tokio::time::sleep(3 * LIMIT).await;
            assert_eq!(fixture.held_at(&job()).await, 0, "{members} members, {down} {step:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn slowest_member_is_not_awaited() {
    let fixture = Fixture::of(3).await;
    fixture.always([2], ALL, Disturbance::DelayBoth(LIMIT / 3));
    let started = tokio::time::Instant::now();
    let claim = claim();
    granted(&*fixture.quorum, &claim).await;
    assert_eq!(fixture.quorum.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    assert_eq!(started.elapsed(), Duration::ZERO);
    // The slow member also got the request, and its grant was released.
    tokio::time::sleep(4 * LIMIT).await;
    assert_eq!(fixture.held_at(&job()).await, 0);
    assert_eq!((fixture.faulty[2].calls(Call::Request), fixture.faulty[2].calls(Call::Release)), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn slow_member_votes_in_the_next_ballot() {
    let fixture = Fixture::of(5).await;
    let (first, next, other) = (claim(), claim(), fixture.other().await);
    granted(&*other, &first).await;
    fixture.always(3..5, &[Call::Request], Disturbance::DelayReply(LIMIT / 3));
    assert!(matches!(fixture.quorum.request(&next).await, Ok(Attempt::Held(_))), "three of five decide");
    assert_eq!(other.release(&first, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    fixture.always(0..2, &[Call::Request], Disturbance::Fail);
    granted(&*fixture.quorum, &next).await;
}

#[tokio::test(start_paused = true)]
async fn members_are_called_concurrently() {
    let fixture = Fixture::of(5).await;
    fixture.always(0..5, &[Call::Request], Disturbance::Delay(LIMIT / 2));
    let started = tokio::time::Instant::now();
    granted(&*fixture.quorum, &claim()).await;
    assert!(started.elapsed() < LIMIT, "five calls of {:?} took {:?}", LIMIT / 2, started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn minority_win_is_released_and_does_not_block_a_retry() {
    let fixture = Fixture::of(3).await;
    let (ours, theirs) = (claim(), claim());
    // Another holder has two members, so that we win the third.
    for store in &fixture.memory[..2] {
        granted(store, &theirs).await;
    }
    let Attempt::Held(held) = fixture.quorum.request(&ours).await.unwrap() else { panic!("a minority was enough") };
    assert_eq!(held.by.holder, Some(theirs.holder()));
    assert!(held.retry_after <= SECOND, "the retry interval is {:?}", held.retry_after);
    // Two refusals decided, perhaps before the third member had answered.
    tokio::time::sleep(LIMIT).await;
    assert!(fixture.memory[2].inspect(&job(), Space::Locks).await.unwrap().is_empty(), "the minority win was kept");
    for store in &fixture.memory[..2] {
        store.release(&theirs, Duration::ZERO).await.unwrap();
    }
    granted(&*fixture.quorum, &ours).await;
    assert_eq!(fixture.held_at(&job()).await, 3);
}

#[tokio::test(start_paused = true)]
async fn split_votes_are_released() {
    let fixture = Fixture::of(4).await;
    let theirs = claim();
    for store in &fixture.memory[..2] {
        granted(store, &theirs).await;
    }
    // Two of four are no majority for either holder.
    assert!(matches!(fixture.quorum.request(&claim()).await.unwrap(), Attempt::Held(_)));
    tokio::time::sleep(LIMIT).await;
    assert_eq!(fixture.held_at(&job()).await, 2);
    assert!(
        fixture.quorum.inspect(&job(), Space::Locks).await.unwrap().is_empty(),
        "a holder with half of the votes is shown"
    );
}

#[tokio::test(start_paused = true)]
async fn retry_intervals_are_jittered() {
    let fixture = Fixture::of(3).await;
    granted(&*fixture.quorum, &claim()).await;
    let mut times = Vec::new();
    for _ in 0..20 {
        let Attempt::Held(held) = fixture.quorum.request(&claim()).await.unwrap() else { panic!("granted twice") };
        times.push(held.retry_after);
    }
    times.sort_unstable();
    times.dedup();
    assert!(times.len() > 5, "too few distinct intervals among twenty: {times:?}");
}

#[tokio::test(start_paused = true)]
async fn validity_includes_the_second_phase() {
    let fixture = Fixture::of(3).await;
    let claim = claim();
    let lease = granted(&*fixture.quorum, &claim).await;
    assert_eq!(lease.ttl, claim.ttl());
    // The core counts the validity from before the first request: the time of the second phase is
    // part of it.
    fixture.always(0..3, &[Call::Raise], Disturbance::Delay(LIMIT / 2));
    let guard = fixture.locks().lock("other").fixed().acquire().await.unwrap();
    assert!(guard.remaining() <= 10 * SECOND - LIMIT / 2, "{:?} remain", guard.remaining());
}

#[tokio::test(start_paused = true)]
async fn renewal_needs_a_majority() {
    for (down, lost) in [(1, false), (2, true)] {
        let fixture = Fixture::of(3).await;
        let guard = fixture.locks().lock("job").acquire().await.unwrap();
        fixture.always(0..down, &[Call::Renew], Disturbance::Fail);
        tokio::time::sleep(25 * SECOND).await;
        assert_eq!(guard.check().err(), lost.then_some(LossReason::Expired), "{down} members do not renew");
    }
}

#[tokio::test(start_paused = true)]
async fn lease_is_lost_when_a_majority_loses_it() {
    let fixture = Fixture::of(3).await;
    let guard = fixture.locks().lock("job").acquire().await.unwrap();
    fixture.memory[0].forget();
    guard.renew().await.unwrap();
    fixture.memory[1].forget();
    assert_eq!(guard.renew().await.unwrap_err().loss(), Some(LossReason::NotHeld));
}

#[tokio::test(start_paused = true)]
async fn restarted_member_cannot_vote_for_the_longest_ttl() {
    let fixture = Fixture::of(3).await;
    let holder = claim();
    granted(&*fixture.quorum, &holder).await;
    tokio::time::sleep(LIMIT).await;
    // One of the two granting members restarts and loses its data. The third never granted.
    fixture.memory[2].release(&holder, Duration::ZERO).await.unwrap();
    fixture.memory[1].forget();
    let other = fixture.other().await;
    assert!(matches!(other.request(&claim()).await.unwrap(), Attempt::Held(_)), "a member voted after losing its data");
    tokio::time::sleep(LIMIT).await;
    assert_eq!(fixture.held_at(&job()).await, 1, "the non-voting member's grant was not released");
    fixture.quorum.release(&holder, Duration::ZERO).await.unwrap();
    // The members that kept their data are a majority.
    granted(&*other, &claim()).await;
    // With another member down the restarted one is needed, and it has to wait.
    let fixture = Fixture::of(3).await;
    fixture.memory[1].forget();
    fixture.always([0], ALL, Disturbance::Fail);
    let error = fixture.quorum.request(&claim()).await.unwrap_err();
    assert!(error.to_string().contains("member 2 cannot vote: it has just restarted"), "{error}");
    tokio::time::sleep(Quorum::DEFAULT_LONGEST_TTL).await;
    granted(&*fixture.quorum, &claim()).await;
}

#[tokio::test(start_paused = true)]
async fn ttl_above_the_longest_is_refused() {
    let fixture = Fixture::of(3).await;
    let long = Claim::new(job(), Quorum::DEFAULT_LONGEST_TTL + SECOND);
    assert_eq!(fixture.quorum.request(&long).await.unwrap_err().kind(), ErrorKind::InvalidConfig);
    assert_eq!(fixture.held_at(&job()).await, 0);
}

struct Members;

#[async_trait]
impl Driver for Members {
    fn kind(&self) -> StoreKind {
        StoreKind { schemes: &["member"], example: "", at_best: Guarantees::NONE, provided: "" }
    }

    async fn open(&self, url: &StoreUrl, _all: &Registry, clock: &Clock) -> Result<Arc<dyn LockStore>> {
        url.only_keys(&["key"])?;
        if url.hosts()[0].0 == "down" {
            return Err(Error::refused(ErrorKind::Unavailable, "it is down"));
        }
        assert_eq!((url.hosts().len(), url.path(), url.user(), url.value("key")), (1, "/7", Some("me"), Some("1")));
        Ok(Arc::new(MemoryStore::with_clock(clock.clone())))
    }
}
